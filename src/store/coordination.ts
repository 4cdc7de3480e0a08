// Applies the commands of coordination-command.ts to the tables.

import { since } from '../cluster-version.ts'
import { type Budget, type CoordinationCommand, limits, type RefusalCode } from './coordination-command.ts'
import type { Job } from './jobs/job.ts'
import type { JobPlace } from './jobs/job-table.ts'
import type { Ordered } from './ordered.ts'
import type { Tables } from './tables.ts'
import { type TransactionResult, transact } from './transactions.ts'

export type CoordinationResult =
  | { readonly ok: true }
  /** Whether the command found the session, claim, holder, job or schedule that it names. */
  | { readonly ok: true; readonly existed: boolean }
  /** The number of jobs that were removed or retried. */
  | { readonly ok: true; readonly count: number }
  | { readonly ok: true; readonly transactions: readonly TransactionResult[] }
  | { readonly ok: false; readonly code: RefusalCode }

type Command<Op> = Extract<CoordinationCommand, { readonly op: Op }>

const done = { ok: true } as const

export function coordinate(tables: Tables, command: CoordinationCommand): CoordinationResult {
  const budget = { left: limits.itemsPerEntry }
  const result = execute(tables, command, budget)
  tables.queues.advance(tables.now, budget)
  // Keys come last, because no reader sees a due key.
  if (command.op === 'sweep') tables.expireKeys(budget)
  return typeof result === 'string' ? { ok: false, code: result } : result
}

function execute(tables: Tables, command: CoordinationCommand, budget: Budget): CoordinationResult | RefusalCode {
  const { sessions, locks, queues, schedules, now } = tables
  switch (command.op) {
    case 'transactions':
      return { ok: true, transactions: command.list.map((transaction) => transact(tables, transaction)) }
    case 'sweep':
      tables.freeEnded(budget)
      tables.dropResults(budget)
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
      const existed =
        !sessions.isOutdated(command) && sessions.end(command.session, command.isOrderly ? 'closed' : 'lost')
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
      queues.change(command.queue).configure(command.settings)
      return done
    case 'remove-job': {
      if (!queues.get(command.queue)?.usesId(command.id)) return { ok: true, existed: false }
      const queue = queues.change(command.queue)
      const job = queue.jobs.get(command.id)
      if (job === undefined) queue.keptIds.delete(command.id)
      else queue.remove(job, now)
      return { ok: true, existed: true }
    }
    case 'retry-job': {
      const job = queues.get(command.queue)?.jobs.get(command.id)
      if (job === undefined) return 'job-not-found'
      const isPausing = job.state === 'delayed' && job.runs.attempts > 0 && tables.version >= since.retryNow
      if (isPausing) queues.change(command.queue).endPause(job, now)
      else if (job.state === 'failed') queues.change(command.queue).retry(job, ++queues.sequence, now)
      else return 'job-not-failed'
      return { ok: true, count: 1 }
    }
    case 'remove-jobs': {
      const jobs = oldest(queues.get(command.queue)?.jobs.byState[command.state], command.count)
      for (const job of jobs) queues.change(command.queue).remove(job, now)
      return { ok: true, count: jobs.length }
    }
    case 'free-ids': {
      const count = Math.min(command.count, queues.get(command.queue)?.keptIds.size ?? 0)
      for (let left = count; left > 0; left--) {
        const { keptIds } = queues.change(command.queue)
        keptIds.delete(keptIds.first?.[0] as string)
      }
      return { ok: true, count }
    }
    case 'end-pauses': {
      const jobs = oldest(queues.get(command.queue)?.jobs.pausing, command.count)
      for (const job of jobs) queues.change(command.queue).endPause(job, now)
      return { ok: true, count: jobs.length }
    }
    case 'retry-jobs': {
      const jobs = oldest(queues.get(command.queue)?.jobs.byState.failed, command.count)
      for (const job of jobs) queues.change(command.queue).retry(job, ++queues.sequence, now)
      return { ok: true, count: jobs.length }
    }

    case 'schedule': {
      const old = schedules.get(command.name)
      if (old === undefined && schedules.size >= limits.schedules) return 'too-many-schedules'
      if (!tables.hasRoom(schedules.growthOf(command, tables.countsWide))) return 'store-full'
      schedules.define(command, now, tables.version)
      return { ok: true, existed: old !== undefined }
    }
    case 'unschedule':
      return { ok: true, existed: schedules.delete(command.name) }
    case 'due': {
      const schedule = schedules.advance(command)
      if (schedule?.job && command.dueMs !== null) {
        const { queue, group, priority } = schedule.job
        queues.add({ queue, group, priority, json: schedule.json, id: `${schedule.name}@${command.dueMs}` }, now, false)
      }
      return done
    }
    default:
      return command satisfies never
  }
}

function lock({ sessions, locks, now }: Tables, command: Command<'lock'>): CoordinationResult | RefusalCode {
  const claim = { ...command, id: command.claim }
  if (!sessions.isOpen(claim.session)) return 'session-ended'
  if (locks.find(claim) !== undefined) return done
  if (!command.waits && locks.holderOf(claim.lock) !== undefined) return 'lock-held'
  if (locks.size >= limits.claims) return 'too-many-locks'
  locks.join(claim, now)
  return done
}

function oldest(all: Ordered<Job, JobPlace> | undefined, count: number): readonly Job[] {
  const jobs: Job[] = []
  for (const job of all?.from({ atMs: 0, sequence: 0 }) ?? []) {
    if (jobs.length === count) break
    jobs.push(job)
  }
  return jobs
}
