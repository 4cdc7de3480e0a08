// Applications and operators that use workflows, messages, `expires`, `onFailure` and `onUnread`.

import type { AddJob, UpdateJob } from '../../../src/server/store/commands/job-changes.ts'
import type { TableCommand } from '../../../src/server/store/commands/table-command.ts'
import type { TransactionChange } from '../../../src/server/store/commands/transaction.ts'
import { isOpen, type Job } from '../model/jobs/job.ts'
import { unreadQueue, unreadQueues } from '../model/jobs/unread.ts'
import type { Model } from '../model/model.ts'
import type { Random } from '../world/random.ts'
import { NumberedClient } from './numbered-client.ts'
import { groupNames, queueNames, type Stage, storeCommand } from './stage.ts'
import { workflowParts } from './workflow.ts'

/** More workflows would only make the end of a history longer. */
const maxOpenWorkflows = 4
/** No handler waits for `other`. Most waits must begin before their message comes. */
const messageNames = ['paid', 'größe', 'größe', 'other', 'other', 'other']

export class WorkflowProducer {
  readonly #stage: Stage
  readonly #random: Random
  /** Whether it also adds workflows that are held, or fail beside open children. They crowd out the others. */
  readonly #hasOrders: boolean

  constructor(stage: Stage, hasOrders: boolean) {
    this.#hasOrders = hasOrders
    this.#stage = stage
    this.#random = stage.world.random('workflow producer')
  }

