// A store whose level of room a test chooses.

import assert from 'node:assert/strict'
import type { AddJob } from '../../../../src/server/store/commands/job-changes.ts'
import type { TransactionChange } from '../../../../src/server/store/commands/transaction.ts'
import { hourMs, newest, set } from '../../../tools/store/driven-store.ts'

export const full = { code: 'store-full', at: 0 }
export const monthMs = 30 * 24 * hourMs
const levels = { roomy: 0.9, full: 1.03, short: 1.1, tight: 1.15, beyond: 1.3 }

/** A store with a large key, so that small jobs do not change how full it is. The session `s` works for `q`. */
export class SmallStore {
  readonly kit: DrivenStore

  constructor(slots: number, kit = newest('s')) {
    this.kit = kit
    kit.transact([set('ballast', { json: textWith(200_000) })])
    kit.work('s', slots)
  }

  get room() {
    return this.kit.store.queues.room
  }

  get lead(): string | undefined {
    return this.room.lead?.job.id
  }

  get running(): readonly string[] {
    return this.kit.ids('running').toSorted()
  }

  /** Changes the limit, so that the store is at this level. */
  becomes(level: keyof typeof levels): void {
    this.kit.run({ op: 'limit-bytes', maxBytes: Math.floor(this.kit.store.sizeBytes / levels[level]) })
    this.kit.pass(0)
  }

  add(ids: string, options?: Partial<AddJob>): void {
    for (const id of ids.split(' ')) this.kit.add(id, options)
  }

  job(id: string, queue = 'q') {
    return this.kit.store.queues.get(queue)?.jobs.get(id) ?? assert.fail(`The job ${id} does not exist`)
  }

  /** Returns whether the store has taken the change. */
  write(id: string, change: TransactionChange, queue = 'q'): boolean {
    return isAccepted(this.kit.transact([change], [{ op: 'job', queue, id, token: this.job(id, queue).runs.token }]))
  }

  save(id: string, name = 'step:a', queue = 'q'): boolean {
    return this.write(id, { op: 'update-job', queue, id, meta: [[name, textWith(100)]] }, queue)
  }

  sleep(id: string, ms = monthMs): void {
    assert.ok(isAccepted(this.kit.finish(id, 'snoozed', { retryInMs: ms, leavesGroup: true })))
  }

  /** Returns the ids of the children. */
  addChildren(id: string, ...children: readonly Partial<AddJob>[]): readonly string[] {
    const { token } = this.job(id).runs
    const parent = (position: number) => ({ queue: 'q', id, token, step: 'c', position })
    const result = this.kit.transact(
      children.map((child, at) => ({ op: 'add', queue: 'q', json: '1', parent: parent(at), ...child })),
    )
    assert.ok(Array.isArray(result), JSON.stringify(result))
    return result.map((added) => added.id)
  }

  /** The worker tells that the handler of the evicted attempt has returned. Returns the id of its job. */
  stopEvicted(): string {
    const { id, token } = this.kit.store.queues.get('q')?.jobs.stopping.evicted ?? assert.fail('No attempt is evicted')
    assert.deepEqual(this.kit.finish(id, 'done', { token }), { code: 'job-passed-on', at: 0 })
    return id
  }
}

export function textWith(bytes: number): string {
  return `"${'x'.repeat(bytes)}"`
}

export function isAccepted(result: object): boolean {
  if (!Array.isArray(result)) assert.deepEqual(result, full)
  return Array.isArray(result)
}

/** `lead` sleeps for a second, and the refused `a` and `b` hold both slots. */
export function withSleepingLead(options?: Partial<AddJob>): SmallStore {
  const store = new SmallStore(2)
  store.add('lead', options)
  store.sleep('lead', 1000)
  store.add('a', options)
  store.add('b')
  store.becomes('tight')
  assert.ok(isAccepted(store.kit.transact([{ op: 'send', queue: 'q', id: 'lead', name: 'm', json: '1' }])))
  assert.deepEqual([store.save('a'), store.save('b'), store.lead], [false, false, 'lead'])
  return store
}
