// Driver of kafkajs. Its consumers always join a group.
const fs = require('fs')
const { Kafka, CompressionTypes, CompressionCodecs, logLevel } = require('kafkajs')
CompressionCodecs[CompressionTypes.Snappy] = require('kafkajs-snappy')

const codecs = {
  none: CompressionTypes.None,
  gzip: CompressionTypes.GZIP,
  snappy: CompressionTypes.Snappy,
}
const bytes = (data) => (data === null ? null : Buffer.from(data, 'base64'))

async function produce(kafka, job) {
  const producer = kafka.producer({ idempotent: job.idempotent, maxInFlightRequests: 1 })
  await producer.connect()
  const messages = job.records.map((record) => ({
    partition: record.partition,
    key: bytes(record.key),
    value: bytes(record.value),
    headers: Object.fromEntries(record.headers.map(([name, value]) => [name, bytes(value)])),
    timestamp: String(record.timestamp),
  }))
  const answer = await producer.send({
    topic: job.topic,
    acks: -1,
    compression: codecs[job.codec],
    messages,
  })
  await producer.disconnect()
  // kafkajs tells the first offset for each partition; the records follow it in order.
  const next = new Map(answer.map((part) => [part.partition, Number(part.baseOffset)]))
  return job.records.map((record) => {
    const offset = next.get(record.partition)
    next.set(record.partition, offset + 1)
    return [record.partition, offset]
  })
}

// Reads "want" committed records. Headers are left out.
async function consume(kafka, job) {
  const consumer = kafka.consumer({ groupId: job.topics.join(), maxWaitTimeInMs: 100 })
  await consumer.connect()
  await consumer.subscribe({ topics: job.topics, fromBeginning: true })
  const records = []
  await new Promise((resolve, reject) => {
    setTimeout(() => reject(new Error(`${records.length} of ${job.want} records were read`)), 60000)
    consumer.run({
      eachMessage: async ({ topic, partition, message }) => {
        const [key, value] = [message.key, message.value].map((it) => it && it.toString('base64'))
        records.push({ topic, partition, offset: Number(message.offset), key, value })
        if (records.length === job.want) resolve()
      },
    })
  })
  await consumer.disconnect()
  return records
}

async function admin(kafka, job) {
  const client = kafka.admin()
  await client.connect()
  const topic = job.topic
  const seen = {}
  const wanted = {
    topic,
    numPartitions: 2,
    configEntries: [{ name: 'retention.ms', value: '123456' }],
  }
  seen.created = await client.createTopics({ topics: [wanted], waitForLeaders: true })
  seen['created again'] = await client.createTopics({ topics: [wanted] })
  const described = await client.fetchTopicMetadata({ topics: [topic] })
  seen.partitions = described.topics[0].partitions.length
  await client.createPartitions({ topicPartitions: [{ topic, count: 4 }] })
  const more = await client.fetchTopicMetadata({ topics: [topic] })
  seen['more partitions'] = more.topics[0].partitions.length
  const resource = { type: 2, name: topic, configNames: ['retention.ms'] }
  const configs = await client.describeConfigs({ includeSynonyms: false, resources: [resource] })
  seen.retention = configs.resources[0].configEntries[0].configValue
  const entries = [{ name: 'max.message.bytes', value: '2000' }]
  await client.alterConfigs({ resources: [{ type: 2, name: topic, configEntries: entries }] })
  const producer = kafka.producer()
  await producer.connect()
  const messages = [...Array(10).keys()].map((n) => ({ partition: 0, value: String(n) }))
  await producer.send({ topic, messages })
  await producer.disconnect()
  await client.deleteTopicRecords({ topic, partitions: [{ partition: 0, offset: '4' }] })
  const offsets = await client.fetchTopicOffsets(topic)
  const first = offsets.find((part) => part.partition === 0)
  seen.offsets = [Number(first.low), Number(first.high)]
  const cluster = await client.describeCluster()
  seen.nodes = cluster.brokers.length
  await client.deleteTopics({ topics: [topic] })
  seen.gone = !(await client.listTopics()).includes(topic)
  await client.disconnect()
  return seen
}

// With "commit" in its job, a member commits after that many records and goes on reading; with
// "want", it is done after that many, which it then commits.
async function group(kafka, job) {
  const consumer = kafka.consumer({
    groupId: job.group,
    sessionTimeout: 6000,
    heartbeatInterval: 500,
  })
  await consumer.connect()
  await consumer.subscribe({ topics: [job.topic], fromBeginning: true })
  const places = new Map()
  const nexts = new Map()
  let finish
  const finished = new Promise((resolve) => { finish = resolve })
  let told = false
  await consumer.run({
    autoCommit: false,
    eachMessage: async ({ topic, partition, message }) => {
      if (told) return
      const offset = Number(message.offset)
      places.set(`${partition}-${offset}`, [partition, offset])
      nexts.set(partition, Math.max(nexts.get(partition) ?? 0, offset + 1))
      if (places.size < (job.commit ?? job.want)) return
      told = true
      await consumer.commitOffsets(
        [...nexts].map(([partition, next]) => ({ topic, partition, offset: String(next) })),
      )
      if (job.want !== undefined) finish()
    },
  })
  await finished
  await consumer.disconnect()
  return [...places.values()]
}

