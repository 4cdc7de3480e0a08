// The commands that show queues and single jobs.

import type { JobResponse } from '../../api/jobs/job-response.ts'
import type { QueueResponse } from '../../api/jobs/queues.ts'
import type { Client } from '../../client/client.ts'
import { cliExitCodes } from '../exit-codes.ts'
import { CliFailure } from '../failure.ts'
import { given } from '../input.ts'
import { jsonOf } from '../number-text.ts'
import type { Printed } from '../sidecar-call.ts'
import { oneLine } from '../terminal.ts'
import type { TimeoutOption } from './commands.ts'
import { flagOf, givenSettings } from './queue-settings.ts'
import { size } from './status-screen.ts'
import { fieldLines, table } from './table.ts'

type JobState = JobResponse['state']

export const jobStates: readonly JobState[] = ['waiting', 'delayed', 'running', 'failed', 'done', 'cancelled']
export const emptyHint = 'It has neither jobs nor workers, so check its name with `raft-sidecar queues`'

interface QueueOptions extends TimeoutOption {
  readonly pause?: true
  readonly resume?: true
}

export async function* listQueues(client: Client, { timeout }: TimeoutOption): AsyncGenerator<Printed> {
  yield* table(await client.queues({ timeoutMs: timeout }), 'No queue has jobs, workers or settings', {
    QUEUE: (queue) => queue.name,
    WAITING: (queue) => queue.waiting,
    DELAYED: (queue) => queue.delayed,
    RUNNING: (queue) => queue.running,
    FAILED: (queue) => queue.failed,
    DONE: (queue) => queue.done,
    OLDEST: oldestOf,
    WORKERS: (queue) => queue.workers,
    STATE: stateOf,
  })
}

/** Changes the settings that the options name, and shows the queue. */
export async function showQueue(client: Client, name: string, options: QueueOptions): Promise<Printed> {
  const changes = given({ ...givenSettings(options), paused: options.resume ? false : options.pause })
  const call = { timeoutMs: options.timeout }
  const queue = client.queue(name)
  const info = Object.keys(changes).length === 0 ? await queue.info(call) : await queue.configure(changes, call)
  const { paused: _, ...settings } = info.settings
  const flags = Object.entries(settings).map(([setting, value]) => [flagOf(setting), value ?? 'none'])
  const summary = fieldLines({
    Queue: `${name}, ${stateOf(info)}`,
    Jobs: jobStates.map((state) => `${info[state]} ${state}`).join(', '),
    'Kept ids': info.keptIds || null,
    Memory: memoryOf(info),
    Oldest: oldestOf(info),
    Workers: `${info.workers}, with ${counted(info.slots, 'slot')}`,
    Note: isEmpty(info) ? emptyHint : null,
  })
  return { json: info, text: [...summary, '', ...fieldLines(Object.fromEntries(flags))].join('\n') }
}

export async function showJob(client: Client, queue: string, id: string, { timeout }: TimeoutOption): Promise<Printed> {
  const job = await client.queue(queue).get(id, { timeoutMs: timeout })
  if (job === null) throw noJob(queue, id)
  const { state, worker, waitsFor } = job
  const summary = fieldLines({
    Job: `${id} of ${queue}`,
    State: `${state} ${state === 'delayed' ? 'until' : 'since'} ${job.at}`,
    Group: waitsFor === null ? job.group : `${job.group}, after the job ${waitsFor}`,
    Priority: job.priority || null,
    Worker: worker && `${worker.label ?? `session ${worker.session}`} on ${worker.member}`,
    Attempts: job.attempts,
    Data: job.data === undefined ? null : jsonOf(job.data),
    Result: job.result === undefined ? null : jsonOf(job.result),
  })
  const history = job.history.flatMap(({ endedAt, outcome, error }) => [
    `${endedAt}  ${outcome}`,
    ...(error?.split(/\r?\n/) ?? []).map((line) => `    ${oneLine(line.replaceAll('\t', '  '))}`),
  ])
  return { json: job, text: [...summary, '', ...history].join('\n') }
}

export function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`
}

export function noJob(queue: string, id: string): CliFailure {
  const message = `The queue ${queue} has no job ${JSON.stringify(id)}. Ended jobs are kept only for a while`
  return new CliFailure(cliExitCodes.notFound, 'job-not-found', message)
}

/** Every name is a valid queue, so a misspelt one looks like this. */
export function isEmpty(queue: QueueResponse): boolean {
  return queue.workers === 0 && !queue.keptIds && jobStates.every((state) => queue[state] === 0)
}

function memoryOf({ bytes }: QueueResponse): string | null {
  const parts = Object.entries(bytes ?? {}).filter(([, taken]) => taken > 0)
  return parts.map(([kind, taken]) => `${size(taken)} ${kind === 'keptIds' ? 'kept ids' : kind}`).join(', ') || null
}

function stateOf({ settings, slots }: QueueResponse): string {
  if (settings.paused) return 'paused'
  return slots === 0 ? 'no worker' : 'active'
}

/** Age of the oldest waiting job. */
function oldestOf({ oldestWaitingMs }: QueueResponse): string | null {
  if (oldestWaitingMs === null) return null
  const seconds = Math.floor(oldestWaitingMs / 1000)
  if (seconds < 120) return `${seconds}s`
  return seconds < 7200 ? `${Math.floor(seconds / 60)}m` : `${Math.floor(seconds / 3600)}h`
}
