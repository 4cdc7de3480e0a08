// A transaction takes effect completely or not at all. The production store must give the same result as the model.

import { since } from '../../../src/common/cluster-version.ts'
import type { JobCondition, SendMessage } from '../../../src/server/store/commands/job-changes.ts'
import type { Condition, Transaction, TransactionChange } from '../../../src/server/store/commands/transaction.ts'
import type { TakeResult } from '../../../src/server/store/jobs/takes.ts'
import type { ChangeResult, TransactionResult } from '../../../src/server/store/transactions.ts'
import { ModelDraft } from './draft.ts'
import { add, exceededLimit, type Growth, growthOfAdd, nextNumber } from './jobs/adding.ts'
import { growthOfUpdate, refusalOfUpdate, update, withData } from './jobs/editing.ts'
import { extraBytes, isUnfinished, type Job } from './jobs/job.ts'
import { growthOfSend, send } from './jobs/messages.ts'
import type { Write } from './jobs/room.ts'
import { signalsOf } from './jobs/signals.ts'
import type { Model } from './model.ts'
import { jsonBytes } from './texts.ts'

interface Refusal {
  readonly code: string
  readonly at: number
  readonly modifiedIndex?: number
}

type Attempt = Pick<JobCondition, 'id' | 'token'> & { readonly queue?: string | undefined }

/** The rule that is broken when the store accepts what the model refuses with this code. */
const rules: Readonly<Record<string, string>> = {
  'job-finished': 'a result is accepted once',
  'job-passed-on': 'a job has one valid token',
  'job-has-steps': 'finished steps run again only on request',
  'store-full': 'the byte limit holds',
  'queue-full': 'the limits of a queue hold',
  'unique-in-use': 'two jobs with one unique key never run together',
}

/** Returns the expected result. `found` is that of the production store, which chooses the ids of jobs. */
export function transact(model: Model, given: Transaction, found: TransactionResult): object {
  const { conditions = [] } = given
  const changes = given.changes.map((one) => (one.op === 'update-job' ? withData(model.queue(one.queue), one) : one))
  const transaction = { conditions, changes }
  const refusal = failedCondition(model, conditions) ?? refusedChange(model, transaction)
  const results = 'code' in found ? [] : found
  const expected = refusal ?? changes.map((change, at) => carryOut(model, change, results[at]))
  for (const change of refusal === null ? changes : [])
    if (change.op === 'finish') model.queue(change.queue ?? '').deleteAfter(change)
  model.room.forgetEnded()
  if (refusal === null) model.findings.reached('transaction applied')
  else for (const change of changes) if (change.op === 'finish') model.queue(change.queue ?? '').freePlace(change)
  if (refusal?.code === 'store-full') {
    for (const { queue = '', id, token } of attemptsOf(transaction)) {
      const run = model.queue(queue).started.get(`${id} ${token}`)
      if (run !== undefined) run.refusedMs = model.now.clusterTimeMs
    }
  }
  if (JSON.stringify(found) !== JSON.stringify(expected)) {
    const message = `${JSON.stringify(transaction)} gives ${JSON.stringify(found)}, not ${JSON.stringify(expected)}`
    model.findings.violated(brokenRule(transaction, refusal, found) ?? 'transactions are sequential', message)
  }
  return expected
}

function brokenRule(transaction: Transaction, refusal: Refusal | null, found: TransactionResult): string | undefined {
  const { conditions = [], changes } = transaction
  const failed = refusal?.code === 'condition-failed' ? conditions[refusal.at] : undefined
  if (failed?.op === 'job' && failed.lacksMeta !== undefined) return 'the changes of a step happen once'
  if (refusal !== null) return rules[refusal.code]
  if ('code' in found) {
    const isRoomDenied = found.code.endsWith('-full') && attemptsOf(transaction).length > 0
    return isRoomDenied ? 'a full store drains' : undefined
  }
  if (changes.some(({ op }) => op === 'send')) return 'no message is lost or taken twice'
  if (changes.some((change) => change.op === 'add' && change.parent)) return 'no child is added twice'
  return changes.some((change) => change.op === 'add' && change.unique) ? 'no add is missed' : undefined
}

