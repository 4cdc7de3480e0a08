// The commands that set, pause, list and delete schedules.

import type { NameFor } from '../../common/job-options.ts'
import type { Client } from '../../js/client/client.ts'
import type { ScheduleRequest, ScheduleResponse } from '../../server/api/jobs/schedules.ts'
import { cliExitCodes } from '../exit-codes.ts'
import { CliFailure, usageError } from '../failure.ts'
import { given, parseData, parseDocument } from '../input.ts'
import { toJson } from '../number-text.ts'
import type { Printed } from '../sidecar-call.ts'
import { oneLine } from '../terminal.ts'
import type { TimeoutOption } from './commands.ts'
import { givenJobFlags, type JobFlags, scheduleRows } from './job-options.ts'
import { table } from './table.ts'

interface ScheduleOptions
  extends TimeoutOption,
    JobFlags<NameFor<'schedule'>>,
    Omit<ScheduleRequest, 'command' | 'job'> {
  readonly propose?: string
  readonly queue?: string
  readonly data?: string
  readonly pause?: true
  readonly resume?: true
}

/** Runs `raft-sidecar schedule`: pauses, resumes or sets a schedule, as the options say. */
export function changeSchedule(client: Client, name: string, options: ScheduleOptions): Promise<Printed> {
  if (options.pause) return pauseSchedule(client, name, options)
  if (options.resume) return resumeSchedule(client, name, options)
  return setSchedule(client, name, options)
}

async function setSchedule(client: Client, name: string, options: ScheduleOptions): Promise<Printed> {
  const schedule = { ...timingOf(options), ...targetOf(options), ...given({ missed: options.missed }) }
  const answer = await client.schedule(name, schedule, { timeoutMs: options.timeout })
  const next = answer.next === null ? 'it has no further due time' : `it is next due at ${answer.next}`
  const state = answer.isPaused ? 'it stays paused' : next
  return { json: answer, text: `${answer.existed ? 'Replaced' : 'Added'} the schedule ${name}: ${state}` }
}

async function pauseSchedule(client: Client, name: string, { timeout }: TimeoutOption): Promise<Printed> {
  const answer = await client.pauseSchedule(name, { timeoutMs: timeout })
  const text = answer.count === 0 ? `The schedule ${name} is already paused` : `Paused the schedule ${name}`
  return { json: answer, text }
}

/** Resumes a schedule. As with a queue, it is not an error if the schedule was not paused. */
async function resumeSchedule(client: Client, name: string, { timeout }: TimeoutOption): Promise<Printed> {
  const answer = await client.resumeSchedule(name, { timeoutMs: timeout })
  if (answer.count > 0) return { json: answer, text: `Resumed the schedule ${name}` }
  for await (const schedule of client.schedules({ timeoutMs: timeout }))
    if (schedule.name === name) return { json: answer, text: `The schedule ${name} was not paused` }
  throw notFound(name)
}

export function listSchedules(client: Client, { timeout }: TimeoutOption) {
  return table(client.schedules({ timeoutMs: timeout }), 'No schedule is set', {
    SCHEDULE: (schedule) => schedule.name,
    WHEN: timingText,
    NEXT: (schedule) => (schedule.isPaused || schedule.isPausedByRestore ? 'paused' : schedule.next),
    LAST: (schedule) => schedule.last,
    ACTION: ({ job, command }) =>
      `${job ? `enqueue ${job.queue}${job.name === undefined ? '' : ` --name ${job.name}`}` : 'propose'} ${oneLine(toJson(job ? job.data : command), 60)}`,
  })
}

export async function unschedule(client: Client, name: string, { timeout }: TimeoutOption): Promise<Printed> {
  const answer = await client.unschedule(name, { timeoutMs: timeout })
  if (answer.existed) return { json: answer, text: `Deleted the schedule ${name}` }
  throw notFound(name)
}

function notFound(name: string): CliFailure {
  return new CliFailure(cliExitCodes.notFound, 'schedule-not-found', `The schedule ${name} does not exist`)
}

/**
 * Returns when the schedule is due, from --cron, --every or --at. Commander has already refused combinations of them.
 */
function timingOf({ cron, timezone, every, at }: ScheduleOptions) {
  if (cron !== undefined) return { cron, ...given({ timezone }) }
  if (every !== undefined) return { every }
  if (at !== undefined) return { at }
  throw usageError('Say when the schedule is due: give --cron, --every or --at')
}

/** Returns what the schedule does when it is due: propose a command, or add a job. */
function targetOf(options: ScheduleOptions) {
  const { propose, queue, data = 'null' } = options
  if (propose !== undefined) return { command: parseDocument(propose, 'The command') }
  if (queue !== undefined)
    return { job: { queue, data: parseData(data, 'The data'), ...givenJobFlags(options, scheduleRows) } }
  throw usageError('Say what the schedule does: give --queue or --propose')
}

function timingText({ cron, timezone, every, at }: ScheduleResponse): string {
  if (cron !== undefined) return `${cron} ${timezone}`
  return every === undefined ? `at ${at}` : `every ${every}`
}
