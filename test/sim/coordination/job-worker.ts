// The worker of a session. It finishes every job that it gets, also after the job was cancelled or the session has
// ended, so the store must refuse its old tokens.

import type { SessionEvent } from '../../../src/node/contract.ts'
import type { FinishJob, TransactionChange } from '../../../src/store/coordination-command.ts'
import type { Session } from './session.ts'
import { isRefused, queueNames } from './stage.ts'

export class JobWorker {
  readonly #session: Session
  /** A new stream repeats the running jobs. */
  readonly #seen = new Set<string>()

  constructor(session: Session) {
    this.#session = session
  }

  start(): void {
    for (const queue of queueNames) void this.#offerSlots(queue)
  }

  async run({ queue, id, token, dataJson }: Extract<SessionEvent, { readonly type: 'job' }>): Promise<void> {
    const session = this.#session
    const { stage } = session
    const { random } = session.process
    const name = `${id} of ${queue} with the token ${token}`
    const started = stage.model.queue(queue).started.get(`${id} ${token}`)
    if (started?.session !== session.id || started.json !== dataJson)
      stage.world.violated('a job has one valid token', `${session.id} gets ${name}, unlike the log says`)
    if (this.#seen.has(name)) return
    this.#seen.add(name)
    await session.sleep(stage.isHealed ? 10 : random.pick([10, 10, 500, 3000, 12_000]))
    const finish: FinishJob = { op: 'finish', queue, id, token, ...this.#outcome() }
    const json = `"${stage.unique('r')}"`
    const followUp: TransactionChange[] = [
      { op: 'set', key: 'last-result', json },
      { op: 'add', queue: random.pick(queueNames), json },
    ]
    const answer = await this.#send(!stage.isHealed && random.chance(0.2) ? [...followUp, finish] : [finish])
    if (isRefused(answer, 'store-full') || random.chance(0.15)) await this.#send([finish])
  }

  #outcome(): Pick<FinishJob, 'outcome' | 'json' | 'error' | 'retryInMs'> {
    const { stage, process } = this.#session
    if (stage.isHealed || process.random.chance(0.65)) return { outcome: 'done', json: `"${stage.unique('r')}"` }
    const failed = { outcome: 'failed', error: 'no answer' } as const
    return process.random.pick([
      { outcome: 'released' },
      failed,
      { ...failed, retryInMs: 700 },
      { ...failed, retryInMs: null },
    ])
  }

  #send(changes: readonly TransactionChange[]) {
    return this.#session.insist({ op: 'transactions', list: [{ changes }] }, () => true)
  }

  async #offerSlots(queue: string): Promise<void> {
    const session = this.#session
    const { stage, process } = session
    while (!session.isOver) {
      const slots = process.random.pick(stage.isHealed ? [2] : [0, 1, 1, 3])
      await session.insist({ op: 'work', queue, session: session.id, slots })
      await session.sleep(process.random.between(5000, 20_000))
    }
  }
}
