// kafkajs, CLIENT.CONF TOPIC: produces the topic's name, consumes it in the group of that name, and prints it.
import { readFileSync } from 'node:fs'
import kafkajs from 'kafkajs'

const [file, topic] = process.argv.slice(2)
const conf = Object.fromEntries(readFileSync(file, 'utf8').split('\n').map(line => line.split(/=(.*)/)))
const kafka = new kafkajs.Kafka({
  brokers: [conf['bootstrap.servers']],
  ssl: { ca: readFileSync(conf['ssl.ca.location']) },
  sasl: conf['sasl.username'] && { mechanism: conf['sasl.mechanism'], username: conf['sasl.username'], password: conf['sasl.password'] },
  logLevel: kafkajs.logLevel.ERROR
})
const producer = kafka.producer({ createPartitioner: kafkajs.Partitioners.DefaultPartitioner })
await producer.connect()
await producer.send({ topic, messages: [{ value: topic }] })
const consumer = kafka.consumer({ groupId: topic })
await consumer.subscribe({ topic, fromBeginning: true })
await consumer.run({
  eachMessage: async ({ message }) => {
    console.log(`${message.value}`)
    process.exit(0)
  }
})
