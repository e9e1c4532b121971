// A service of the shop with KafkaJS: ADDRESS GROUP SOURCE SINK [skip-invalid].
// It prints a line for each record that it has handled.
import kafkajs from 'kafkajs'

const [address, groupId, source, sink, mode] = process.argv.slice(2)
const kafka = new kafkajs.Kafka({ brokers: [address] })
const producer = kafka.producer()
const consumer = kafka.consumer({ groupId })

/**
 * If this throws, KafkaJS retries the record, and then restarts the consumer.
 * @param {import('kafkajs').EachMessagePayload} payload
 * @returns {Promise<void>}
 */
async function eachMessage ({ partition, message }) {
  const event = JSON.parse(String(message.value))
  if (!('number' in event)) {
    if (mode === 'skip-invalid') return
    throw new Error('the event has no number')
  }
  const value = JSON.stringify({ ...event, handledBy: groupId })
  await producer.send({ topic: sink, messages: [{ key: message.key, value }] })
  console.log('handled', partition, message.offset)
}

process.once('SIGTERM', async () => {
  await consumer.disconnect()
  await producer.disconnect()
  process.exit(0)
})

await producer.connect()
await consumer.connect()
await consumer.subscribe({ topic: source })
await consumer.run({ eachMessage })
