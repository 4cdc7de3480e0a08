// An application whose jobs wait for signals. It also lets jobs of others wait, runs done jobs again, and publishes
// events. Half of the histories have none of this.

import type { Transaction, TransactionChange } from '../../../src/server/store/commands/transaction.ts'
import { isOpen, type Job } from '../model/jobs/job.ts'
import { signalsOf } from '../model/jobs/signals.ts'
import type { Random } from '../world/random.ts'
import { NumberedClient } from './numbered-client.ts'
import { groupNames, queueNames, type Stage, storeCommand } from './stage.ts'

const signals = ['awaits:paid', 'awaits:größe']
/** More jobs would only make the end of a history longer. */
const maxOpenJobs = 10

export class Signaller {
  readonly #stage: Stage
  readonly #random: Random

  constructor(stage: Stage) {
    this.#stage = stage
    this.#random = stage.world.random('signaller')
  }

  async run(): Promise<void> {
    if (this.#random.chance(0.5)) return
    const stage = this.#stage
    const client = new NumberedClient(stage, this.#random)
    while (!stage.isHealed) {
      void client.send([storeCommand({ op: 'transactions', list: [this.#transaction()] })])
      await stage.sleep(this.#random.exponential(500))
    }
  }

  #transaction(): Transaction {
    const random = this.#random
    const queue = this.#stage.model.queue(random.pick(queueNames))
    const jobs = random.shuffled([...queue.jobs.values()])
    const awaiting = jobs.find((job) => isOpen(job) && signalsOf(job.meta).length > 0)
    const other = jobs.find(random.pick<(job: Job) => boolean>([isOpen, isOpen, ({ run }) => run !== null, () => true]))
    const done = jobs.find(({ state }) => state === 'done')
    const dice = random.below(100)
    if (dice < 50 && awaiting !== undefined) return this.#send(awaiting)
    if (dice < 70 && other !== undefined)
      return { changes: [this.#update(other, { meta: this.#newSignals(), keepsState: random.chance(0.3) })] }
    if (dice < 80 && done !== undefined) return { changes: [this.#retry(done)] }
    if (dice < 95 && queue.open.length < maxOpenJobs) return { changes: [this.#add(queue.name)] }
    return { changes: [{ op: 'publish', queue: queue.name, event: 'news', json: '"é"' }] }
  }

  #add(queue: string): TransactionChange {
    const random = this.#random
    return {
      op: 'add',
      queue,
      json: `"${random.pick(['sound', 'erratic', 'flow children'])} ${this.#stage.unique('s')}"`,
      group: random.pick([undefined, ...groupNames]),
      delayMs: random.pick([undefined, undefined, 1000]),
      unique: random.pick([undefined, undefined, 'k']),
      meta: this.#newSignals(),
      ...random.pick([{}, {}, { toFront: true }, { toBack: true }]),
    }
  }

  /** The signal may have come already. */
  #send(job: Job): Transaction {
    const random = this.#random
    const { queue, id } = job
    const name = random.pick([...signalsOf(job.meta), ...signals])
    const fields = random.pick([{ unblock: true }, { unblock: true, delayMs: 0 }, {}, {}, {}, {}])
    return {
      conditions: [
        {
          op: 'job',
          queue,
          id,
          ...random.pick([{ hasMeta: name }, { awaits: true }, { hasMeta: name }, { isMissing: true }]),
        },
      ],
      changes: [this.#update(job, { meta: [[name, null]], ...fields })],
    }
  }

  #retry(job: Job): TransactionChange {
    const json = `"sound ${this.#stage.unique('r')}"`
    return this.#update(job, {
      retry: true,
      ...this.#random.pick([{}, {}, { json, clearsSteps: true }, { meta: this.#newSignals() }]),
    })
  }

  #newSignals() {
    return this.#random
      .shuffled(signals)
      .slice(this.#random.below(2))
      .map((name) => [name, 'true'] as const)
  }

  #update({ queue, id }: Job, fields: Partial<Extract<TransactionChange, { op: 'update-job' }>>): TransactionChange {
    return { op: 'update-job', queue, id, ...fields }
  }
}

/** Sends all signals that the job still waits for. Null when it has none. */
export function lastSignalsOf({ queue, id, meta }: Job): Transaction | null {
  const patch = signalsOf(meta).map((name) => [name, null] as const)
  return patch.length === 0 ? null : { changes: [{ op: 'update-job', queue, id, meta: patch }] }
}
