// The workflow of an order, with steps, races, waits, children and versions. Every run of an order must see the same
// outcomes, and each saved step has its effect once.

import { isDeepStrictEqual } from 'node:util'
import { ChildrenError, type Job, type JobContext, JobError } from '../../../../src/js/client/client.ts'
import type { Random } from '../../world/random.ts'
import { Mishap, type Program } from '../program.ts'
import type { Ledger } from './ledger.ts'

export interface Order {
  readonly id: string
  /** What the workflow does while it waits for the payment. */
  readonly extra: 'nothing' | 'quotes' | 'reminder' | 'progress'
  readonly paysAfterMs: number | null
  /** What fails at first: a child, the step that packs, or the whole job until the operator has fixed it. */
  flaw: 'none' | 'part' | 'packing' | 'address'
  payment: 'none' | 'unknown' | 'accepted'
  mayBeCancelled: boolean
  /** The first outcome of each call that a run has seen, with the token of that run. */
  readonly outcomes: Map<string, { readonly value: unknown; readonly token: number }>
}

export function drawOrder(id: string, random: Random): Order {
  return {
    id,
    extra: random.pick(['nothing', 'quotes', 'reminder', 'progress'] as const),
    paysAfterMs: random.pick([null, 0, 0, 1000, 3000]),
    flaw: random.pick(['none', 'part', 'packing', 'address'] as const),
    payment: 'none',
    mayBeCancelled: false,
    outcomes: new Map(),
  }
}

export class OrderWorkflow {
  readonly #ledger: Ledger
  readonly #orders = new Map<string, Order>()

  constructor(ledger: Ledger) {
    this.#ledger = ledger
  }

  add(order: Order): void {
    this.#orders.set(order.id, order)
  }

  /** The operator removes the cause of a failure. */
  fix(id: string): void {
    const order = this.#orders.get(id)
    if (order?.flaw === 'address') order.flaw = 'none'
  }

  start(program: Program): void {
    const run = (job: Job, context: JobContext) =>
      new Run(program, this.#ledger, this.#orders.get(job.id) as Order, job.token, context).handle()
    program.work('orders', run, { slots: 3, version: program.release })
    program.work<string>('parts', (job, context) => this.#makePart(job, context), { slots: 2 })
  }

  #makePart({ data, parent }: Job<string>, { onFinish }: JobContext): string {
    const order = this.#orders.get(parent?.id ?? '')
    if (order?.flaw === 'part') {
      order.flaw = 'none'
      throw new JobError('it is out of stock', { retryIn: 'never' })
    }
    onFinish(this.#ledger.entry(data))
    return `made ${data}`
  }

  checkResult(program: Program, { id, outcomes, payment }: Order, result: string): void {
    const isPaid = outcomes.get('paid')?.value !== undefined
    const last = isPaid ? (outcomes.get('refund') ?? outcomes.get('ship'))?.value : 'unpaid'
    if (result !== last || (outcomes.has('refund') && outcomes.has('ship')))
      program.violated('every run sees the same outcome', `${id} has the result ${result}, not ${last}`)
    if (payment !== 'unknown' && isPaid !== (payment === 'accepted'))
      program.violated('no message is lost or taken twice', `${id} ends as ${result}, and its payment is: ${payment}`)
  }
}

/** One run of the handler. */
class Run {
  readonly #program: Program
  readonly #ledger: Ledger
  readonly #order: Order
  readonly #token: number
  readonly #context: JobContext

  constructor(program: Program, ledger: Ledger, order: Order, token: number, context: JobContext) {
    this.#program = program
    this.#ledger = ledger
    this.#order = order
    this.#token = token
    this.#context = context
  }

  async handle(): Promise<string> {
    const { waitFor, sleep, version } = this.#context
    const order = this.#order
    await this.#step('charge', 100)
    this.#saw('version', version)
    for (let added = 2; added <= version; added++) await this.#step(`check ${added}`, 10)
    await this.#race()
    // The handler awaits this promise only later, so the end of a run rejects it unseen.
    const reminder = order.extra === 'reminder' && sleep('reminder', 1000).then(() => this.#step('remind', 10))
    const payment = this.#saw('paid', await waitFor('paid', { timeout: 3000 }))
    await reminder
    if (payment === undefined) return 'unpaid'
    if (!(await this.#makeParts())) {
      const refund = await this.#step('refund', 50)
      await sleep('apology', 4000)
      return refund
    }
    await this.#step('pack', 50, () => {
      if (order.flaw !== 'packing') return
      order.flaw = 'none'
      throw new Mishap('the box is torn')
    })
    return await this.#step('ship', 50, () => {
      if (order.flaw === 'address') throw new JobError('the address is wrong', { retryIn: 'never' })
    })
  }

  async #race(): Promise<void> {
    const { sleep, progress } = this.#context
    if (this.#order.extra === 'quotes')
      this.#saw('quote', await Promise.race([this.#step('slow quote', 800), this.#step('quick quote', 10)]))
    if (this.#order.extra !== 'progress') return
    // No history lasts for this sleep, so the step must win.
    await Promise.race([sleep('deadline', '1000d'), progress(1).then(() => this.#step('reserve', 10))])
  }

  /** Returns whether all parts were made. */
  async #makeParts(): Promise<boolean> {
    const parts = [0, 1].map((position) => `part ${position} of ${this.#order.id}`)
    try {
      const made = await this.#context.children(
        'parts',
        parts.map((data) => ({ queue: 'parts', data })),
      )
      if (
        !isDeepStrictEqual(
          made,
          parts.map((part) => `made ${part}`),
        )
      )
        this.#program.violated('every run sees the same outcome', `${this.#order.id} gets ${made}`)
      for (const part of parts) this.#ledger.expect(part)
      return this.#saw('parts', true)
    } catch (error) {
      if (!(error instanceof ChildrenError)) throw error
      for (const { position } of error.failed) this.#ledger.forbid(parts[position] as string)
      return this.#saw('parts', false)
    }
  }

  /** Each execution of a step has another result. */
  async #step(name: string, takesMs: number, act = () => {}): Promise<string> {
    const program = this.#program
    const effect = `${name} of ${this.#order.id}`
    const work = async ({ onFinish }: { readonly onFinish: JobContext['onFinish'] }) => {
      if (this.#token >= (this.#order.outcomes.get(name)?.token ?? Number.POSITIVE_INFINITY))
        program.violated('a saved step never runs again', `it runs ${effect} again`)
      onFinish(this.#ledger.entry(effect))
      await program.sleep(takesMs)
      act()
      return program.mark(name)
    }
    const result = await this.#context.step(name, work, { attempts: 3, minBackoff: 300 })
    this.#ledger.expect(effect)
    return this.#saw(name, result)
  }

  #saw<Value>(name: string, value: Value): Value {
    const { id, outcomes } = this.#order
    const first = outcomes.get(name) ?? { value, token: this.#token }
    outcomes.set(name, first)
    if (first.value !== value)
      this.#program.violated('every run sees the same outcome', `${name} of ${id} is ${value} after ${first.value}`)
    return value
  }
}
