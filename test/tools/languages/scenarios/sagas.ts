// Random sagas with `together`. No forward effect may begin after the compensation, and every accepted message is
// received or reported. All waits last an hour. Each round ends one for each order, so a seed decides their order.
// Some providers carry out a call and lose its answer, so the `catch` undoes every call that its run has started.
// The whole-stack simulator runs the same shapes in TypeScript.

import assert from 'node:assert/strict'
import { testSeed } from '../../../../scripts/harness/test-seed.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { type Client, createClient } from '../../../../src/js/client/client.ts'
import { Random } from '../../random.ts'
import type { Scope } from '../protocol.ts'
import type { Scenarios, Scene } from '../scene.ts'
import { hour } from './steps.ts'
import { inBranches } from './together.ts'

interface Leaf {
  /** A `family` is a child with a child of its own. */
  readonly kind: 'step' | 'child' | 'family' | 'sleep' | 'message'
  readonly name: string
  /** `throw` is the handler's own error, after the call has succeeded. */
  readonly fails?: 'final' | 'unsaved' | 'throw' | undefined
  /** The first try of a step fails. */
  readonly isBusy?: boolean
  /** The tries that fail take effect too. */
  readonly losesAnswer?: boolean
}
type Part = Leaf | { readonly kind: 'together' | 'sequence'; readonly parts: readonly Part[] }

interface Shape {
  readonly leaves: readonly Leaf['kind'][]
  readonly failures: readonly Leaf['fails'][]
  readonly depth: number
  /** The branches of a first order, which goes wrong with every seed unless the rules hold. */
  readonly known: readonly Part[]
}

const calls = ['step', 'step', 'step', 'child'] as const
const waits = [...calls, 'sleep', 'message', 'message'] as const
const ship: Leaf = { kind: 'step', name: 'ship', isBusy: true }
const paid: Leaf = { kind: 'message', name: 'paid' }
const invoice = (fails: Leaf['fails']): Leaf => ({ kind: 'step', name: 'invoice', fails, losesAnswer: true })
const sequence = (...parts: Part[]): Part => ({ kind: 'sequence', parts })

const shapes = {
  single: { leaves: calls, failures: ['final'], depth: 1, known: [ship, invoice('final')] },
  chains: {
    leaves: calls,
    failures: ['final'],
    depth: 3,
    known: [sequence({ kind: 'child', name: 'pack' }, ship), invoice('final')],
  },
  waits: { leaves: waits, failures: ['final'], depth: 3, known: [sequence(paid, ship), invoice('final')] },
  throws: { leaves: waits, failures: ['throw'], depth: 3, known: [sequence(paid, ship), invoice('throw')] },
  /** The handler catches nothing, and `onFailure` refunds. */
  dies: {
    leaves: [...calls, 'family'],
    failures: ['final', 'unsaved'],
    depth: 2,
    known: [{ kind: 'family', name: 'pack' }, sequence(ship, invoice('unsaved'))],
  },
  /** A last step that cannot be undone fails. Every second order has shipped nevertheless, so the `catch` asks. */
  asks: { leaves: calls, failures: [], depth: 1, known: [invoice(undefined)] },
  /** A release forgets to raise its version, and the operator cancels the held jobs. */
  held: { leaves: waits, failures: [], depth: 2, known: [sequence(paid, ship)] },
} satisfies Record<string, Shape>

interface Order {
  readonly id: string
  readonly shape: keyof typeof shapes
  readonly root: Part
  /** Its messages are sent in this round, and a held order meets its new release. */
  readonly turn: number
  readonly last: Leaf | null
  readonly effects: string[]
  /** The calls that the latest run has started. */
  readonly started: Set<string>
  /** The effects that the refund has not undone. */
  readonly kept: string[]
  readonly tried: Set<string>
  readonly accepted: Set<string>
  readonly received: Set<string>
  hasNewRelease: boolean
}

const randomOrders = Number(process.env.ORDERS ?? 2)

function randomPart(random: Random, shape: Shape, name: string): Part {
  const depth = name.length - 1
  if (depth === 0 || (depth < shape.depth && random.integer(depth + 1) === 0)) {
    const parts = Array.from({ length: 2 + random.integer(2) }, (_, at) => randomPart(random, shape, name + at))
    return { kind: depth === 0 || random.chance(0.25) ? 'together' : 'sequence', parts }
  }
  const [kind, failure] = [random.pick(shape.leaves), shape.failures[random.integer(shape.failures.length)]]
  const canFail = failure === 'throw' || (kind !== 'sleep' && kind !== 'message')
  return {
    kind,
    name,
    fails: canFail && random.chance(0.25) ? failure : undefined,
    isBusy: random.chance(0.4),
    losesAnswer: random.chance(0.5),
  }
}

function leavesOf(part: Part): Leaf[] {
  return 'parts' in part ? part.parts.flatMap(leavesOf) : [part]
}

class Shop {
  readonly orders = new Map<string, Order>()
  readonly #scene: Scene
  readonly #raft: Client
  readonly #random = new Random(testSeed)
  readonly #names: Readonly<Record<'orders' | 'parts' | 'refunds' | 'unread', string>>

