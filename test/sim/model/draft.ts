// From `since.resultLimits` on, each change of a transaction is measured against what the earlier ones leave. The model
// tries the changes on copies of its queues. No history comes near the limits of a meta, or the limit of queues.

import type { TransactionChange } from '../../../src/server/store/commands/transaction.ts'
import { draftAdd, type Growth, growthOfAdd, nextNumber } from './jobs/adding.ts'
import { growthOfUpdate, metaAfter } from './jobs/editing.ts'
import { isUnfinished, type Job, patched } from './jobs/job.ts'
import { growthOfSend, metaWith } from './jobs/messages.ts'
import type { ModelQueue } from './jobs/queue.ts'
import { restarts } from './jobs/records.ts'
import type { Model } from './model.ts'

export class ModelDraft {
  readonly #model: Model
  readonly #queues = new Map<string, ModelQueue>()
  readonly #keyBytes = new Map<string, number>()

  constructor(model: Model) {
    this.#model = model
  }

  /** Call it for each change in turn, unless the state before the transaction forbids the change. */
  growthOf(change: TransactionChange): Growth {
    if (change.op !== 'add') return { jobs: 0, bytes: this.#bytesOf(change) }
    const queue = this.#queue(change.queue)
    const growth = growthOfAdd(queue, this.#model.families, change)
    draftAdd(queue, this.#model.families, change)
    return growth
  }

  #bytesOf(change: Exclude<TransactionChange, { readonly op: 'add' }>): number {
    const { values, families, version, now } = this.#model
    if (change.op === 'set' || change.op === 'delete') {
      const before = this.#keyBytes.get(change.key) ?? 0
      const bytes = values.growthOf(change.key, change.op === 'set' ? change.json : undefined)
      this.#keyBytes.set(change.key, bytes)
      return bytes - before
    }
    if (change.op === 'draw-number') nextNumber(this.#queue(change.queue), families)
    if (!('id' in change)) return 0
    const queue = this.#queue(change.queue ?? '')
    const job = queue.jobs.get(change.id)
    if (change.op === 'delete-job') {
      queue.jobs.delete(change.id)
      queue.keptIds.delete(change.id)
    }
    if (job === undefined) return 0
    const put = (fields: Partial<Job>) => queue.jobs.set(job.id, { ...job, ...fields })
    let bytes = 0
    if (change.op === 'cancel-job' && isUnfinished(job))
      put({ state: 'cancelled', shelvedAs: undefined, sinceMs: now.clusterTimeMs })
    else if (change.op === 'finish' && job.state === 'running') {
      bytes = queue.growthOf(change)
      const state = change.outcome === 'done' ? 'done' : 'queued'
      put({ state, sinceMs: now.clusterTimeMs, meta: patched(job.meta, change.meta) })
    } else if (change.op === 'update-job') {
      bytes = growthOfUpdate(queue, change)
      const waits = restarts(change) ? [] : job.waits
      const state = change.retry ? 'queued' : job.state
      put({ state, waits, json: change.json ?? job.json, meta: metaAfter(job, change, version) })
    } else if (change.op === 'send') {
      bytes = growthOfSend(queue, change)
      if (bytes > 0) put({ meta: metaWith(queue, job, change) })
    }
    return bytes
  }

  #queue(name: string): ModelQueue {
    const queue = this.#model.queue(name)
    const freed = new Set<string>()
    const copy: ModelQueue =
      this.#queues.get(name) ??
      Object.assign(Object.create(queue), {
        jobs: new Map(queue.jobs),
        keptIds: {
          has: (id: string) => queue.keptIds.has(id) && !freed.has(id),
          delete: (id: string) => freed.add(id),
        },
      })
    this.#queues.set(name, copy)
    return copy
  }
}
