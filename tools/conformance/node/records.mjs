// The checks of records, which are the same for both Node clients.

import { assert, codecs, sampleRecords, unique } from './checks.mjs'

// Gives the checks. The client has:
//
// - `newTopic(what, partitions, configs)`, and `refusal(promise)`, the name of its error
// - `send(topic, records, { partition, compression, acks, idempotent })`, which gives the offset of the first
// - `read(topic, count)`, which gives messages, and `asRecord(message)`, which gives what was sent
// - `automaticCreation`, the options of `send` that allow it
export function recordChecks ({ newTopic, refusal, send, read, asRecord, automaticCreation }) {
  async function roundTripOfEveryCodec (config) {
    for (const compression of codecs) {
      const topic = await newTopic(compression)
      const records = sampleRecords(300)
      assert.equal(await send(topic, records, { compression, ...config }), 0)
      assert.deepEqual((await read(topic, 300)).map(asRecord), records, compression)
    }
  }

  return {
    roundTripOfEveryCodec: () => roundTripOfEveryCodec({}),

    roundTripOfEveryCodecWithIdempotence: () => roundTripOfEveryCodec({ idempotent: true }),

    async everyLevelOfAcks () {
      const topic = await newTopic('acks')
      for (const acks of [-1, 1, 0]) await send(topic, sampleRecords(10), { acks })
      assert.equal((await read(topic, 30)).length, 30)
    },

    async largeMessageAndOneTooLarge () {
      const topic = await newTopic('large', 1, [{ name: 'max.message.bytes', value: '2000000' }])
      const large = Buffer.alloc(1_800_000, 'large ')
      await send(topic, [{ value: large }])
      assert.deepEqual((await read(topic, 1))[0].value, large)
      assert.equal(await refusal(send(topic, [{ value: Buffer.alloc(3_000_000) }])), 'MESSAGE_TOO_LARGE')
    },

    async automaticCreationOfATopic () {
      const topic = unique('automatic')
      await send(topic, [{ value: Buffer.from('v') }], automaticCreation)
      assert.equal(String((await read(topic, 1))[0].value), 'v')
    }
  }
}
