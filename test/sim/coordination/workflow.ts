// One attempt of a workflow's handler: steps with their own tries, and waits in parallel. As with the real
// client, it runs from the top in every attempt, never ends a wait itself, and knows its past only from its records.

import type { SessionEvent } from '../../../src/server/node/contract.ts'
import type { AddJob, AskedWait } from '../../../src/server/store/commands/job-changes.ts'
import type { Transaction } from '../../../src/server/store/commands/transaction.ts'
import { type Outcome, passedOn } from './flow.ts'
import type { Session } from './session.ts'
import { type Answer, groupNames, isApplied, isRefused, queueNames, smallStoreBytes } from './stage.ts'

type Attempt = Extract<SessionEvent, { readonly type: 'job' }>

/**
 * What a handler does, in this order. The data of its job names them. It waits for `children`, the message `paid` and
 * the sleep `nap` together. With `race`, it goes on after the first of them. `remind` is one wait for either of two
 * messages. A further part, `detach`, adds children for which it does not wait.
 */
export const workflowParts = ['charge', 'children', 'paid', 'nap', 'race', 'remind', 'ship'] as const

const kindOfWait = { children: 'children', paid: 'message', nap: 'sleep' } as const
type WaitName = keyof typeof kindOfWait
const prefixOfEnd = { children: 'kids!', message: 'wait!', sleep: 'step:' }
const childCount = 3
const triesOfStep = 2

export class Workflow {
  readonly #session: Session
  readonly #attempt: Attempt
  readonly #send: (transaction: Transaction) => Promise<Answer>
  readonly #records: Map<
    string,
    {
      readonly n?: number
      readonly attempts?: number
      readonly received?: boolean
      readonly message?: string
      readonly value?: unknown
    }
  >

