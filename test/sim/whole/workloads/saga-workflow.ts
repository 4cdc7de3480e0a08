// Random sagas: trees of parallel steps, waits and children, of which some fail. A `catch`, an `onFailure` job or the
// operator then compensates. No forward effect may begin afterwards. Some providers carry out a call and lose its
// answer. So a `catch` follows the manual: it asks whether the order has shipped, and undoes every started call.
// The shape `all` uses `Promise.all` instead of `together`. The shape `fallback` catches errors that are not saved.
//
// A worker that has lost its job may not know yet, and no cluster can stop it. So an effect counts as late only if its
// attempt began with or after that of the compensation. Tokens are log indexes, so they compare across queues.
// An earlier attempt must begin no step 10 seconds after the later one has begun, whatever its node knows. A child
// without steps must not begin 10 seconds after its node has learned of the later attempt.

import { ChildrenError, type Job, type JobContext, JobError } from '../../../../src/js/client/client.ts'
import type { Random } from '../../world/random.ts'
import { Mishap, type Program } from '../program.ts'

/** The manual promises this. */
export const stepsStopWithinMs = 10_000

const shapes = ['single calls', 'chains', 'waits', 'own throw', 'onFailure', 'held', 'all', 'fallback'] as const
type Shape = (typeof shapes)[number]

interface Call {
  readonly name: string
  /** A `family` is a child with steps and a slow child of its own. A `payment` is a step with a fallback. */
  readonly kind: 'step' | 'child' | 'family' | 'sleep' | 'message' | 'payment'
  /** How it fails until the operator has fixed the saga. `throw`: the handler throws after the call. */
  readonly flaw: 'none' | 'saved' | 'unsaved' | 'throw'
  /** The number of executions that fail in any case. */
  readonly busy: number
  /** Whether the executions that fail take effect too. */
  readonly losesAnswer?: boolean
  readonly ms: number
}

type Part = Call | { readonly kind: 'together' | 'all' | 'sequence'; readonly parts: readonly Part[] }

export interface Saga {
  readonly id: string
  readonly shape: Shape
  readonly root: Part
  /** The last step of a saga with a `catch`. It cannot be undone. */
  readonly ship: Call
  /** What its `catch` does after the refund. Null: it has no `catch`. */
  readonly afterRefund: 'return' | 'sleep' | 'throw' | null
  readonly hasOnFailure: boolean
  isFixed: boolean
  /** A release that has added a step, and has not raised its version. */
  faultyRelease: 'none' | 'running' | 'corrected'
  /** The token of the earliest attempt that has begun to compensate. */
  compensatedBy: number
  compensatedMs: number
  /** When each attempt of the saga itself began, by its token. */
  readonly attempts: Map<number, number>
  /** An attempt from before the compensation has begun an effect after it. */
  hasOutdatedEffect: boolean
  /** The token of the latest attempt that has begun. */
  latestToken: number
  /** For each call that has taken effect, whether only outdated attempts have made it. */
  readonly effects: Map<string, { readonly isOutdated: boolean }>
  readonly executions: Map<string, number>
  /** For each step, the token of the first attempt that has seen it succeed. */
  readonly savedBy: Map<string, number>
  /** For each payment, the token of the first attempt that has begun its fallback. */
  readonly fallbackBy: Map<string, number>
  /** The messages that a branch has got before the compensation. */
  readonly received: Set<string>
}

export function drawSaga(id: string, random: Random): Saga {
  const shape = random.pick(shapes)
  const hasOnFailure = shape === 'onFailure' && random.chance(0.7)
  const catches = random.chance(shape === 'onFailure' ? 0.3 : 0.7)
  return {
    id,
    shape,
    root: drawTogether(random, shape, 'n'),
    ship: { ...drawCall(random, shape, 'ship'), kind: 'step', flaw: random.pick(['none', 'saved', 'saved'] as const) },
    afterRefund: catches ? random.pick(['return', 'sleep', 'throw'] as const) : null,
    hasOnFailure,
    isFixed: false,
    faultyRelease: 'none',
    compensatedBy: Number.POSITIVE_INFINITY,
    compensatedMs: Number.POSITIVE_INFINITY,
    attempts: new Map(),
    hasOutdatedEffect: false,
    latestToken: 0,
    effects: new Map(),
    executions: new Map(),
    savedBy: new Map(),
    fallbackBy: new Map(),
    received: new Set(),
  }
}

/** A name has one character for each level of the tree. */
function drawTogether(random: Random, shape: Shape, name: string): Part {
  const length = name.length === 1 ? 2 + random.below(2) : 2
  const kind = shape === 'all' && (name.length === 1 || random.chance(0.5)) ? 'all' : 'together'
  return { kind, parts: Array.from({ length }, (_, at) => drawBranch(random, shape, name + at)) }
}