  async run(): Promise<void> {
    const stage = this.#stage
    const client = new NumberedClient(stage, this.#random)
    while (!stage.isHealed) {
      void client.send([storeCommand(this.#command())])
      const ofUnread = this.#commandForUnread()
      if (ofUnread !== undefined) void client.send([storeCommand(ofUnread)])
      await stage.sleep(this.#random.exponential(350))
    }
  }

  /** Sets `onUnread` on all queues but the first, also after a deletion, and clears unread messages away. */
  #commandForUnread(): TableCommand | undefined {
    const { model } = this.#stage
    if (!this.#random.chance(0.3)) return undefined
    const queue = queueNames.slice(1).find((name) => model.queue(name).settings.onUnread === null)
    if (queue !== undefined)
      return { op: 'configure', queue, settings: { onUnread: { queue: unreadQueue, name: 'größe' } } }
    return deletionOfUnreadJobs(model)
  }

  #command(): TableCommand {
    const random = this.#random
    const queue = random.pick(queueNames)
    if (random.chance(0.04))
      return {
        op: 'configure',
        queue,
        settings: {
          expiresMs: random.pick([null, null, 6000]),
          onFailure: this.#target(),
          wholeJobs: random.chance(0.3),
        },
      }
    return { op: 'transactions', list: [{ changes: this.#changes(queue) }] }
  }

  #changes(queue: string): readonly TransactionChange[] {
    const random = this.#random
    const { model } = this.#stage
    const jobs = random.shuffled(queueNames.flatMap((name) => [...model.queue(name).jobs.values()]))
    const workflows = jobs.filter(({ json }) => json.startsWith('"workflow'))
    const suspended = workflows.find((job) => isOpen(job) && job.waits.length > 0)
    const failed = workflows.find(({ state }) => state === 'failed')
    const readChild = jobs.find((job) => isReadByParent(model, job))
    const receiver = workflows.find(waitsForMessage)
    const any = workflows.find(isOpen) ?? jobs[0]
    const held = workflows.find(({ hold }) => hold !== undefined)
    const shelved = jobs.find(({ shelvedAs }) => shelvedAs !== undefined)
    const dice = random.below(100)
    if (held !== undefined && random.chance(0.4)) return [this.#giveUp(held)]
    if (this.#hasOrders && shelved !== undefined && random.chance(0.4)) return [this.#changeOfShelved(shelved)]
    if (receiver !== undefined && random.chance(0.3)) return [this.#message(receiver, 'paid')]
    if (dice < 20 && readChild !== undefined) return [this.#changeOfChild(readChild)]
    if (dice < 30 && failed !== undefined)
      return [this.#update(failed, { retry: true, ...random.pick([{}, {}, this.#newData()]) })]
    if (dice < 50 && suspended !== undefined) return [dice < 38 ? this.#edit(suspended) : this.#message(suspended)]
    if (any !== undefined && (dice < 55 || workflows.filter(isOpen).length >= maxOpenWorkflows))
      return [random.chance(0.2) ? this.#edit(any) : this.#message(random.pick([any, any, random.pick(jobs)]))]
    if (this.#hasOrders && random.chance(0.6)) return this.#paidOrder(queue)
    const added = this.#add(queue)
    return added.id === undefined || random.chance(0.5) ? [added] : [added, this.#message({ queue, id: added.id })]
  }

  /** It soon gets its message, or fails beside open children. Few other workflows get there in a short history. */
  #paidOrder(queue: string): readonly TransactionChange[] {
    const id = this.#stage.unique('order-')
    const json = `"workflow ${this.#random.pick(['detach', 'detach', 'paid held', 'detach paid held'])} ${id}"`
    const settings = { attempts: 1, onFailure: { queue: this.#random.pick(queueNames) } }
    return [{ op: 'add', queue, id, json, priority: 3, settings }, this.#message({ queue, id }, 'paid')]
  }

  #add(queue: string): AddJob {
    const random = this.#random
    const debounced: Partial<AddJob> = {
      unique: 'w',
      replace: true,
      delayMs: random.pick([0, 2000]),
      meta: [['traceparent', 'null']],
    }
    return {
      op: 'add',
      queue,
      json: workflowJson(this.#stage, random),
      group: random.pick([undefined, undefined, ...groupNames]),
      priority: random.pick([0, 1]),
      ...random.pick<Partial<AddJob>>([
        {},
        debounced,
        { id: this.#stage.unique('order-') },
        { atMs: Math.max(this.#stage.model.now.timestampMs - 1000, 1) },
      ]),
      settings: random.pick([
        undefined,
        { expiresMs: random.pick([500, 3000]) },
        { attempts: 2, maxRunMs: 2000, onFailure: this.#target() },
      ]),
    }
  }

  #target() {
    return this.#random.pick([null, ...queueNames.flatMap((queue) => [{ queue }, { queue, name: 'größe' }])])
  }

  #message({ queue, id }: Pick<Job, 'queue' | 'id'>, name = this.#random.pick(messageNames)): TransactionChange {
    return { op: 'send', queue, id, name, json: `"${this.#stage.unique('€')}"` }
  }

  #edit(job: Job): TransactionChange {
    return this.#update(job, this.#random.pick([{ delayMs: 0 }, { delayMs: 1500 }, this.#newData(), this.#newData()]))
  }

  #newData(): Partial<UpdateJob> {
    const choices: Partial<UpdateJob>[] = [
      {},
      { keepsSteps: true },
      { keepsSteps: true },
      { clearsSteps: true },
      { clearsSteps: true },
    ]
    return { json: workflowJson(this.#stage, this.#random), ...this.#random.pick(choices) }
  }

  #changeOfChild(child: Job): TransactionChange {
    const { queue, id } = child
    if (this.#random.chance(0.5)) return { op: 'delete-job', queue, id }
    return this.#update(child, { retry: true, clearsSteps: true, json: `"erratic ${this.#stage.unique('r')}"` })
  }

  #giveUp(job: Job): TransactionChange {
    const op = this.#random.pick(['cancel-job', 'delete-job', null] as const)
    return op === null ? this.#update(job, this.#newData()) : { op, queue: job.queue, id: job.id }
  }

  #changeOfShelved(child: Job): TransactionChange {
    const parent = this.#stage.model.families.parentOf(child) ?? child
    const dice = this.#random.below(10)
    if (dice < 6) return this.#update(parent, { retry: true })
    return dice < 7 ? this.#message(child) : this.#giveUp(dice < 9 ? child : parent)
  }

  #update({ queue, id }: Job, fields: Partial<UpdateJob>): TransactionChange {
    return { op: 'update-job', queue, id, ...fields }
  }
}

export function deletionOfUnreadJobs({ queues }: Model): TableCommand | undefined {
  const jobs = unreadQueues.flatMap((name) => [...(queues.get(name)?.jobs.values() ?? [])])
  if (jobs.length === 0) return undefined
  return { op: 'transactions', list: jobs.map(({ queue, id }) => ({ changes: [{ op: 'delete-job', queue, id }] })) }
}

export function waitsForMessage(job: Job): boolean {
  return isOpen(job) && job.waits.some(({ kind }) => kind === 'message')
}

export function isReadByParent({ families }: Model, child: Job): boolean {
  return `kids!${child.step}` in (families.parentOf(child)?.meta ?? {})
}

export function workflowJson(stage: Stage, random: Random, padding = ''): string {
  const parts = workflowParts.filter((part) => random.chance(part === 'race' ? 0.4 : 0.6))
  return `"${['workflow', ...parts, stage.unique('w') + padding].join(' ')}"`
}