/** The running attempts without which the transaction has no effect. */
function attemptsOf({ conditions = [], changes }: Transaction): readonly Attempt[] {
  return [
    ...conditions.flatMap((condition) => (condition.op === 'job' && condition.token !== undefined ? condition : [])),
    ...changes.flatMap<Attempt>((change) =>
      change.op === 'finish' ? change : (change.op === 'add' && change.parent) || [],
    ),
  ]
}

function failedCondition(model: Model, conditions: readonly Condition[]): Refusal | null {
  for (const [at, condition] of conditions.entries()) {
    const failed = { code: 'condition-failed', at }
    if (condition.op === 'key') {
      const modifiedIndex = model.values.versionOf(condition.key)
      if (modifiedIndex === condition.modifiedIndex) continue
      model.findings.reached('condition failed')
      return { ...failed, modifiedIndex }
    }
    if (condition.op === 'job') {
      if (holds(model, condition)) continue
      return failed
    }
    const holder = model.locks.holderOf(condition.lock)
    if (holder?.state === 'held' && holder.token === condition.token) continue
    model.findings.reached('stale fencing token refused')
    return failed
  }
  return null
}

/** The store decides the version, and when a delayed job waits. So both are those from before the entry. */
function holds(model: Model, condition: JobCondition): boolean {
  const { queue, id, token, state, version, lacksMeta, hasMeta, awaits } = condition
  const job = model.queue(queue).jobs.get(id)
  if (condition.isMissing) return job === undefined
  if (!job?.seen || (state ?? job.seen.state) !== job.seen.state) return false
  if (awaits === (signalsOf(job.meta).length === 0)) return false
  if (hasMeta !== undefined && !(hasMeta in job.meta)) model.findings.reached('copy of a signal refused')
  else if (token !== undefined && token !== job.run?.token) model.findings.reached('step of an old attempt refused')
  else if (lacksMeta !== undefined && lacksMeta in job.meta) model.findings.reached('copy of a saved step refused')
  else if (version !== undefined && version !== model.versionOf(job.seen))
    model.findings.reached('old version of a job refused')
  else return true
  return false
}

function refusedChange(model: Model, transaction: Transaction): Refusal | null {
  const attempts = attemptsOf(transaction)
  const growths = new Map<string, Growth>()
  const draft = model.version >= since.resultLimits ? new ModelDraft(model) : null
  let bytes = 0
  for (const [at, change] of transaction.changes.entries()) {
    if (change.op === 'send' && followsItsAdd(transaction, change)) {
      bytes += draft?.growthOf(change).bytes ?? 256 + jsonBytes(change.json, model)
      continue
    }
    const code = obstacleOf(model, change, attempts)
    if (code !== null) return { code, at }
    if (change.op !== 'add') {
      bytes += draft?.growthOf(change).bytes ?? growthOf(model, change)
      continue
    }
    const queue = model.queue(change.queue)
    const isFreed = transaction.changes
      .slice(0, at)
      .some((one) => one.op === 'delete-job' && one.queue === change.queue && one.id === change.id)
    const own =
      draft?.growthOf(change) ?? growthOfAdd(queue, model.families, isFreed ? { ...change, id: undefined } : change)
    const before = growths.get(queue.name) ?? { jobs: 0, bytes: 0 }
    const growth = { jobs: before.jobs + own.jobs, bytes: before.bytes + own.bytes }
    growths.set(queue.name, growth)
    bytes += own.bytes
    const limit = exceededLimit(queue, growth)
    if (limit === null) continue
    model.findings.reached(attempts.length > 0 ? 'attempt added to a full queue' : `${limit} refused an add`)
    if (attempts.length === 0) return { code: 'queue-full', at }
  }
  const mayUseReserve = attempts.length > 0 || transaction.changes.every(({ op }) => op === 'send')
  const isAdmitted =
    mayUseReserve && model.version >= since.roomRules
      ? model.room.admits(writeOf(model, transaction, bytes))
      : model.hasRoom(bytes) || (mayUseReserve && model.hasReserve)
  if (isAdmitted) {
    if (!model.hasRoom(bytes)) model.findings.reached('finish used the reserve')
    return null
  }
  model.findings.reached(attempts.length > 0 && model.isFair ? 'finish refused beyond the reserve' : 'store full')
  return { code: 'store-full', at: 0 }
}

