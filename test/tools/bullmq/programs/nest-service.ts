// A service with NestJS: it bills an order through a flow, and prints what its listeners hear. It must end without
// `process.exit`, so it also shows that nothing stays open after `close`.

import {
  BullModule,
  getFlowProducerToken,
  getQueueToken,
  OnQueueEvent,
  OnWorkerEvent,
  Processor,
  QueueEventsHost,
  QueueEventsListener,
  WorkerHost,
} from '@nestjs/bullmq'
import { Inject, Injectable, Module } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import type { FlowProducer, Job, Queue } from 'bullmq'
import { until } from '../../../../scripts/harness/until.ts'
import { connection } from './connection.ts'

const heard = { failures: [] as string[], results: [] as unknown[], isListening: false }

@Processor('prices', { concurrency: 2 })
class Prices extends WorkerHost {
  async process({ data, attemptsMade }: Job<number>): Promise<number> {
    if (data === 20 && attemptsMade === 0) throw new Error('the catalogue is busy')
    return 2 * data
  }

  @OnWorkerEvent('failed')
  onFailed(_job: Job, error: Error): void {
    heard.failures.push(error.message)
  }
}

@Processor('bills')
class Bills extends WorkerHost {
  async process(job: Job): Promise<number> {
    return Object.values(await job.getChildrenValues<number>()).reduce((a, b) => a + b, 0)
  }
}

@QueueEventsListener('bills')
class BillEvents extends QueueEventsHost {
  @OnQueueEvent('resumed')
  onResumed(): void {
    heard.isListening = true
  }

  @OnQueueEvent('completed')
  onCompleted({ returnvalue }: { returnvalue: unknown }): void {
    heard.results.push(returnvalue)
  }
}

@Injectable()
class Shop {
  @Inject(getQueueToken('bills')) bills!: Queue
  @Inject(getFlowProducerToken('orders')) orders!: FlowProducer

  async order(prices: readonly number[]): Promise<void> {
    const opts = { attempts: 2, backoff: 10 }
    const children = prices.map((data) => ({ queueName: 'prices', name: 'price', data, opts }))
    await this.orders.add({ queueName: 'bills', name: 'bill', children })
  }
}

@Module({
  imports: [
    BullModule.forRoot({ connection }),
    BullModule.registerQueue({ name: 'prices' }, { name: 'bills' }),
    BullModule.registerFlowProducer({ name: 'orders' }),
  ],
  providers: [Prices, Bills, BillEvents, Shop],
})
class Service {}

const service = await NestFactory.createApplicationContext(Service, { logger: ['error'] })
const shop = service.get(Shop)
await until('the listener to hear an event', async () => {
  await shop.bills.pause()
  await shop.bills.resume()
  return heard.isListening
})
await shop.order([1, 20, 300])
await until('the bill', () => heard.results.length > 0)
const { failures, results } = heard
console.log(JSON.stringify({ failures, results, completed: await shop.bills.getCompletedCount() }))
await service.close()