  /** `send` keeps a transaction until the store has room for it. */
  constructor(session: Session, attempt: Attempt, send: (transaction: Transaction) => Promise<Answer>) {
    this.#session = session
    this.#attempt = attempt
    this.#send = send
    const entries = [...(attempt.details.meta?.entries ?? [])].filter(([name]) => /^\w{3,4}[:!#]/.test(name))
    this.#records = new Map(entries.map(([name, json]) => [name, JSON.parse(json)]))
  }

  /** Resolves with null when the handler has come through all its parts. */
  async run(): Promise<Outcome | null> {
    this.#checkRecords()
    return (
      this.#hold() ??
      (await this.#step('charge')) ??
      (await this.#detach()) ??
      (await this.#wait(['children', 'paid', 'nap'])) ??
      this.#remind() ??
      this.#failureOfChildren() ??
      (await this.#step('ship'))
    )
  }

  /** These hold whatever the model says. */
  #checkRecords(): void {
    const { world } = this.#session.stage
    const describe = () => JSON.stringify([this.#attempt.id, ...this.#records])
    const numbers = [...this.#records.values()].flatMap(({ n }) => n ?? [])
    if (new Set(numbers).size < numbers.length) world.violated('each outcome has its own number', describe())
    const { received } = this.#records.get('wait!paid') ?? {}
    if (received === (this.#records.get('sent!paid')?.value === undefined))
      world.violated('no message is lost or taken twice', describe())
  }

  get #nextOutcome(): number {
    return 1 + Math.max(0, ...[...this.#records.values()].map(({ n = 0 }) => n))
  }

  #has(part: (typeof workflowParts)[number] | 'detach' | 'held'): boolean {
    return this.#attempt.dataJson.includes(part)
  }

  #suspend(waits: readonly AskedWait[]): Outcome {
    return { outcome: 'snoozed', waits, nextOutcome: this.#nextOutcome }
  }

  /** With `held`, a wrong release holds the job before it gets to a message. The model has no holds in a full store. */
  #hold(): Outcome | null {
    const { stage, process } = this.#session
    if (stage.isHealed || stage.model.maxBytes < smallStoreBytes) return null
    if (!this.#has('held')) return null
    const hasMessage = [...this.#records.values()].some(({ received, message }) => received || message !== undefined)
    if (!hasMessage || process.random.chance(0.25)) return null
    return { outcome: 'snoozed', retryInMs: 1500, held: { reason: 'anderer Weg', step: 'größe' } }
  }

  // Steps

  async #step(name: 'charge' | 'ship'): Promise<Outcome | null> {
    if (!this.#has(name) || this.#records.has(`step:${name}`)) return null
    const { stage, process } = this.#session
    const failure = { outcome: 'failed', error: 'abgelehnt: zu groß', step: name, failedStep: name } as const
    if (this.#records.has(`step!${name}`)) return failure
    const backoff = this.#suspend([{ kind: 'backoff', name, durationMs: process.random.pick([0, 300, 1000]) }])
    const tries = this.#records.get(`step#${name}`)?.attempts ?? 0
    const isPausing = this.#attempt.details.waits?.open.some((wait) => wait.kind === 'backoff' && wait.name === name)
    if (tries > 0 && isPausing) return backoff
    await this.#session.sleep(stage.isHealed ? 10 : process.random.pick([10, 10, 300]))
    const n = this.#nextOutcome
    if (stage.isHealed || process.random.chance(0.55)) return this.#save(name, 'step:', { n })
    const attempts = tries + 1
    if (attempts < triesOfStep) return (await this.#save(name, 'step#', { attempts })) ?? backoff
    return (await this.#save(name, 'step!', { n, attempts })) ?? failure
  }

  /** Resolves with null when the record is saved. */
  async #save(step: string, prefix: string, record: { n?: number; attempts?: number }): Promise<Outcome | null> {
    const { queue, id, token } = this.#attempt
    const name = prefix + step
    const meta = [[`step#${step}`, null] as const, [name, JSON.stringify(record)] as const]
    const answer = await this.#send({
      conditions: [
        { op: 'job', queue, id, token },
        { op: 'job', queue, id, lacksMeta: name },
      ],
      changes: [{ op: 'update-job', queue, id, meta }],
    })
    this.#records.set(name, record)
    // If only the second condition fails, an earlier copy has saved the record.
    return isApplied(answer) && JSON.stringify(answer.result).includes('"at":0') ? passedOn : null
  }

  // Waits

  async #wait(names: readonly WaitName[]): Promise<Outcome | null> {
    const { stage, process } = this.#session
    const asked = names.filter((name) => this.#has(name))
    const open = asked.filter((name) => !this.#records.has(prefixOfEnd[kindOfWait[name]] + name))
    if (open.length === 0 || (this.#has('race') && open.length < asked.length)) return null
    if (open.includes('children') && !(await this.#addChildren('children'))) return passedOn
    // The store still takes this form of a sleep, which old logs hold.
    if (open.includes('nap') && !stage.isHealed && process.random.chance(0.1))
      return { outcome: 'snoozed', retryInMs: 500, leavesGroup: true, meta: [['step:nap', '{}']] }
    // Each attempt asks for other durations, but only the first ones count.
    const durationOf = (name: WaitName) => (name === 'children' ? undefined : process.random.pick([0, 500, 1500, 4000]))
    return this.#suspend(open.map((name) => ({ kind: kindOfWait[name], name, durationMs: durationOf(name) })))
  }

  #remind(): Outcome | null {
    const { process } = this.#session
    if (!this.#has('remind') || this.#records.has('any!remind')) return null
    const durationMs = process.random.pick([0, 500, 1500, 4000])
    return this.#suspend([{ kind: 'message', name: 'remind', messages: ['paid', 'größe'], durationMs }])
  }

  async #detach(): Promise<Outcome | null> {
    const { isHealed, model } = this.#session.stage
    if (!this.#has('detach') || isHealed || model.maxBytes < smallStoreBytes) return null
    return (await this.#addChildren('detach')) ? null : passedOn
  }

  /** Resolves with false when the store has refused the token. */
  async #addChildren(step: 'children' | 'detach'): Promise<boolean> {
    const { queue, id, token } = this.#attempt
    const parents = Array.from({ length: childCount }, (_, position) => ({
      queue,
      id,
      token,
      step,
      position,
    }))
    const answer = await this.#send({ changes: parents.map((parent) => ({ ...this.#child(step), parent })) })
    return !isRefused(answer, 'job-passed-on')
  }

  #child(step: string): AddJob {
    const { stage, process } = this.#session
    const { random } = process
    const mayBeParent = this.#attempt.details.parent === undefined && !stage.isHealed
    const nested = step === 'detach' ? 'workflow detach paid' : 'workflow children'
    const kind =
      mayBeParent && random.chance(step === 'detach' ? 0.3 : 0.1) ? nested : random.pick(['sound', 'sound', 'erratic'])
    return {
      op: 'add',
      queue: random.pick(queueNames),
      json: `"${kind} ${stage.unique('c')}"`,
      priority: step === 'detach' ? 3 : random.pick([0, 2, 2]),
      delayMs: step === 'detach' ? random.pick([undefined, undefined, 3000]) : undefined,
      group: random.pick([undefined, undefined, this.#attempt.group ?? undefined, random.pick(groupNames)]),
      settings: stage.isHealed ? undefined : random.pick([undefined, { attempts: 1 }, { attempts: 1, expiresMs: 700 }]),
    }
  }

  #failureOfChildren(): Outcome | null {
    const { model } = this.#session.stage
    const job = model.queue(this.#attempt.queue).jobs.get(this.#attempt.id)
    if (job === undefined || !this.#records.has('kids!children')) return null
    const areDone = model.families.childrenOf(job, 'children').every((one) => model.families.stateOf(one) === 'done')
    return areDone ? null : { outcome: 'failed', error: 'children have failed', failedStep: 'children' }
  }
}
