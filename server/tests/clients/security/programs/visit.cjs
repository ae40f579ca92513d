// kafkajs; mechanisms.py says what it reads and prints.

const { readFileSync } = require('node:fs')
const { setTimeout: sleep } = require('node:timers/promises')
const { Kafka, logLevel } = require('kafkajs')

const text = path => path && readFileSync(path, 'utf8')

async function run (visit) {
  const { topic, value } = visit
  const kafka = new Kafka({
    brokers: [visit.address],
    logLevel: logLevel.NOTHING,
    connectionTimeout: 30000,
    // Its default is longer than the brief logins hold.
    reauthenticationThreshold: 1000,
    ssl: visit.protocol.endsWith('SSL') && { ca: text(visit.authority), key: text(visit.identity), cert: text(visit.identity) },
    sasl: visit.mechanism && {
      mechanism: visit.mechanism,
      username: visit.user,
      password: visit.password,
      oauthBearerProvider: async () => ({ value: text(visit.token) })
    }
  })
  const producer = kafka.producer()
  const consumer = kafka.consumer({ groupId: topic, maxWaitTimeInMs: 50 })
  try {
    await producer.connect()
    for (let sent = 0; sent < Number(visit.count); sent++) {
      await producer.send({ topic, messages: [{ value }] })
      await sleep(Number(visit.pause_ms))
    }
    const read = []
    await consumer.connect()
    await consumer.subscribe({ topic, fromBeginning: true })
    await consumer.run({ eachMessage: async ({ message }) => { read.push(message.value.toString()) } })
    while (read.length < Number(visit.count)) await sleep(20)
    return read.filter(one => one === value).length
  } finally {
    await producer.disconnect()
    await consumer.disconnect()
  }
}

async function main () {
  for (const visit of JSON.parse(text(process.argv[2]))) {
    console.log(await run(visit).then(same => `read ${same}`, error => `error ${JSON.stringify(String(error))}`))
  }
  process.exit(0)
}

main()
