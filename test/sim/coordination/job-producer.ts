// Applications and operators that use unique keys, fair groups, jobs with steps and children, changes of single jobs,
// and the limits of queues. Some histories have none of this.

import type { AddJob } from '../../../src/server/store/commands/job-changes.ts'
import type { TableCommand } from '../../../src/server/store/commands/table-command.ts'
import type { Transaction, TransactionChange } from '../../../src/server/store/commands/transaction.ts'
import { isOpen, type Job } from '../model/jobs/job.ts'
import type { Random } from '../world/random.ts'
import { flowParts } from './flow.ts'
import { NumberedClient } from './numbered-client.ts'
import { groupNames, queueNames, type Stage, storeCommand } from './stage.ts'

/** More jobs would only make the end of a history longer. */
const maxOpenJobs = 10

export class JobProducer {
  readonly #stage: Stage
  readonly #random: Random
  /** Each history stresses one subject, because its rare situations need many jobs of one kind. */
  readonly #subject: 'none' | 'unique' | 'groups' | 'flows'

  constructor(stage: Stage) {
    this.#stage = stage
    this.#random = stage.world.random('job producer')
    this.#subject = this.#random.pick(['none', 'unique', 'groups', 'flows', 'flows'])
  }

  async run(): Promise<void> {
    if (this.#subject === 'none') return
    const stage = this.#stage
    const client = new NumberedClient(stage, this.#random)
    while (!stage.isHealed) {
      void client.send([storeCommand(this.#command())])
      await stage.sleep(this.#random.exponential(600))
    }
  }

  #command(): TableCommand {
    const random = this.#random
    const queue = random.pick(queueNames)
    const { jobs, open, settings } = this.#stage.model.queue(queue)
    const dice = random.below(100)
    if (dice < 1) return { op: 'delete-queue', queue }
    if (dice < 8 || (this.#subject === 'groups' && !settings.fair && dice < 50)) return this.#configure(queue)
    const isAdd = jobs.size === 0 || (dice < 75 && open.length < maxOpenJobs)
    if (!isAdd) return { op: 'transactions', list: [this.#edit(random.shuffled([...jobs.values()]))] }
    const changes = Array.from({ length: this.#subject === 'groups' ? 3 : random.pick([1, 1, 2]) }, (_, at) =>
      this.#job(queue, at),
    )
    return { op: 'transactions', list: [{ changes }] }
  }

  #stresses(subject: 'unique' | 'groups' | 'flows'): boolean {
    return this.#random.chance(this.#subject === subject ? 0.8 : 0.15)
  }

  #configure(queue: string): TableCommand {
    const random = this.#random
    const settings = {
      fair: this.#stresses('groups'),
      groupConcurrency: random.pick([1, 2, 2]),
      groupRate: random.pick([null, null, { jobs: 2, perMs: 3000 }]),
      keepData: random.pick([0, 2, 1000]),
      maxWaiting: random.pick([null, null, null, 4]),
      maxBytes: random.pick([null, null, null, 3000]),
    }
    return { op: 'configure', queue, settings }
  }

  /** `at` keeps the chosen ids of one transaction apart. */
  #job(queue: string, at: number): AddJob {
    const random = this.#random
    const parts = flowParts.filter((part) => random.chance(part === 'children' ? 0.7 : 0.4))
    const kind = this.#stresses('flows') ? ['flow', ...parts].join(' ') : random.pick(['sound', 'erratic'])
    const debounce = { replace: true, delayMs: 2000, maxDelayMs: random.pick([undefined, 2500]) }
    return {
      op: 'add',
      queue,
      json: `"${kind} ${this.#stage.unique('j')}"`,
      group: random.pick([undefined, ...groupNames]),
      ...(this.#stresses('unique') && { unique: random.pick(['k', 'k', 'ключ']), ...random.pick([{}, debounce]) }),
      ...random.pick([{}, {}, { id: `own${at}` }]),
      ...random.pick<Partial<AddJob>>([{}, {}, { name: 'größe' }, { meta: [['traceparent', 'null']] }]),
      settings: random.pick([
        undefined,
        undefined,
        { attempts: 1, keepMs: random.pick([0, 4000]) },
        { attempts: 2, minBackoffMs: 300, maxBackoffMs: 1000, maxRunMs: 2000 },
      ]),
    }
  }

  /** Like a change by a filter, which names the version that it has seen. */
  #edit(jobs: readonly Job[]): Transaction {
    const random = this.#random
    const failed = jobs.filter(({ state }) => state === 'failed')
    const toRetry = random.chance(0.6)
      ? (failed.find(({ failedStep, unique }) => failedStep ?? unique) ?? failed[0])
      : undefined
    const isBusy = (job: Job) => isOpen(job) && job.hasStarted
    const job = toRetry ?? jobs.find(random.pick([isBusy, isOpen, () => true])) ?? (jobs[0] as Job)
    const { queue, id, seen } = job
    const update = { op: 'update-job', queue, id } as const
    const json = `"${job.json.startsWith('"flow') ? 'flow first children' : 'erratic'} ${this.#stage.unique('e')}"`
    const change = random.pick<TransactionChange>(
      toRetry === undefined
        ? [
            { op: 'cancel-job', queue, id },
            { op: 'delete-job', queue, id },
            { ...update, json, clearsSteps: true },
            { ...update, priority: random.pick([-1, 0, 1]) },
            { ...update, delayMs: 0 },
            { ...update, delayMs: 1500 },
            { ...update, meta: [['note', random.pick(['null', '"é"', null])]] },
            { ...update, meta: [['traceparent', null]] },
          ]
        : [...Array(4).fill({ ...update, retry: true }), { ...update, retry: true, json, clearsSteps: true }],
    )
    const version = seen === null ? undefined : this.#stage.model.versionOf(seen)
    const condition = {
      op: 'job',
      queue,
      id,
      ...random.pick([{ version }, { version }, { state: seen?.state }]),
    } as const
    return { conditions: random.chance(0.7) ? [condition] : [], changes: [change] }
  }
}