function followsItsAdd({ changes }: Transaction, message: SendMessage): boolean {
  const before = changes.slice(0, changes.indexOf(message))
  return before.some((one) => one.op === 'add' && one.queue === message.queue && one.id === message.id)
}

function writeOf(model: Model, transaction: Transaction, bytes: number): Write {
  const jobOf = ({ queue = '', id }: Attempt) => model.queue(queue).jobs.get(id) as Job
  let lastingBytes = bytes
  for (const change of transaction.changes) {
    if (change.op !== 'finish' || change.outcome !== 'done') continue
    const job = jobOf(change)
    if (!change.deletes && model.queue(job.queue).retains(job)) continue
    // A child stays with its result. Any other job goes, with all that it has saved.
    lastingBytes += job.isPinned ? 256 : -growthOf(model, change) - 256 - jsonBytes(job.json, model) - extraBytes(job)
  }
  const isProgress = transaction.changes.every(
    (one) => one.op === 'update-job' && one.json === undefined && one.meta?.map(([name]) => name).join() === 'progress',
  )
  const receivers = transaction.changes.flatMap(
    (one) => (one.op === 'send' && model.queue(one.queue).jobs.get(one.id)) || [],
  )
  return { writers: attemptsOf(transaction).map(jobOf), receivers, bytes, lastingBytes, isProgress }
}

function obstacleOf(model: Model, change: TransactionChange, attempts: readonly Attempt[]): string | null {
  if (change.op === 'finish') return model.queue(change.queue ?? '').refusalOf(change)
  if (change.op === 'update-job') {
    const isOwn = attempts.some(({ queue, id }) => queue === change.queue && id === change.id)
    return refusalOfUpdate(model.queue(change.queue), model.families, change, isOwn)
  }
  if (change.op === 'add' && change.parent !== undefined) {
    const { queue, id, token } = change.parent
    return model.queue(queue).jobs.get(id)?.run?.token === token ? null : 'job-passed-on'
  }
  if (change.op === 'send') return model.queue(change.queue).jobs.has(change.id) ? null : 'job-not-found'
  if (change.op === 'take' && !model.sessions.has(change.session)) return 'session-ended'
  if (change.op === 'extend' && model.values.get(change.key) === undefined) return 'key-not-found'
  return change.op === 'set' && change.session && !model.sessions.has(change.session) ? 'session-ended' : null
}

function growthOf(model: Model, change: TransactionChange): number {
  if (change.op === 'set') return model.values.growthOf(change.key, change.json)
  if (change.op === 'delete') return model.values.growthOf(change.key)
  if (change.op === 'finish') return model.queue(change.queue ?? '').growthOf(change)
  if (change.op === 'send') return growthOfSend(model.queue(change.queue), change)
  return change.op === 'update-job' ? growthOfUpdate(model.queue(change.queue), change) : 0
}

function carryOut(model: Model, change: TransactionChange, found: ChangeResult | undefined): object {
  switch (change.op) {
    case 'set':
      return model.values.set(change.key, change.json, change.ttlMs, change.session)
    case 'delete':
      return { existed: model.values.delete(change.key) }
    case 'extend':
      return model.values.extend(change.key, change.ttlMs)
    case 'add':
      return add(model.queue(change.queue), model.families, change, found && 'id' in found ? found.id : '')
    case 'draw-number':
      return { id: nextNumber(model.queue(change.queue), model.families) }
    case 'take':
      return model.queue(change.queue).takes.add(change, { ids: [], ...found } as TakeResult)
    case 'finish':
      model.queue(change.queue ?? '').finish(change)
      return { id: change.id }
    case 'update-job':
      update(model.queue(change.queue), model.families, change)
      return { id: change.id }
    case 'send':
      return send(model.queue(change.queue), change)
    case 'publish':
      model.findings.reached('event published')
      return { event: change.event }
    case 'cancel-job': {
      const queue = model.queue(change.queue)
      const job = queue.jobs.get(change.id)
      const existed = job !== undefined && isUnfinished(job)
      if (existed) queue.cancel(job)
      return { id: change.id, existed }
    }
    case 'delete-job': {
      const queue = model.queue(change.queue)
      const job = queue.jobs.get(change.id)
      if (job !== undefined) queue.erase(job)
      return { id: change.id, existed: job !== undefined || queue.keptIds.delete(change.id) }
    }
    default:
      return change satisfies never
  }
}
