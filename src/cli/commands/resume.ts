// `resume`: lists what `restore --paused` has paused, and lets it run again.

import type { Client } from '../../client/client.ts'
import { cliExitCodes } from '../exit-codes.ts'
import { CliFailure } from '../failure.ts'
import type { Answer, Printed } from '../sidecar-call.ts'
import type { TimeoutOption } from './commands.ts'
import { table } from './table.ts'

interface ResumeOptions extends TimeoutOption {
  readonly all?: true
  readonly queue?: string
  readonly schedule?: string
}

export function resume(client: Client, { all, queue, schedule, timeout }: ResumeOptions): Answer {
  const call = { timeoutMs: timeout }
  if (all) return resumeAll(client, call)
  if (queue !== undefined) return resumeQueue(client, queue, call)
  if (schedule !== undefined) return resumeSchedule(client, schedule, call)
  return table(pausedOnes(client, call), 'Nothing is paused since a restore', {
    PAUSED: ({ kind }) => kind,
    NAME: ({ name }) => name,
    JOBS: (paused) => ('jobs' in paused ? paused.jobs : null),
    DUE: (paused) => ('next' in paused ? paused.next : null),
  })
}

type Call = { readonly timeoutMs: TimeoutOption['timeout'] }

async function* pausedOnes(client: Client, call: Call) {
  for (const { name, isPausedByRestore, waiting, delayed, running, blocked = 0 } of await client.queues(call))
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
  const message = `No ${kind} ${name} is paused. To list what is paused, run \`raft-sidecar resume\``
  return new CliFailure(cliExitCodes.notFound, 'not-paused', message)
}
