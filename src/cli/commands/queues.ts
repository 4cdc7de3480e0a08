// The commands that show, change and delete queues.

import { shortDuration } from '../../common/duration.ts'
import { roundedSize } from '../../common/size.ts'
import { plural } from '../../common/words.ts'
import type { Client } from '../../js/client/client.ts'
import type { JobResponse } from '../../server/api/jobs/job-response.ts'
import type { QueueResponse } from '../../server/api/jobs/queues.ts'
import { cliExitCodes } from '../exit-codes.ts'
import { CliFailure, usageError } from '../failure.ts'
import { given } from '../input.ts'
import type { Printed } from '../sidecar-call.ts'
import type { TimeoutOption } from './commands.ts'
import { agreeTo, type RiskOptions, surveyRemoval } from './job-risks.ts'
import { givenSettings, settingLines } from './queue-settings.ts'
import { fieldLines, table } from './table.ts'

type JobState = JobResponse['state']

export const shownStates: readonly JobState[] = [
  'waiting',
  'delayed',
  'running',
  'blocked',
  'failed',
  'done',
  'cancelled',
]
export const emptyHint = 'It has neither jobs nor workers, so check its name with `raft-sidecar queues`'

interface QueueOptions extends TimeoutOption {
  readonly pause?: true
  readonly resume?: true
}

export async function* listQueues(client: Client, { timeout }: TimeoutOption): AsyncGenerator<Printed> {
  const queues = await client.queues({ timeoutMs: timeout })
  yield* table(queues, 'No queue has jobs, workers or settings', {
    QUEUE: (queue) => queue.name,
    WAITING: (queue) => queue.waiting,
    DELAYED: (queue) => queue.delayed,
    RUNNING: (queue) => queue.running,
    // Scripts that count columns keep working for as long as no job has children.
    ...(queues.some(({ blocked }) => blocked) && { BLOCKED: (queue: QueueResponse) => queue.blocked }),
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
  const summary = fieldLines({
    Queue: `${name}, ${stateOf(info)}`,
    Jobs: jobCounts(info),
    Held: info.held ? `${info.held}, including any that wait for a newer worker` : null,
    Versions: info.oldestVersion ? `${info.oldestVersion} is the oldest that is open or failed` : null,
    'Kept ids': info.keptIds || null,
    Memory: memoryOf(info),
    Oldest: oldestOf(info),
    Workers: workersOf(info),
    'Next start': info.limitedForMs ? `in ${shortDuration(info.limitedForMs + 999)} at the earliest` : null,
    Note: isEmpty(info) ? emptyHint : null,
  })
  return { json: info, text: [...summary, '', ...settingLines(info.settings)].join('\n') }
}

/** The name must be typed twice, because nothing brings the jobs back. */
export async function deleteQueue(
  client: Client,
  name: string,
  { confirm, timeout }: TimeoutOption & { readonly confirm?: string },
  asking: RiskOptions,
): Promise<Printed> {
  const queue = client.queue(name)
  const { risk } = await surveyRemoval(queue, 'delete', { timeoutMs: timeout })
  if (confirm !== name) {
    const lost = `its settings, its kept ids and its jobs: ${jobCounts(await queue.info({ timeoutMs: timeout }))}`
    throw usageError(
      `Deleting the queue ${name} deletes ${lost}. ${risk ? `${risk} To delete it anyway` : 'To do so'}, add --confirm ${name}`,
    )
  }
  await agreeTo(risk, asking)
  const answer = await queue.delete({ timeoutMs: timeout })
  if (answer.existed) return { json: answer, text: `Deleted the queue ${name}. Its workers and schedules stay` }
  throw new CliFailure(cliExitCodes.notFound, 'queue-not-found', `The queue ${name} does not exist`)
}

export function noJob(queue: string, id: string): CliFailure {
  const message = `The queue ${queue} has no job ${JSON.stringify(id)}. Ended jobs are kept only for a while`
  return new CliFailure(cliExitCodes.notFound, 'job-not-found', message)
}

/** Every name is a valid queue, so a misspelt one looks like this. */
export function isEmpty(queue: QueueResponse): boolean {
  return queue.workers === 0 && !queue.keptIds && shownStates.every((state) => !queue[state])
}

function jobCounts(queue: QueueResponse): string {
  return shownStates.map((state) => `${queue[state]} ${state}`).join(', ')
}

function memoryOf({ bytes }: QueueResponse): string | null {
  const parts = Object.entries(bytes).filter(([, taken]) => taken > 0)
  return (
    parts.map(([kind, taken]) => `${roundedSize(taken)} ${kind.replace(/[A-Z]/, ' $&').toLowerCase()}`).join(', ') ||
    null
  )
}

function workersOf({ workers, slots, takers }: QueueResponse): string {
  const withSlots = `${workers}, with ${plural(slots, 'slot')}`
  return takers ? `${slots === 0 ? workers : withSlots}; ${takers} asking for each job` : withSlots
}

function stateOf({ settings, slots, takers = 0, isBeingDeleted }: QueueResponse): string {
  if (isBeingDeleted) return 'being deleted'
  if (settings.paused) return 'paused'
  return slots + takers === 0 ? 'no worker' : 'active'
}

/** Age of the oldest waiting job. */
function oldestOf({ oldestWaitingMs }: QueueResponse): string | null {
  return oldestWaitingMs === null ? null : shortDuration(oldestWaitingMs)
}
