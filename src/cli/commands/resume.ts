// `resume`: lists the queues and schedules that a restore has paused, or resumes them. It also shows the
// workflows whose wait for a message is past its deadline.

import { pushAll } from '../../common/lists.ts'
import type { Client, JobInfo } from '../../js/client/client.ts'
import { cliExitCodes } from '../exit-codes.ts'
import { CliFailure } from '../failure.ts'
import type { Printed, Printout } from '../sidecar-call.ts'
import type { TimeoutOption } from './commands.ts'
import { table } from './table.ts'

interface ResumeOptions extends TimeoutOption {
  readonly all?: true
  readonly queue?: string
  readonly schedule?: string
}

export function resume(client: Client, { all, queue, schedule, timeout }: ResumeOptions): Printout {
  const call = { timeoutMs: timeout }
  if (all) return withTimeouts(overdueWaits(client, call), () => resumeAll(client, call))
  if (queue !== undefined)
    return withTimeouts(overdueWaits(client, call, queue), () => resumeQueue(client, queue, call))
  if (schedule !== undefined) return resumeSchedule(client, schedule, call)
  return listPaused(client, call)
}

async function* listPaused(client: Client, call: Call): AsyncGenerator<Printed> {
  yield* table(pausedByRestore(client, call), 'Nothing is paused since a restore', {
    PAUSED: ({ kind }) => kind,
    NAME: ({ name }) => name,
    JOBS: (paused) => ('jobs' in paused ? paused.jobs : null),
    DUE: (paused) => ('next' in paused ? paused.next : null),
  })
  const advice =
    'These waits time out when their queue resumes. Until then, `raft-sidecar send` delivers a lost message.\n' +
    'After that, cancel each job that has ended since the backup, because it could take another path now.'
  yield* overdueTable(await overdueWaits(client, call), advice)
}

/** The waits for a message whose deadlines have passed, in the queues that a restore has paused. */
async function overdueWaits(client: Client, call: Call, only?: string): Promise<readonly OverdueWait[]> {
  const now = new Date()
  const found: OverdueWait[] = []
  for (const { name, isPausedByRestore } of await client.queues(call)) {
    if (!isPausedByRestore || name !== (only ?? name)) continue
    for await (const job of client.queue(name).list({ waitsForMessage: true, to: now, pageSize: 1000, ...call }))
      pushAll(found, overdueWaitsOf(job, now))
  }
  return found
}

type OverdueWait = ReturnType<typeof overdueWaitsOf>[number]

/** Returns the job's waits that have passed their deadline without a message. */
function overdueWaitsOf({ queue, id, waits = [], messages: sent = [] }: JobInfo, now: Date) {
  return waits.flatMap(({ kind, name, until, messages, message }) => {
    const hasMessage = messages === undefined ? sent.some((one) => one.name === name) : message !== undefined
    const isOverdue = kind === 'message' && !hasMessage && new Date(until ?? '') <= now
    return isOverdue ? [{ kind: 'wait', name, queue, id, messages: messages ?? [name], until }] : []
  })
}

/** Yields a table of the message waits whose deadlines have passed. Yields nothing if there are none. */
async function* overdueTable(waits: readonly OverdueWait[], heading: string): AsyncGenerator<Printed> {
  if (waits.length === 0) return
  yield { text: `\n${heading}` }
  yield* table(waits, '', {
    QUEUE: ({ queue }) => queue,
    JOB: ({ id }) => id,
    MESSAGE: ({ messages }) => messages.join(' or '),
    DEADLINE: ({ until }) => until,
  })
}

/**
 * Runs `act`, and then lists the overdue waits that now time out. --json omits the list, so the output stays one
 * object.
 */
async function* withTimeouts(
  overdue: Promise<readonly OverdueWait[]>,
  act: () => Promise<Printed>,
): AsyncGenerator<Printed> {
  const waits = await overdue
  yield await act()
  for await (const part of overdueTable(waits, 'These waits time out now.')) if (!('json' in part)) yield part
}

type Call = { readonly timeoutMs: TimeoutOption['timeout'] }

/** Yields the queues and schedules that a restore has paused, and that are not yet resumed. */
async function* pausedByRestore(client: Client, call: Call) {
  for (const { name, isPausedByRestore, waiting, delayed, running, blocked } of await client.queues(call))
    if (isPausedByRestore) yield { kind: 'queue', name, jobs: waiting + delayed + running + blocked }
  for await (const { name, isPausedByRestore, next } of client.schedules(call))
    if (isPausedByRestore) yield { kind: 'schedule', name, next }
}

async function resumeAll(client: Client, call: Call): Promise<Printed> {
  const { count } = await client.resumeAll(call)
  const resumed = count === 1 ? 'Resumed 1 queue or schedule' : `Resumed ${count} queues and schedules`
  return { json: { count }, text: count === 0 ? 'Nothing is paused since a restore' : resumed }
}

async function resumeQueue(client: Client, name: string, call: Call): Promise<Printed> {
  const queue = client.queue(name)
  if (!(await queue.info(call)).settings.paused) throw notPaused('queue', name)
  await queue.configure({ paused: false }, call)
  return { json: { count: 1 }, text: `Resumed the queue ${name}` }
}

async function resumeSchedule(client: Client, name: string, call: Call): Promise<Printed> {
  const { count } = await client.resumeSchedule(name, call)
  if (count === 0) throw notPaused('schedule', name)
  return { json: { count }, text: `Resumed the schedule ${name}` }
}

function notPaused(kind: string, name: string): CliFailure {
  const message = `No ${kind} ${name} is paused. To see what is paused, run \`raft-sidecar ${kind}s\``
  return new CliFailure(cliExitCodes.notFound, 'not-paused', message)
}