function drawBranch(random: Random, shape: Shape, name: string): Part {
  if (shape === 'held' && name === 'n0') return { name, kind: 'message', flaw: 'none', busy: 0, ms: 2000 }
  if (shape === 'single calls' || name.length > 3 || random.chance(0.25 * name.length))
    return drawCall(random, shape, name)
  if (random.chance(0.25)) return drawTogether(random, shape, name)
  return { kind: 'sequence', parts: [0, 1].map((at) => drawBranch(random, shape, name + at)) }
}

function drawCall(random: Random, shape: Shape, name: string): Call {
  const kinds: Call['kind'][] = ['step', 'step', 'step', 'child']
  if (shape === 'onFailure') kinds.push('family', 'family')
  else if (shape === 'all') kinds.push('sleep')
  else if (shape === 'fallback') kinds.push('payment', 'payment', 'payment', 'sleep')
  else if (shape !== 'single calls' && shape !== 'chains') kinds.push('sleep', 'message', 'message')
  const flaws: Call['flaw'][] =
    shape === 'own throw' ? ['throw'] : shape === 'onFailure' ? ['saved', 'unsaved'] : ['saved']
  const flaw = shape !== 'held' && random.chance(0.3) ? random.pick(flaws) : 'none'
  const losesAnswer = random.chance(0.5)
  return {
    name,
    kind: random.pick(kinds),
    flaw,
    busy: random.pick([0, 0, 1, 2]),
    losesAnswer,
    ms: 100 + random.below(900),
  }
}

export function messagesOf(part: Part): readonly Call[] {
  if ('parts' in part) return part.parts.flatMap(messagesOf)
  return part.kind === 'message' ? [part] : []
}

export interface ChildData {
  readonly saga: string
  readonly call: Call
}

export function compensate(saga: Saga, token: number, nowMs: number): void {
  saga.compensatedMs = Math.min(saga.compensatedMs, nowMs)
  saga.compensatedBy = Math.min(saga.compensatedBy, token)
}

/** One run of the handler of a saga, or of one of its descendants. */
export class SagaRun {
  readonly #program: Program
  readonly #saga: Saga
  readonly #token: number
  readonly #context: JobContext
  #isChild = false
  readonly #started = new Set<string>()

  constructor(program: Program, saga: Saga, { token }: Job, context: JobContext) {
    this.#program = program
    this.#saga = saga
    this.#token = token
    this.#context = context
  }