// Writes, reads and commits while the file "running" is there, with the defaults, and tells when.
async function watch(kafka, job) {
  const [written, committed] = [[], []]
  const consumer = kafka.consumer({ groupId: job.group })
  await consumer.connect()
  await consumer.subscribe({ topics: [job.topic] })
  await consumer.run({
    autoCommit: false,
    eachMessage: async ({ topic, partition, message }) => {
      const offset = String(Number(message.offset) + 1)
      await consumer.commitOffsets([{ topic, partition, offset }])
      if (committed.length === 0) fs.writeFileSync(job.ready, '')
      committed.push(Date.now())
    },
  })
  const producer = kafka.producer()
  await producer.connect()
  while (fs.existsSync(job.running)) {
    const sent = producer.send({ topic: job.topic, messages: [{ value: 'kafkajs' }] })
    // What fails leaves a gap, which is what is looked for.
    sent.then(() => written.push(Date.now()), () => {})
    await new Promise((resolve) => setTimeout(resolve, job.pace_ms))
  }
  // A consumer that is told to stop after its coordinator was lost may never come to an end, so the
  // process ends it.
  return { written, committed }
}

async function probe(kafka, { id, topic, pace_ms }) {
  const consumer = kafka.consumer({ groupId: id })
  await consumer.connect()
  await consumer.subscribe({ topics: [topic] })
  await consumer.run({
    eachBatch: async ({ batch }) => {
      const offset = String(Number(batch.lastOffset()) + 1)
      await consumer.commitOffsets([{ topic, partition: batch.partition, offset }])
      for (const message of batch.messages) console.log(`member ${message.timestamp}`)
    },
  })
  const producer = kafka.producer()
  await producer.connect()
  for (;;) {
    const now = Date.now()
    const sent = producer.send({ topic, messages: [{ value: 'kafkajs' }] })
    await sent.then(() => console.log(`producer ${now}`), console.error)
    await new Promise((resolve) => setTimeout(resolve, pace_ms))
  }
}

async function secured(_, job) {
  const read = (file) => file && fs.readFileSync(file, 'utf8')
  const identity = read(job.identity)
  const kafka = new Kafka({
    clientId: job.value,
    brokers: [job.address],
    logLevel: logLevel.NOTHING,
    connectionTimeout: 60000,
    // By default it logs in again 10 s before the end, so before every request of a short session.
    reauthenticationThreshold: 1500,
    ssl: job.protocol.endsWith('SSL') && { ca: read(job.authority), cert: identity, key: identity },
    sasl: job.mechanism && {
      mechanism: job.mechanism,
      username: job.user,
      password: job.password,
      oauthBearerProvider: async () => ({ value: read(job.token) }),
    },
  })
  const producer = kafka.producer({ retry: { retries: 0 } })
  const write = () => producer.send({ topic: job.topic, messages: [{ value: job.value }] })
  let places
  try {
    await producer.connect()
    places = await write()
    while (job.until && !fs.existsSync(job.until)) {
      await new Promise((resolve) => setTimeout(resolve, 100))
      places = await write()
    }
  } catch (error) {
    return { error: String(error) }
  } finally {
    await producer.disconnect()
  }
  const consumer = kafka.consumer({ groupId: job.topic, maxWaitTimeInMs: 10 })
  await consumer.connect()
  await consumer.subscribe({ topics: [job.topic], fromBeginning: true })
  const value = await new Promise((resolve) => consumer.run({
    eachMessage: async ({ message }) => {
      if (message.offset === places[0].baseOffset) resolve(message.value)
    },
  }))
  await consumer.disconnect()
  return { read: String(value) }
}

async function main() {
  const chunks = []
  for await (const chunk of process.stdin) chunks.push(chunk)
  const request = JSON.parse(Buffer.concat(chunks).toString())
  const kafka = new Kafka({
    clientId: 'interop',
    brokers: request.bootstrap.split(','),
    logLevel: logLevel.NOTHING,
  })
  const results = []
  const handlers = { produce, consume, admin, group, watch, probe, secured }
  for (const job of request.jobs) results.push(await handlers[job.do](kafka, job))
  process.stdout.write(JSON.stringify(results), () => process.exit())
}

main().catch((error) => {
  console.error(error)
  process.exit(1)
})
