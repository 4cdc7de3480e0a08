// The worker of a session. Like the real client, it keeps an outcome until the store has room for it, and reports when
// the handler of a cancelled job has stopped. Sometimes it sends the outcome instead, also after the session has ended,
// so the store must refuse its old tokens.

import type { SessionEvent } from '../../../src/server/node/contract.ts'
import type { Transaction, TransactionChange } from '../../../src/server/store/commands/transaction.ts'
import type { Run } from '../model/jobs/job.ts'
import { kindOf } from './blame.ts'
import { Flow, type Outcome } from './flow.ts'
import type { Session } from './session.ts'
import { type Answer, isRefused, queueNames, smallStoreBytes } from './stage.ts'
import { Taker } from './taker.ts'
import { Workflow } from './workflow.ts'

type Event<Type> = Extract<SessionEvent, { readonly type: Type }>

/** A finish with this text still fits into the smallest limit of pending bytes. */
const longText = 'ü'.repeat(700)

export class JobWorker {
  readonly #session: Session
  /** A new stream repeats the running jobs. */
  readonly #seen = new Set<string>()
  readonly #cancelled = new Set<string>()
  readonly #taker: Taker | null
  readonly #hasSlots: boolean

  constructor(session: Session) {
    const way = session.stage.hasTakers ? session.process.random.pick(['slots', 'takes', 'takes', 'both']) : 'slots'
    this.#session = session
    this.#taker = way === 'slots' ? null : new Taker(session, way === 'both')
    this.#hasSlots = way !== 'takes'
  }

  start(): void {
    for (const queue of queueNames) void this.#offerSlots(queue)
    for (const queue of queueNames) void this.#taker?.run(queue)
  }

  cancel(attempt: Event<'cancelled'>): void {
    this.#cancelled.add(nameOf(attempt))
  }

  async run(attempt: Event<'job'>): Promise<void> {
    const { queue, id, token, dataJson } = attempt
    const session = this.#session
    const { stage } = session
    const { random, owner } = session.process
    const name = nameOf(attempt)
    const run = stage.model.queue(queue).started.get(`${id} ${token}`)
    if (run?.session !== session.id || run.json !== dataJson)
      return stage.world.violated('a job has one valid token', `${session.id} gets ${name}, unlike the log says`)
    if (this.#seen.has(name)) return
    this.#seen.add(name)
    const kind = stage.isHealed ? 'sound' : kindOf(dataJson)
    const stopped = stage.blame.handlerStarts(queue, run, owner)
    const handler = this.#handlerOf(attempt, run)
    const early = handler === null ? null : await handler.run()
    const workMs =
      kind === 'crash'
        ? [100]
        : handler !== null || attempt.details.parent
          ? [10, 10, 500]
          : [10, 10, 500, 3000, 12_000]
    await session.sleep(stage.isHealed ? 10 : random.pick(workMs))
    stopped()
    if (kind === 'crash') return owner.die()
    const finish = { op: 'finish', queue, id, token } as const
    if (this.#cancelled.has(name) && random.chance(0.7))
      return void (await this.#send({ changes: [{ ...finish, outcome: 'released' }] }))
    const succeeds = early === null && (kind === 'sound' || random.chance(0.5))
    const outcome = early ?? (succeeds ? this.#success() : this.#varied(this.#failure(), attempt))
    const own = { ...finish, ...outcome }
    const changes = [
      ...(this.#taker?.finishOf(own) ?? [own]),
      ...(outcome.outcome === 'done' ? this.#followUp(attempt) : []),
    ]
    await this.#deliver({ changes: random.chance(0.5) ? changes : changes.toReversed() })
  }

  /** Null for a job without steps. */
  #handlerOf(attempt: Event<'job'>, run: Run): Flow | Workflow | null {
    const send = (transaction: Transaction) => this.#deliver(transaction)
    if (attempt.dataJson.startsWith('"workflow')) return new Workflow(this.#session, attempt, send)
    return attempt.dataJson.startsWith('"flow') ? new Flow(this.#session, attempt, run, send) : null
  }

  async #deliver(transaction: Transaction): Promise<Answer> {
    const session = this.#session
    let answer = await this.#send(transaction)
    for (let pauseMs = 250; isRefused(answer, 'store-full'); pauseMs = Math.min(2 * pauseMs, 2000)) {
      await session.sleep(pauseMs)
      answer = await this.#send(transaction)
    }
    if (session.process.random.chance(0.15)) await this.#send(transaction)
    return answer
  }

  #success(): Outcome {
    return { outcome: 'done', json: `"${this.#session.stage.unique('résultat ')}"` }
  }

  #failure(): Outcome {
    const { process } = this.#session
    const failed = { outcome: 'failed', error: process.random.pick(['no answer', 'keine Rückmeldung']) } as const
    return process.random.pick<Outcome>([
      { outcome: 'released' },
      { ...failed, stack: 'at größe (job.js:1)' },
      { ...failed, retryInMs: 1200 },
      { ...failed, retryInMs: 1200 },
      { ...failed, retryInMs: null },
    ])
  }

  /** Turns some failures into the outcomes of a fallback and of a refused result. */
  #varied(outcome: Outcome, { attempt, token }: Event<'job'>): Outcome {
    if (outcome.outcome !== 'failed' || token % 3 > 0) return outcome
    if (outcome.retryInMs === null) return { ...outcome, isWorkDone: true }
    return attempt > 1 ? { outcome: 'snoozed', retryInMs: 0, resetsAttempts: true } : outcome
  }

  /** On a small store, most successes bring a long follow-up job, so that they use up the reserve. */
  #followUp({ queue, details: { unique } }: Event<'job'>): readonly TransactionChange[] {
    const { stage, process } = this.#session
    const share = stage.model.maxBytes < smallStoreBytes ? 0.8 : 0.2
    if (stage.isHealed || !process.random.chance(share)) return []
    const name = stage.unique('f')
    const json = `"${name}${process.random.chance(share) ? longText : ''}"`
    return [
      { op: 'set', key: 'last-result', json: `"${name}"` },
      // A job with a unique key plans itself again.
      { op: 'add', queue: unique === undefined ? process.random.pick(queueNames) : queue, json, unique },
    ]
  }

  #send(transaction: Transaction) {
    return this.#session.insist({ op: 'transactions', list: [transaction] }, () => true)
  }

  async #offerSlots(queue: string): Promise<void> {
    const session = this.#session
    const { stage, process } = session
    while (!session.isOver) {
      const slots = this.#hasSlots ? process.random.pick(stage.isHealed ? [2] : [0, 1, 1, 3]) : 0
      await session.insist({ op: 'work', queue, session: session.id, slots })
      await session.sleep(process.random.between(5000, 20_000))
    }
  }
}

function nameOf({ queue, id, token }: Event<'job' | 'cancelled'>): string {
  return `${id} of ${queue} with the token ${token}`
}