  async ofSaga(): Promise<void> {
    const saga = this.#saga
    const { step, sleep, saved } = this.#context
    saga.latestToken = Math.max(saga.latestToken, this.#token)
    if (!saga.attempts.has(this.#token)) saga.attempts.set(this.#token, this.#program.nowMs)
    if (saga.faultyRelease === 'running' || saved('new')) await step('new', () => {})
    try {
      await this.#run(saga.root)
      if (saga.afterRefund !== null) await this.#call(saga.ship)
    } catch (error) {
      if (saga.afterRefund === null) throw error
      if (this.#started.has('ship') && (await step('has shipped', () => saga.effects.has('ship')))) return
      await step('refund', () => this.#refund())
      if (saga.afterRefund === 'sleep') await sleep('survey', 2000)
      if (saga.afterRefund === 'throw') throw error
    }
  }

  #mustBeRecent(step: string): void {
    const { id, attempts, compensatedBy, compensatedMs } = this.#saga
    const later = this.#isChild ? [] : [...attempts].filter(([token]) => token > this.#token).map(([, atMs]) => atMs)
    if (this.#token < compensatedBy) later.push(compensatedMs)
    const lateMs = Math.round(this.#program.nowMs - Math.min(...later))
    if (lateMs > stepsStopWithinMs)
      this.#program.violated('an outdated attempt stops', `it begins ${step} of ${id} after ${lateMs} ms`)
  }

  #mustBeUnaware(effect: string, otherToken: number): void {
    if (this.#token < otherToken && otherToken <= this.#program.longKnownIndex)
      this.#program.violated('an outdated attempt stops', `it begins ${effect} of ${this.#saga.id}`)
  }

  #refund(): void {
    const saga = this.#saga
    this.#mustBeUnaware('the refund', saga.latestToken)
    this.#mustBeRecent('the refund')
    compensate(saga, this.#token, this.#program.nowMs)
    for (const [name, { isOutdated }] of saga.effects) {
      // The calls within a family are undone together with it.
      if (name !== 'ship' && this.#started.has(name.split(' ')[0] as string)) continue
      if (isOutdated || this.#token < saga.latestToken) saga.hasOutdatedEffect = true
      else this.#program.violated('a refund leaves no effect', `${name} of ${saga.id} (${saga.shape}) stays done`)
    }
  }

  async ofChild(call: Call): Promise<void> {
    this.#isChild = true
    if (call.kind === 'child') return await this.#effect(call)
    const sound = { flaw: 'none', busy: 0, ms: call.ms } as const
    const parts: Part[] = [
      { ...sound, name: `${call.name} inner`, kind: 'child', ms: 3000 },
      {
        kind: 'sequence',
        parts: [
          { ...sound, name: `${call.name} charge`, kind: 'step' },
          { ...call, kind: 'step' },
        ],
      },
    ]
    await this.#run({ kind: 'together', parts })
  }

  async #run(part: Part): Promise<void> {
    if (!('parts' in part)) {
      await this.#call(part)
      if (part.flaw === 'throw' && !this.#mayPass) throw new Mishap('the card is declined')
    } else if (part.kind === 'sequence') for (const one of part.parts) await this.#run(one)
    else if (part.kind === 'all') await Promise.all(part.parts.map((one) => this.#run(one)))
    else await this.#context.together(...part.parts.map((one) => () => this.#run(one)))
  }

  /** Code outside a step must give the same outcome in every run, unless the job fails by it. */
  get #mayPass(): boolean {
    return this.#saga.isFixed && this.#saga.afterRefund === null
  }

  async #call(call: Call): Promise<void> {
    const saga = this.#saga
    const { step, sleep, waitFor } = this.#context
    const { name, kind, ms } = call
    this.#started.add(name)
    if (kind === 'sleep') await sleep(name, ms)
    else if (kind === 'message') {
      const value = await waitFor(name, { timeout: 3 * ms })
      if (value !== undefined && this.#token <= saga.compensatedBy) saga.received.add(name)
    } else if (kind === 'step') {
      await step(name, () => this.#effect(call), call.flaw === 'unsaved' ? undefined : { attempts: 3, minBackoff: ms })
      if (!saga.savedBy.has(name)) saga.savedBy.set(name, this.#token)
    } else if (kind === 'payment') await this.#pay(call)
    else await this.#child(call)
  }

  /** The job has three attempts, so a card that is busy four times needs the invoice. */
  async #pay(call: Call): Promise<void> {
    const { id, savedBy, fallbackBy } = this.#saga
    const { name } = call
    const payment = { ...call, kind: 'step', flaw: 'none', losesAnswer: false } as const
    const payAfter = (otherToken = Number.POSITIVE_INFINITY, way: Call) => {
      if (this.#token >= otherToken)
        this.#program.violated('an order is paid in one way', `it pays ${name} of ${id} again`)
      return this.#effect(way)
    }
    try {
      await this.#context.step(name, () => payAfter(fallbackBy.get(name), { ...payment, busy: 2 * call.busy }))
      if (!savedBy.has(name)) savedBy.set(name, this.#token)
    } catch {
      await this.#context.step(`${name} invoice`, () => {
        if (!fallbackBy.has(name)) fallbackBy.set(name, this.#token)
        return payAfter(savedBy.get(name), { ...payment, name: `${name} invoice` })
      })
    }
  }

  async #child(call: Call): Promise<void> {
    const data: ChildData = { saga: this.#saga.id, call }
    try {
      await this.#context.children(call.name, [
        { queue: 'saga-parts', data, delay: call.ms, attempts: 3, minBackoff: 200 },
      ])
    } catch (cause) {
      if (!(cause instanceof ChildrenError)) throw cause
      // The log would otherwise hold the paths of this machine.
      cause.stack = ''
      throw new Mishap('a part has failed', { cause })
    }
  }

  async #effect({ name, kind, flaw, busy, losesAnswer }: Call): Promise<void> {
    const program = this.#program
    const { id, shape, compensatedBy, executions, effects, latestToken, savedBy, isFixed } = this.#saga
    if (this.#token >= compensatedBy)
      program.violated('no effect follows its compensation', `it begins ${name} of ${id} (${shape})`)
    if (kind === 'step') this.#mustBeRecent(name)
    this.#mustBeUnaware(name, compensatedBy)
    if (!this.#isChild) this.#mustBeUnaware(name, latestToken)
    if (compensatedBy !== Number.POSITIVE_INFINITY) this.#saga.hasOutdatedEffect = true
    if (this.#token >= (savedBy.get(name) ?? Number.POSITIVE_INFINITY))
      program.violated('a saved step never runs again', `it runs ${name} of ${id} again`)
    const count = (executions.get(name) ?? 0) + 1
    executions.set(name, count)
    const isBusy = count <= busy || (flaw === 'unsaved' && !isFixed)
    const refuses = flaw === 'saved' && !isFixed
    if (losesAnswer || !(isBusy || refuses))
      effects.set(name, { isOutdated: this.#token < latestToken && effects.get(name)?.isOutdated !== false })
    await program.sleep(program.random.pick([0, 20, 200]))
    if (isBusy) throw new Mishap('the provider is busy')
    if (refuses) throw Object.assign(new JobError('the provider refuses', { retryIn: 'never' }), { stack: '' })
  }
}
