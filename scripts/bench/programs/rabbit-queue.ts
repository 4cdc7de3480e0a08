// A queue of jobs on RabbitMQ: a quorum queue with confirmed publishes and manual acknowledgements.

import { until } from '../../harness/until.ts'
import { requireFrom } from './serve.ts'

interface Message {
  readonly content: Buffer
}

interface Channel {
  assertQueue(queue: string, options: object): Promise<unknown>
  checkQueue(queue: string): Promise<{ messageCount: number; consumerCount: number }>
  sendToQueue(queue: string, content: Buffer, options: object, confirmed: (error: unknown) => void): unknown
  prefetch(count: number): Promise<unknown>
  consume(queue: string, handle: (message: Message) => void): Promise<unknown>
  ack(message: Message): void
}

interface Connection {
  createChannel(): Promise<Channel>
  createConfirmChannel(): Promise<Channel>
  on(event: 'error', listener: () => void): void
  off(event: 'error', listener: () => void): void
}

interface AmqpLib {
  connect(url: string, options: object): Promise<Connection>
}

export async function rabbitQueue<Data>(
  directory: string,
  port: number,
  { name, prefetch }: { name: string; prefetch: number },
) {
  const { connect } = requireFrom<AmqpLib>(directory, 'amqplib')
  const open = () => connect(`amqp://127.0.0.1:${port}`, { noDelay: true })
  const publisher = await (await open()).createConfirmChannel()
  await publisher.assertQueue(name, { durable: true, arguments: { 'x-queue-type': 'quorum' } })
  return {
    add: (data: Data) =>
      new Promise((resolve, reject) => {
        const content = Buffer.from(JSON.stringify(data))
        publisher.sendToQueue(name, content, { persistent: true }, (error) => (error ? reject(error) : resolve(null)))
      }),
    async work(handle: (job: { data: Data }) => Promise<void>, consumers = 3) {
      // RabbitMQ closes the connection of a consumer that comes before the queue's process has started on its node.
      await until('a consumer starts', async () => {
        // It also slows down the whole connection of a quick publisher, so the consumer has its own.
        const connection = await open()
        const ignore = () => {}
        connection.on('error', ignore)
        const consumer = await connection.createChannel()
        await consumer.prefetch(prefetch)
        try {
          await consumer.consume(name, async (message) => {
            await handle({ data: JSON.parse(message.content.toString()) })
            consumer.ack(message)
          })
        } catch {
          return false
        }
        connection.off('error', ignore)
        return true
      })
      // Nodes that have failed to form a cluster would each have their own queue, without any replication.
      await until(
        'all consumers of one queue',
        async () => (await publisher.checkQueue(name)).consumerCount === consumers,
      )
    },
    // This leaves out the messages that were sent to a consumer. AMQP does not say when an acknowledgement is stored.
    unfinished: async () => (await publisher.checkQueue(name)).messageCount,
  }
}
