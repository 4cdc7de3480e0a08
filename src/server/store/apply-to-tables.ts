// Applies the commands of commands/table-command.ts to the tables.

import { since } from '../../common/cluster-version.ts'
import type { Ordered } from '../../common/ordered.ts'
import { withCopy, withReport } from './backups.ts'
import { copyTarget } from './commands/add-fields.ts'
import { limits } from './commands/limits.ts'
import type { RefusalCode } from './commands/refusals.ts'
import type { TableCommand } from './commands/table-command.ts'
import type { Budget } from './entry-context.ts'
import { addJob } from './jobs/adding.ts'
import { advanceFamilies } from './jobs/cascades.ts'
import { hasEnded, isAwaitedResult, isPausing, type Job } from './jobs/job.ts'
import type { JobPlace, JobTable } from './jobs/job-table.ts'
import type { Queue } from './jobs/queue.ts'
import { unreadLoopOf } from './jobs/unread.ts'
import { pauseAll, resumeAll } from './restore-pause.ts'
import { queuesOf } from './schedules.ts'
import type { Tables } from './tables.ts'
import { type TransactionResult, transact } from './transactions.ts'

export type TableResult =
  | { readonly ok: true }
  /** Whether the command found the session, claim, holder, job or schedule that it names. */
  | { readonly ok: true; readonly existed: boolean }
  /** The number of jobs that were removed or retried, and of those that did not fit into the entry's work budget. */
  | { readonly ok: true; readonly count: number; readonly unvisited?: number }
  | { readonly ok: true; readonly transactions: readonly TransactionResult[] }
  | { readonly ok: false; readonly code: RefusalCode }

type Command<Op> = Extract<TableCommand, { readonly op: Op }>

const done = { ok: true } as const

/** Applies one command to the store's tables, and then continues pending work within the entry's work budget. */
export function applyToTables(tables: Tables, command: TableCommand): TableResult {
  const budget = tables.queues.begin()
  const result = execute(tables, command, budget)
  // Large transactions must leave some of the budget, or their takes would never get a job.
  if (command.op === 'transactions') budget.left = Math.max(budget.left, limits.itemsPerEntry / 2)
  advanceFamilies(tables.queues, budget)
  tables.queues.advance(budget)
  // Expire keys last, with what is left of this entry's work budget, because readers already treat them as absent.
  if (command.op === 'sweep') tables.expireKeys(budget)
  return typeof result === 'string' ? { ok: false, code: result } : result
}

