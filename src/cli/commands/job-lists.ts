// The commands that find jobs, and repair them.

import type { Client } from '../../client/client.ts'
import type { JobState } from '../../client/jobs/queue.ts'
import { usageError } from '../failure.ts'
import { given } from '../input.ts'
import { jsonOf } from '../number-text.ts'
import type { Printed } from '../sidecar-call.ts'
import { oneLine } from '../terminal.ts'
import type { TimeoutOption } from './commands.ts'
import { counted, emptyHint, isEmpty, noJob } from './queues.ts'
import { table } from './table.ts'

const endedStates: readonly JobState[] = ['failed', 'done', 'cancelled']

interface StateOptions extends TimeoutOption {
  readonly state?: JobState
}

export async function* listJobs(
  client: Client,
  name: string,
  { state, timeout }: StateOptions,
): AsyncGenerator<Printed> {
  const queue = client.queue(name)
  const hint = isEmpty(await queue.info({ timeoutMs: timeout })) ? `. ${emptyHint}` : ''
  const none = `The queue ${name} has no ${state === undefined ? '' : `${state} `}jobs${hint}`
  yield* table(queue.list({ timeoutMs: timeout, ...given({ state }) }), none, {
    ID: (job) => job.id,
    STATE: (job) => job.state,
    AT: (job) => job.at,
    ATTEMPTS: (job) => job.attempts,
    GROUP: (job) => job.group,
    DATA: (job) => (job.data === undefined ? null : oneLine(jsonOf(job.data), 40)),
    ERROR: (job) => job.error && oneLine(job.error, 120),
  })
}

export async function retry(
  client: Client,
  name: string,
  id: string | undefined,
  { all = false, timeout }: TimeoutOption & { readonly all?: boolean },
): Promise<Printed> {
  if (all === (id !== undefined)) throw usageError('Give either the id of a job or --all')
  const queue = client.queue(name)
  const call = { timeoutMs: timeout }
  const answer = id === undefined ? await queue.retryAll(call) : await queue.retry(id, call)
  const hint = answer.count === 0 ? '. `raft-sidecar queues` shows which queues have failed or delayed jobs' : ''
  return { json: answer, text: `${counted(answer.count, 'job')} of ${name} will be tried again${hint}` }
}

export async function cancel(
  client: Client,
  name: string,
  id: string | undefined,
  { state, timeout }: StateOptions,
): Promise<Printed> {
  const queue = client.queue(name)
  const call = { timeoutMs: timeout }
  const verbFor = (was: JobState) => (endedStates.includes(was) ? 'Deleted' : 'Cancelled')
  if (id === undefined && state !== undefined) {
    const keptIds = state === 'done' ? ((await queue.info(call)).keptIds ?? 0) : 0
    const answer = await queue.removeAll(state, call)
    const jobs = counted(answer.count, `${state} job`)
    // The count includes the ids that have outlasted their jobs.
    const what = keptIds > 0 ? `${jobs} or kept id${answer.count === 1 ? '' : 's'}` : jobs
    const reuse = keptIds > 0 ? '. Jobs with these ids can be added again' : ''
    return { json: answer, text: `${verbFor(state)} ${what} of ${name}${reuse}` }
  }
  if (id === undefined || state !== undefined) throw usageError('Give either the id of a job or --state')
  const job = await queue.get(id, call)
  if (job === null) throw noJob(name, id)
  const answer = await queue.remove(id, call)
  return { json: answer, text: `${verbFor(job.state)} the ${job.state} job ${oneLine(id)} of ${name}` }
}
