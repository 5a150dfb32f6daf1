// The login program of kafkajs: see security/clients.py.
import { readFileSync } from 'node:fs'
import kafkajs from 'kafkajs'

const { BOOTSTRAP, MECHANISM, LOGIN, SECRET, CA, CERTIFICATE, TOPIC: topic, DURATION } = process.env
const ca = readFileSync(CA)
const pem = readFileSync(CERTIFICATE)
const sasl = { mechanism: MECHANISM, username: LOGIN, password: SECRET, oauthBearerProvider: async () => ({ value: SECRET }) }
const kafka = new kafkajs.Kafka({
  brokers: BOOTSTRAP.split(','),
  logLevel: kafkajs.logLevel.NOTHING,
  connectionTimeout: 10000,
  // By default it renews 10 s before a session's end, which here would be before every request.
  reauthenticationThreshold: 500,
  ...(MECHANISM === 'SSL' ? { ssl: { ca, cert: pem, key: pem } } : { ssl: { ca }, sasl })
})

const producer = kafka.producer()
await producer.connect()
let sent = 0
let end
do {
  await producer.send({ topic, messages: Array.from({ length: 100 }, () => ({ partition: 0, value: `${sent++}` })) })
  end ??= Date.now() + 1000 * DURATION
} while (Date.now() < end)

const consumer = kafka.consumer({ groupId: topic, maxWaitTimeInMs: 100 })
await consumer.connect()
await consumer.subscribe({ topic, fromBeginning: true })
let read = 0
await consumer.run({
  eachBatch: async ({ batch }) => {
    for (const { value } of batch.messages) {
      if (`${value}` !== `${read}`) {
        console.error(`expected ${read}, found ${value}`)
        process.exit(1)
      }
      if (++read === sent) process.exit(0)
    }
  }
})
