// Users add orders, pay for them, and await their results. The operator retries and cancels.
// order-workflow.ts has the handler.

import { SidecarError } from '../../../../src/js/client/client.ts'
import type { Program } from '../program.ts'
import type { Workload } from '../setting.ts'
import type { Ledger } from './ledger.ts'
import { drawOrder, type Order, OrderWorkflow } from './order-workflow.ts'

export class Orders implements Workload {
  readonly #workflow: OrderWorkflow
  /** The orders whose add was acknowledged, until a user has seen their end. */
  readonly #open = new Set<Order>()

  constructor(ledger: Ledger) {
    this.#workflow = new OrderWorkflow(ledger)
  }

  start(program: Program): void {
    this.#workflow.start(program)
    program.repeat('adds orders', 9000, () => this.#add(program))
  }

  operate(operator: Program): void {
    const { raft, random } = operator
    operator.repeat('cancels orders', 12_000, async () => {
      const [order] = random.shuffled([...this.#open])
      if (order === undefined) return
      order.mayBeCancelled = true
      await operator.call('remove', () => raft.queue('orders').remove(order.id))
    })
    operator.keepDoing(3000, async () => {
      // A tired operator retries whatever has failed.
      await operator.call('retryAll', () => raft.queue('parts').retryAll(), { mayFailEarly: true })
      await operator.call('a retry by id', () => this.#retry(operator), { timeoutMs: 300_000, mayFailEarly: true })
    })
  }

  async #retry({ raft }: Program): Promise<void> {
    const orders = raft.queue('orders')
    for await (const { id } of orders.list({ state: 'failed' })) {
      this.#workflow.fix(id)
      await orders.retry(id).catch((error: SidecarError) => {
        if (error.code !== 'job-not-found' && error.code !== 'job-not-failed') throw error
      })
    }
  }

  async #add(program: Program): Promise<void> {
    const order = drawOrder(program.mark('o'), program.random)
    this.#workflow.add(order)
    const added = await program.call('add', () => program.raft.queue('orders').add(null, { id: order.id, keep: '30d' }))
    if (added instanceof SidecarError) return
    if (added.existed) program.violated('each acknowledged call has its effect once', `${order.id} has existed`)
    this.#open.add(order)
    program.run(`awaits ${order.id}`, async () => {
      if (order.paysAfterMs !== null) await this.#pay(program, order, order.paysAfterMs)
      await this.#await(program, order)
    })
  }

  async #pay(program: Program, order: Order, afterMs: number): Promise<void> {
    await program.sleep(afterMs)
    const send = () => program.raft.queue('orders').send(order.id, 'paid', `payment for ${order.id}`)
    order.payment = 'unknown'
    const sent = await program.call('send', send, { expects: ['job-not-found'] })
    if (sent instanceof SidecarError) {
      if (sent.outcome === 'not_applied') order.payment = 'none'
    } else if (sent.status === 'duplicate')
      program.violated('each acknowledged call has its effect once', `${order.id} is paid twice`)
    else order.payment = sent.status === 'accepted' ? 'accepted' : 'none'
  }

  async #await(program: Program, order: Order): Promise<void> {
    const orders = program.raft.queue<null, string>('orders')
    const rules = { expects: ['job-failed', 'job-cancelled', 'job-not-found'], timeoutMs: 10 ** 7 }
    while (this.#open.has(order) && !program.isStopping) {
      const result = await program.call('result', () => orders.result(order.id), rules)
      if (result instanceof SidecarError && !['job-cancelled', 'job-not-found'].includes(result.code)) {
        await program.sleep(2000)
        continue
      }
      if (!this.#open.delete(order)) return
      if (!(result instanceof SidecarError)) this.#workflow.checkResult(program, order, result)
      else if (!order.mayBeCancelled) program.violated('no job is lost', `${order.id} ends with ${result.code}`)
      // The checks of the store read all of it after each entry, so it must stay small.
      await program.call('remove', () => orders.remove(order.id))
    }
  }

  /** The operator awaits the orders of the processes that have ended. */
  async finish(program: Program): Promise<void> {
    if (program.member === null) await Promise.all([...this.#open].map((order) => this.#await(program, order)))
  }
}
