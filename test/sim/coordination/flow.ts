// One attempt of a handler with steps, a sleep, a snooze and children. As with the real client, the handler runs from
// the top in every attempt, and only the meta of its job tells it what is done already.

import type { SessionEvent } from '../../../src/server/node/contract.ts'
import type { AddJob, FinishJob } from '../../../src/server/store/commands/job-changes.ts'
import type { Transaction } from '../../../src/server/store/commands/transaction.ts'
import { isUnfinished, type Run } from '../model/jobs/job.ts'
import type { Session } from './session.ts'
import { type Answer, groupNames, isApplied, isRefused, queueNames } from './stage.ts'

export type Outcome = Omit<FinishJob, 'op' | 'queue' | 'id' | 'token'>
type Attempt = Extract<SessionEvent, { readonly type: 'job' }>

/** What a handler does, in this order. The data of its job names them. */
export const flowParts = ['first', 'children', 'sleep', 'snooze', 'last'] as const

/** The store has refused the token. This finish only tells it that the handler has stopped. */
export const passedOn: Outcome = { outcome: 'released' }
const childCount = 3

export class Flow {
  readonly #session: Session
  readonly #attempt: Attempt
  readonly #run: Run
  readonly #send: (transaction: Transaction) => Promise<Answer>

  /** `send` keeps a transaction until the store has room for it. */
  constructor(session: Session, attempt: Attempt, run: Run, send: (transaction: Transaction) => Promise<Answer>) {
    this.#session = session
    this.#attempt = attempt
    this.#run = run
    this.#send = send
  }

  /** Resolves with null when the handler has come through all its parts. */
  async run(): Promise<Outcome | null> {
    for (const part of flowParts.filter((each) => this.#attempt.dataJson.includes(each))) {
      const end =
        part === 'children'
          ? await this.#children(part)
          : part === 'sleep' || part === 'snooze'
            ? this.#pause(part)
            : await this.#step(part)
      if (end !== null) return end
    }
    return null
  }

  #isSaved(step: string): boolean {
    const name = `step:${step}`
    const { world } = this.#session.stage
    const isSaved = this.#attempt.details.meta?.entries.has(name) ?? false
    if (isSaved) world.reached('saved step skipped')
    else if (name in this.#run.meta)
      world.violated('a saved step never runs again', `${step} of ${JSON.stringify(this.#run)}`)
    return isSaved
  }

  async #step(step: string): Promise<Outcome | null> {
    if (this.#isSaved(step)) return null
    const { queue, id, token } = this.#attempt
    const { stage, process } = this.#session
    await this.#session.sleep(stage.isHealed ? 10 : process.random.pick([10, 10, 10, 300, 2500]))
    const name = `step:${step}`
    const result = stage.unique('é')
    const answer = await this.#send({
      conditions: [
        { op: 'job', queue, id, token },
        { op: 'job', queue, id, lacksMeta: name },
      ],
      changes: [
        {
          op: 'update-job',
          queue,
          id,
          meta: [
            [name, `{"result":"${result}"}`],
            ['progress', `"${step}"`],
          ],
        },
        stage.isHealed || process.random.chance(0.7)
          ? { op: 'set', key: 'last-step', json: `"${result}"` }
          : { op: 'add', queue, json: `"sound ${result}"` },
      ],
    })
    // If only the second condition fails, an earlier copy has saved the step.
    return isApplied(answer) && JSON.stringify(answer.result).includes('"at":0') ? passedOn : null
  }

  #pause(step: 'sleep' | 'snooze'): Outcome | null {
    if (this.#isSaved(step)) return null
    const retryInMs = this.#session.process.random.pick([0, 500, 3000])
    const meta = [
      [`step:${step}`, '{}'],
      ['progress', null],
    ] as const
    return { outcome: 'snoozed', retryInMs, leavesGroup: step === 'sleep', meta }
  }

  async #children(step: string): Promise<Outcome | null> {
    const { queue, id, token } = this.#attempt
    const parents = Array.from({ length: childCount }, (_, position) => ({ queue, id, token, step, position }))
    const children = parents.map((parent) => this.#session.stage.model.families.childAt(parent))
    if (children.every((child) => child !== undefined && !isUnfinished(child))) {
      if (children.every((child) => child?.state === 'done')) return null
      return { outcome: 'failed', error: 'children have failed', failedStep: step }
    }
    // Many children take several entries, and the handler may die between them.
    for (const part of [parents.slice(0, 2), parents.slice(2)]) {
      const answer = await this.#send({ changes: part.map((parent) => ({ ...this.#child(), parent })) })
      if (isRefused(answer, 'job-passed-on')) return passedOn
    }
    return { outcome: 'blocked' }
  }

  #child(): AddJob {
    const { stage, process } = this.#session
    const { random } = process
    const mayBeParent = this.#attempt.details.parent === undefined && !stage.isHealed
    const kind = mayBeParent && random.chance(0.1) ? 'flow children' : random.pick(['sound', 'sound', 'erratic'])
    return {
      op: 'add',
      queue: random.pick(queueNames),
      json: `"${kind} ${stage.unique('c')}"`,
      group: random.pick([undefined, this.#attempt.group ?? undefined, random.pick(groupNames)]),
      settings: random.pick([undefined, { attempts: 1 }, { attempts: 1, keepMs: 0 }]),
    }
  }
}