  constructor(s: Scene) {
    this.#scene = s
    this.#raft = createClient({ url: s.url })
    s.t.after(() => this.#raft.close())
    this.#names = { orders: s.name, parts: `${s.name}-parts`, refunds: `${s.name}-refunds`, unread: `${s.name}-unread` }
    for (const [shape, own] of Object.entries(shapes) as [Order['shape'], Shape][])
      for (let at = 0; at <= randomOrders; at++) {
        const root: Part = at === 0 ? { kind: 'together', parts: own.known } : randomPart(this.#random, own, 'n')
        const [id, turn] = [`${shape}-${at}`, at === 0 ? 0 : this.#random.integer(4)]
        const sets = { tried: new Set<string>(), accepted: new Set<string>(), received: new Set<string>() }
        const last: Leaf | null = shape === 'asks' ? { ...ship, fails: 'final', losesAnswer: at % 2 === 0 } : null
        this.orders.set(id, {
          id,
          shape,
          root,
          turn,
          last,
          effects: [],
          started: new Set(),
          kept: [],
          ...sets,
          hasNewRelease: false,
        })
      }
  }

  /** Returns the messages that `onUnread` has reported, each as the id of its order and its name. */
  async run(): Promise<string[]> {
    const { orders, parts, refunds, unread } = this.#names
    const queue = this.#raft.queue(orders)
    await queue.configure({ onUnread: { queue: unread }, onFailure: { queue: refunds } })
    await this.#raft.queue(parts).configure({ attempts: 1 })
    for (const id of this.orders.keys()) await queue.add({ id }, { id, attempts: 1 })
    const workers = [orders, parts, refunds].map((queue) => this.#scene.work({ queue, slots: 99 }))
    const errors: unknown[] = []
    let running = 0
    for (let round = 0, isOpen = true; isOpen; round++) {
      assert.ok(round < 200, 'The orders do not end')
      await until('every job to wait', async () => {
        for (const [at, { scopes }] of workers.entries())
          for (const scope of scopes.splice(0)) {
            running++
            void this.#handle(scope, at)
              .catch((error) => errors.push(error))
              .then(() => running--)
          }
        if (errors.length > 0) throw errors[0]
        return running === 0 && (await this.#isIdle())
      })
      isOpen = await this.#advance(round)
    }
    const reported: string[] = []
    for await (const { id } of queue.list({ state: 'failed' })) await queue.remove(id)
    for await (const { data } of this.#raft.queue<{ id: string; message: string }>(unread).list())
      reported.push(`${data?.id} ${data?.message}`)
    return reported
  }

  /** One request shows all queues at the same moment. */
  async #isIdle(): Promise<boolean> {
    const { queues } = await this.#scene.ask('queues')
    const worked = [this.#names.orders, this.#names.parts, this.#names.refunds]
    return (queues as { name: string; waiting: number; running: number }[]).every(
      ({ name, waiting, running }) => !worked.includes(name) || waiting + running === 0,
    )
  }

  /** Makes one move for each open order. Returns false if there is none. */
  async #advance(round: number): Promise<boolean> {
    const delayed: { queue: string; id: string; order: unknown; isHeld: boolean }[] = []
    for (const queue of [this.#names.orders, this.#names.parts])
      for await (const { id, data, held } of this.#raft.queue<{ id: string }>(queue).list({ state: 'delayed' }))
        delayed.push({ queue, id, order: data?.id, isHeld: Boolean(held) })
    const moves = [...this.orders.values()].map(async (order) => {
      const own = delayed.filter((job) => job.order === order.id)
      if (own.length === 0) return
      const { queue, id } = this.#random.pick(own)
      if (round === order.turn) return await this.#sendMessages(order)
      if (!order.hasNewRelease || !own.some(({ isHeld }) => isHeld))
        return await this.#raft.queue(queue).update(id, { delay: 0 })
      await this.#raft.queue(this.#names.orders).remove(order.id)
      order.effects.push('REFUND')
    })
    await Promise.all(moves)
    return delayed.length > 0
  }

  async #sendMessages(order: Order): Promise<void> {
    order.hasNewRelease = order.shape === 'held'
    for (const { kind, name } of leavesOf(order.root))
      if (
        kind === 'message' &&
        (await this.#raft.queue(this.#names.orders).send(order.id, name, 1)).status === 'accepted'
      )
        order.accepted.add(name)
  }

  async #handle(scope: Scope, queue: number): Promise<void> {
    const { id, leaf } = scope.given.data as { id: string; leaf?: Leaf }
    const order = this.orders.get(id) as Order
    const refund = () => this.#step(scope, order, { kind: 'step', name: 'REFUND' })
    if (queue === 2) return end(scope, await refund())
    if (leaf !== undefined) {
      const own: Leaf = { ...leaf, kind: 'step' }
      const parts: Part[] = [{ kind: 'child', name: `${leaf.name}-inner` }, own]
      // The sleep keeps a child from running at the moment at which its parent fails.
      const work = sequence({ kind: 'sleep', name: 'turn' }, leaf.kind === 'family' ? { kind: 'together', parts } : own)
      return end(scope, await this.#part(scope, order, work))
    }
    if (order.hasNewRelease && (await this.#step(scope, order, { kind: 'step', name: 'added' })) !== true)
      return scope.end('rethrow')
    order.started.clear()
    const outcome = await this.#part(scope, order, order.last ? sequence(order.root, order.last) : order.root)
    if (outcome === true || order.shape === 'dies') return end(scope, outcome)
    if (order.last && order.started.has(order.last.name)) {
      const question = scope.begin('step', { name: 'has-shipped' })
      await this.#scene.driver.until('the question', () => question.scopes[0] ?? question.end)
      question.scopes[0]?.end('return', { value: order.effects.includes(order.last.name) })
      if (!(await succeeds(question.value()))) return end(scope, false)
      if (await question.value()) return end(scope, true)
    }
    // Like a careless handler, it also catches the errors of waits. The sleep gives stray branches a further run.
    end(scope, (await refund()) && (await succeeds(scope.call('sleep', { name: 'survey', duration: hour }))))
  }

  async #part(scope: Scope, order: Order, part: Part): Promise<Outcome> {
    if (!('parts' in part)) return (await this.#leaf(scope, order, part)) && (part.fails === 'throw' ? 'throw' : true)
    if (part.kind === 'together') {
      const branches = part.parts.map((one) => async (own: Scope) => end(own, await this.#part(own, order, one)))
      return await succeeds(inBranches(this.#scene, scope, branches))
    }
    for (const one of part.parts) {
      const outcome = await this.#part(scope, order, one)
      if (outcome !== true) return outcome
    }
    return true
  }

  async #leaf(scope: Scope, order: Order, leaf: Leaf): Promise<boolean> {
    const { kind, name } = leaf
    order.started.add(name)
    if (kind === 'step') return await this.#step(scope, order, leaf)
    if (kind === 'sleep') return await succeeds(scope.call('sleep', { name, duration: hour }))
    if (kind === 'message') {
      const wait = scope.call<{ received: boolean }>('waitFor', { name, timeout: hour })
      return await succeeds(wait.then(({ received }) => received && !isRefunded(order) && order.received.add(name)))
    }
    const data = { id: order.id, leaf: { ...leaf, fails: leaf.fails === 'throw' ? undefined : leaf.fails } }
    return await succeeds(scope.call('children', { name, jobs: [{ queue: this.#names.parts, data }] }))
  }

  async #step(scope: Scope, order: Order, { name, fails, isBusy, losesAnswer }: Leaf): Promise<boolean> {
    const step = scope.begin('step', fails === 'unsaved' ? { name } : { name, attempts: 2, minBackoff: hour })
    await this.#scene.driver.until(`the step ${name}`, () => step.scopes[0] ?? step.end)
    const [work] = step.scopes
    if (work === undefined) return await succeeds(step.value())
    if (name === 'REFUND' && order.shape !== 'dies')
      order.kept.push(...order.effects.filter((effect) => effect !== 'added' && !order.started.has(effect)))
    const mayRetry = fails === 'unsaved' || (isBusy && !order.tried.has(name))
    if (losesAnswer || !(mayRetry || fails === 'final')) order.effects.push(name)
    if (mayRetry) work.end('fail', { message: 'busy' })
    else if (fails === 'final') work.end('fail', { message: 'closed', retryIn: 'never' })
    else work.end('return')
    order.tried.add(name)
    return await succeeds(step.value())
  }
}

/** False stands for the error of the last call. */
type Outcome = boolean | 'throw'

function end(scope: Scope, outcome: Outcome): void {
  if (outcome === 'throw') scope.end('fail', { message: 'declined' })
  else scope.end(outcome ? 'return' : 'rethrow')
}

function succeeds(call: Promise<unknown>): Promise<boolean> {
  return call.then(
    () => true,
    () => false,
  )
}

function isRefunded({ effects }: Order): boolean {
  return effects.includes('REFUND')
}

export const sagas: Scenarios = {
  async 'python, go: random sagas have no effect after their refund, and lose no message'(s) {
    await s.start()
    const shop = new Shop(s)
    const reported = await shop.run()
    for (const order of shop.orders.values()) {
      const { id, effects, accepted, received, root, last, kept } = order
      const shown = `TEST_SEED=${testSeed}, order ${id}: ${JSON.stringify({ effects, root })}`
      const mustFail = id.endsWith('-0') || leavesOf(root).some(({ fails }) => fails !== undefined)
      assert.deepEqual(kept, [], `An effect was not undone. ${shown}`)
      if (last)
        assert.deepEqual([effects.includes(last.name), isRefunded(order)], [last.losesAnswer, !last.losesAnswer], shown)
      else if (mustFail) assert.ok(isRefunded(order), `The order was not refunded. ${shown}`)
      if (isRefunded(order))
        assert.equal(effects.indexOf('REFUND'), effects.length - 1, `An effect has followed the refund. ${shown}`)
      for (const name of accepted)
        assert.ok(received.has(name) || reported.includes(`${id} ${name}`), `The message ${name} is lost. ${shown}`)
    }
  },
}
