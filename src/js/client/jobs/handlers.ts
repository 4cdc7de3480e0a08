// Makes one handler of what `work` takes: a function or a handler for each name, and `around`.

import type { Job } from '../answers.ts'
import type { OnError } from '../calls/reports.ts'
import { failedWith, JobError } from '../error.ts'
import { RunningAttempt } from './attempt.ts'
import type { Around, JobHandler, JobHandlers } from './context.ts'

export type Handlers = JobHandler | JobHandlers<Record<string, unknown>>

const unknownSnooze = '30s'
/** A deployment that brings the handler of a new name is over by then. */
const unknownPatienceMs = 3_600_000
const maxReportedNames = 100

export function handlerOf(handlers: Handlers, around: Around | undefined, report: OnError): JobHandler {
  const handler = typeof handlers === 'function' ? handlers : byName(handlers, report)
  if (around === undefined) return handler
  if (typeof around !== 'function') throw new TypeError('Cannot call work with this `around`: give a function')
  return wrapped(handler, around)
}

function byName(handlers: JobHandlers<Record<string, unknown>>, report: OnError): JobHandler {
  const all = new Map(typeof handlers === 'object' && !Array.isArray(handlers) ? Object.entries(handlers ?? {}) : [])
  if (all.size === 0)
    throw new TypeError('Cannot call work without a handler: give a function, or an object with one for each name')
  for (const [name, handler] of all) {
    if (typeof handler !== 'function')
      throw new TypeError(`Cannot call work with this handler for ${JSON.stringify(name)}: give a function`)
  }
  const reported = new Set<string | undefined>()
  return (job, context) => {
    const handler = job.name === undefined ? undefined : all.get(job.name)
    if (handler !== undefined) return handler.call(handlers, job, context)
    const what = job.name === undefined ? 'a job without a name' : `the name ${JSON.stringify(job.name)}`
    const message = `The worker has no handler for ${what}: it has ${[...all.keys()].join(', ')}`
    if (!mayBeOfNewerRelease(job)) throw new JobError(message)
    // A snooze leaves no error in the record, so a mistyped name would be invisible for an hour.
    if (!reported.has(job.name) && reported.size < maxReportedNames) {
      reported.add(job.name)
      report(
        new JobError(`${message}. It snoozes such jobs for ${unknownSnooze}, because a newer release may know them`),
        job,
      )
    }
    return context.snooze(unknownSnooze)
  }
}

function mayBeOfNewerRelease({ name, addedAt }: Job): boolean {
  return name !== undefined && addedAt !== undefined && Date.now() - Date.parse(addedAt) < unknownPatienceMs
}

function wrapped(handler: JobHandler, around: Around): JobHandler {
  return async (job, context) => {
    let running: Promise<unknown> | undefined
    async function run(): Promise<unknown> {
      try {
        return await handler(job, context)
      } catch (error) {
        // Logs and metrics must not count a sleep as a failure.
        if (!failedWith(context.signal.reason ?? error, 'job-suspended')) throw error
        return undefined
      } finally {
        if (context instanceof RunningAttempt) context.handlerReturned()
      }
    }
    try {
      await around(job, () => {
        running ??= run()
        running.catch(() => {})
        return running
      })
    } finally {
      // The job keeps its slot while the handler runs, even if `around` has not waited for it.
      await running?.catch(() => {})
    }
    if (running === undefined) throw new TypeError('Cannot run the job, because `around` has not called `run`: call it')
    return await running
  }
}
