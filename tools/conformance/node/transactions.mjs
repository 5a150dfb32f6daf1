// The checks of transactions, which are the same for both Node clients.

import { assert, eventually, range, twoMembersShareAndOneLeaves, unique } from './checks.mjs'

// Long enough for a busy machine to write one record within it.
const shortTimeOut = 5000
// Brokers allow 15 minutes.
const excessiveTimeOut = 16 * 60_000

// Gives the checks. Values are texts, and the client has:
//
// - `newTopic(what, partitions)`, `sendPlain(topic, partition, values)`, `committed(group, topic)` of partition 0
// - `refusal(promise)`, the name of its error; `fenced`, the names for a producer whose epoch is over
// - `producer(id, timeOut)` with `close()` and `begin()`, which gives a transaction with
//   `send(topic, partition, values)`, `sendOffset(member, message)`, `commit()` and `abort()`
// - `reader(topic, committed)` with `values(partition)` and `leave()`
// - `member(group, topic, each)` with `partitions()` and `leave()`, which commits nothing by itself and awaits
//   `each(member, message, value)` for one record after the other
export function transactionChecks (client) {
  // A check leaves its producers to be closed here, whatever became of them.
  const withProducers = check => async () => {
    const made = []
    try {
      return await check(async (id = unique('transactional'), timeOut = 60_000) => {
        made.push(await client.producer(id, timeOut))
        return made.at(-1)
      })
    } finally {
      await Promise.allSettled(made.map(producer => producer.close()))
    }
  }

  async function beginWith (producer, topic, value, partitions = 1) {
    const transaction = await producer.begin()
    for (const partition of range(0, partitions)) await transaction.send(topic, partition, [value])
    return transaction
  }

  async function hasRead (reader, values, partitions = 1) {
    for (const partition of range(0, partitions)) {
      await eventually(() => reader.values(partition).length >= values.length, `${values} are read`)
      assert.deepEqual(reader.values(partition), values)
    }
  }

  async function reads (topic, values, { committed = true, partitions = 1 } = {}) {
    const reader = await client.reader(topic, committed)
    await hasRead(reader, values, partitions)
    await reader.leave()
  }

  async function refused (names, promise) {
    const name = await client.refusal(promise)
    assert(names.includes(name), `refused with ${name}, not with one of ${names}`)
  }

  return {
    // Committed readers skip what was aborted, and wait before what is open; the others get all at once.
    transactionsCommitAndAbort: withProducers(async newProducer => {
      const topic = await client.newTopic('transactions', 2)
      const producer = await newProducer()
      for (const [value, end] of [['kept', 'commit'], ['dropped', 'abort'], ['kept too', 'commit']]) {
        await (await beginWith(producer, topic, value, 2))[end]()
      }
      const open = await beginWith(producer, topic, 'open', 2)
      for (const partition of [0, 1]) await client.sendPlain(topic, partition, ['behind'])
      await reads(topic, ['kept', 'dropped', 'kept too', 'open', 'behind'], { committed: false, partitions: 2 })
      const reader = await client.reader(topic, true)
      await hasRead(reader, ['kept', 'kept too'], 2)
      await open.abort()
      await (await beginWith(producer, topic, 'last', 2)).commit()
      await hasRead(reader, ['kept', 'kept too', 'behind', 'last'], 2)
      await reader.leave()
    }),

    // A second producer of an id aborts what the first left open, which can then neither commit nor write.
    transactionsFenced: withProducers(async newProducer => {
      for (const goesOn of [zombie => zombie.commit(), (zombie, topic) => zombie.send(topic, 0, ['too late'])]) {
        const topic = await client.newTopic('fenced', 1)
        const id = unique('transactional')
        const zombie = await beginWith(await newProducer(id), topic, 'of the zombie')
        const successor = await beginWith(await newProducer(id), topic, 'of the successor')
        await refused(client.fenced, goesOn(zombie, topic))
        await successor.commit()
        await client.sendPlain(topic, 0, ['last'])
        await reads(topic, ['of the successor', 'last'])
        await reads(topic, ['of the zombie', 'of the successor', 'last'], { committed: false })
      }
    }),

    // The broker aborts a transaction whose producer is silent: readers go on, and the commit is refused.
    transactionsTimeOut: withProducers(async newProducer => {
      const topic = await client.newTopic('time-out', 1)
      const id = unique('transactional')
      const slow = await beginWith(await newProducer(id, shortTimeOut), topic, 'too slow')
      await client.sendPlain(topic, 0, ['behind'])
      await reads(topic, ['behind'])
      await refused(client.fenced, slow.commit())
      await (await beginWith(await newProducer(id), topic, 'in time')).commit()
      await reads(topic, ['behind', 'in time'])
    }),

    transactionsTimeOutAboveTheMaximum: withProducers(newProducer =>
      refused(['INVALID_TRANSACTION_TIMEOUT'], newProducer(undefined, excessiveTimeOut).then(producer => producer.begin()))),

    // Members copy a topic while they come and go. The first record of each is aborted once, with its offset.
    transactionsOffsetsAcrossRebalances: withProducers(async newProducer => {
      const source = await client.newTopic('source', 4)
      // A partition for each member: kafkajs shows aborted records where the transactions of two overlap.
      const copy = await client.newTopic('copy', 2)
      const unused = [0, 1]
      const group = unique('copiers')
      const sent = await twoMembersShareAndOneLeaves(client, source, async () => {
        const producer = await newProducer()
        const own = unused.pop()
        const read = []
        const member = await client.member(group, source, async (member, message, value) => {
          for (const end of read.length === 0 ? ['abort', 'commit'] : ['commit']) {
            const transaction = await producer.begin()
            await transaction.send(copy, own, [value])
            await transaction.sendOffset(member, message)
            await transaction[end]()
          }
          read.push(value)
        })
        return { ...member, read }
      })
      const reader = await client.reader(copy, true)
      for (const partition of [0, 1]) {
        await client.sendPlain(copy, partition, ['~ last'])
        await eventually(() => reader.values(partition).includes('~ last'), 'the copy is read')
      }
      await reader.leave()
      assert.deepEqual([0, 1].flatMap(reader.values).sort(), [...sent, '~ last', '~ last'])
      assert.equal(await client.committed(group, source), sent.length / 4)
    })
  }
}
