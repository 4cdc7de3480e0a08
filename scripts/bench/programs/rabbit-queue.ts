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

interface AmqpLib {
  connect(
    url: string,
    options: object,
  ): Promise<Record<'createChannel' | 'createConfirmChannel', () => Promise<Channel>>>
}

export async function rabbitQueue<Data>(
  directory: string,
  port: number,
  { name, prefetch }: { name: string; prefetch: number },
) {
  const { connect } = requireFrom<AmqpLib>(directory, 'amqplib')
  const open = () => connect(`amqp://127.0.0.1:${port}`, { noDelay: true })
  // RabbitMQ slows down the whole connection of a quick publisher, so the consumer has its own.
  const publisher = await (await open()).createConfirmChannel()
  const consumer = await (await open()).createChannel()
  await publisher.assertQueue(name, { durable: true, arguments: { 'x-queue-type': 'quorum' } })
  return {
    add: (data: Data) =>
      new Promise((resolve, reject) => {
        const content = Buffer.from(JSON.stringify(data))
        publisher.sendToQueue(name, content, { persistent: true }, (error) => (error ? reject(error) : resolve(null)))
      }),
    async work(handle: (job: { data: Data }) => Promise<void>, consumers = 3) {
      await consumer.prefetch(prefetch)
      await consumer.consume(name, async (message) => {
        await handle({ data: JSON.parse(message.content.toString()) })
        consumer.ack(message)
      })
      // Nodes that have failed to form a cluster would each have their own queue, without any replication.
      await until(
        'all consumers of one queue',
        async () => (await consumer.checkQueue(name)).consumerCount === consumers,
      )
    },
    // This leaves out the messages that were sent to a consumer. AMQP does not say when an acknowledgement is stored.
    unfinished: async () => (await publisher.checkQueue(name)).messageCount,
  }
}