/** Makes the changes of one command in the tables. Returns the result, or the code of the reason for a refusal. */
function execute(tables: Tables, command: TableCommand, budget: Budget): TableResult | RefusalCode {
  const { sessions, locks, queues, schedules, now } = tables
  switch (command.op) {
    case 'transactions':
      return { ok: true, transactions: command.list.map((transaction) => transact(tables, transaction, budget)) }
    case 'sweep':
      tables.freeEnded(budget)
      tables.dropResults(budget)
      tables.audit.endAbandoned(now)
      for (const queue of queues.all()) if (queue.isDue(now)) queues.change(queue.name)
      return done
    case 'limit-bytes':
      tables.maxBytes = command.maxBytes
      return done
    case 'disk-full':
      tables.isDiskFull = command.isFull
      return done

    case 'open-session': {
      const { session: id, member, run, beginning, label } = command
      if (sessions.get(id) !== undefined) return sessions.isOpen(id) ? done : 'session-ended'
      if (sessions.size >= limits.sessions) return 'too-many-sessions'
      sessions.add({ id, number: now.index, member, run, beginning, label, state: 'open' })
      return done
    }
    case 'resume-session':
      sessions.resume(command.session, command.run)
      return done
    case 'end-session': {
      const isDead = command.isDead === true && tables.version >= since.jobLocks
      const existed =
        !sessions.isOutdated(command) && sessions.end(command.session, command.isOrderly ? 'closed' : 'lost', isDead)
      tables.freeEnded(budget)
      return { ok: true, existed }
    }
    case 'end-member':
      for (const id of sessions.idsOf(command.member)) sessions.end(id, 'lost')
      tables.freeEnded(budget)
      return done
    case 'silence':
      for (const id of command.sessions) sessions.setSilent(id, command.isSilent)
      queues.followSilence()
      return done

    case 'lock':
      return lock(tables, command)
    case 'unlock': {
      const claim = locks.find({ ...command, id: command.claim })
      const existed =
        claim !== undefined && (command.token ?? claim.token) === claim.token && !sessions.isOutdated(command)
      if (existed) locks.leave(claim, now)
      return { ok: true, existed }
    }
    case 'revoke': {
      const holder = locks.holderOf(command.lock)
      if (holder !== undefined) locks.revoke(holder)
      return { ok: true, existed: holder !== undefined }
    }

    case 'work':
      if (!sessions.isOpen(command.session)) return 'session-ended'
      if (!queues.hasRoomFor(command.queue)) return 'too-many-queues'
      queues.change(command.queue).workers.setSlots(command.session, command.slots, sessions.isSilent(command.session))
      return done
    case 'configure':
      if (!queues.hasRoomFor(command.queue)) return 'too-many-queues'
      if (!queues.mayName([command.queue, command.settings.onFailure?.queue, command.settings.onUnread?.queue]))
        return 'too-many-queues'
      if (tables.version >= since.unreadMessages && unreadLoopOf(queues, command.queue, command.settings) !== null)
        return 'unread-loop'
      queues.change(command.queue).configure(command.settings)
      if (command.pauseForMs !== undefined && tables.version >= since.timedPauses)
        queues.change(command.queue).pauseFor(command.pauseForMs)
      return done
    case 'delete-queue': {
      const existed = queues.get(command.queue) !== undefined
      if (existed) queues.change(command.queue).delete()
      return { ok: true, existed }
    }
    case 'remove-job': {
      const found = queues.get(command.queue)
      const job = found?.jobs.get(command.id)
      if (job === undefined && !found?.usesId(command.id)) return { ok: true, existed: false }
      if (job === undefined) queues.change(command.queue).keptIds.delete(command.id)
      else remove(queues.change(command.queue), job)
      return { ok: true, existed: true }
    }
    case 'retry-job': {
      const queue = queues.get(command.queue)
      const job = queue?.jobs.get(command.id)
      if (queue === undefined || job === undefined) return 'job-not-found'
      if (isPausing(job) && tables.version >= since.retryInBackoff)
        queues.change(queue.name).life.reschedule(job, now.timestampMs)
      else if (job.state !== 'failed') return 'job-not-failed'
      else if (queue.mayRetry(job)) queues.change(queue.name).life.retry(job)
      else return 'unique-in-use'
      return { ok: true, count: 1 }
    }
    case 'remove-jobs':
      return changeOldest({ queues, budget }, command, (jobs) => jobs.byState[command.state], remove)
    case 'retry-jobs':
      return changeOldest(
        { queues, budget },
        command,
        (jobs) => jobs.byState.failed,
        (queue, job) => {
          if (!queue.mayRetry(job)) return false
          queue.life.retry(job)
          return true
        },
      )
    case 'end-pauses':
      return changeOldest(
        { queues, budget },
        command,
        (jobs) => jobs.pausing,
        (queue, job) => queue.life.reschedule(job, now.timestampMs),
      )
    case 'free-ids': {
      const count = Math.min(command.count, queues.get(command.queue)?.keptIds.size ?? 0)
      for (let left = count; left > 0; left--) {
        const { keptIds } = queues.change(command.queue)
        keptIds.delete(keptIds.first?.[0] as string)
      }
      return { ok: true, count }
    }

    case 'schedule': {
      const old = schedules.get(command.name)
      if (old === undefined && schedules.size >= limits.schedules) return 'too-many-schedules'
      if (!queues.mayName(queuesOf(command.job))) return 'too-many-queues'
      if (!tables.hasRoom(schedules.growthOf(command, tables.version))) return 'store-full'
      schedules.define(command, now, tables.version)
      return { ok: true, existed: old !== undefined }
    }
    case 'unschedule':
      return { ok: true, existed: schedules.delete(command.name) }
    case 'pause-schedule': {
      const schedule = schedules.get(command.name)
      return schedule === undefined ? 'schedule-not-found' : { ok: true, count: Number(schedules.pause(schedule)) }
    }
    case 'due': {
      const schedule = schedules.advance(command)
      if (schedule?.job && command.dueMs !== null) {
        const id = `${schedule.name}@${command.dueMs}`
        const atMs = Math.min(command.dueMs, now.timestampMs)
        addJob(queues, { ...copyTarget(schedule.job), json: schedule.json, id, atMs }, tables.version, now, {
          isNamed: false,
        })
      }
      return done
    }

    case 'backup':
      tables.backups = withReport(tables.backups, command, now, tables.version)
      return done
    case 'backup-copied':
      tables.backups = withCopy(tables.backups, command.member, now)
      return done
    case 'pause-all':
      return { ok: true, count: pauseAll(tables) }
    case 'resume':
      if (command.schedule === null) return { ok: true, count: resumeAll(tables) }
      return { ok: true, count: Number(schedules.resume(command.schedule, now)) }
    case 'note':
      return done
    default:
      return command satisfies never
  }
}

/** Gives the lock to the session, or puts the session in line for the lock. Repeating the command changes nothing. */
function lock({ sessions, locks, now }: Tables, command: Command<'lock'>): TableResult | RefusalCode {
  const claim = { ...command, id: command.claim }
  if (!sessions.isOpen(claim.session)) return 'session-ended'
  if (locks.find(claim) !== undefined) return done
  if (!command.waits && locks.holderOf(claim.lock) !== undefined) return 'lock-held'
  if (locks.size >= limits.claims) return 'too-many-locks'
  locks.join(claim, now)
  return done
}

/** Cancels a job that has not ended, and deletes one that has. */
function remove(queue: Queue, job: Job): void {
  if (hasEnded(job)) queue.life.delete(job)
  else queue.life.cancel(job)
}

/**
 * Applies `change` to up to `count` of the queue's oldest jobs, as far as the budget allows. The result counts those
 * for which `change` did not return false.
 */
function changeOldest(
  { queues, budget }: { readonly queues: Tables['queues']; readonly budget: Budget },
  { queue: name, count: most }: { readonly queue: string; readonly count: number },
  orderOf: (jobs: JobTable) => Ordered<Job, JobPlace>,
  change: (queue: Queue, job: Job) => unknown,
): TableResult {
  const table = queues.get(name)?.jobs
  const jobs: Job[] = []
  for (const job of table === undefined ? [] : orderOf(table).from({ atMs: 0, sequence: 0 })) {
    if (jobs.length === most) break
    if (!isAwaitedResult(job)) jobs.push(job)
  }
  let count = 0
  for (const [at, job] of jobs.entries()) {
    if (budget.left <= 0) return { ok: true, count, unvisited: jobs.length - at }
    if (!table?.isDeleted(job) && change(queues.change(name), job) !== false) count++
  }
  return { ok: true, count }
}
