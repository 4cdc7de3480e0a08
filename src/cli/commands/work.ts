// `work`: takes the jobs of a queue until a signal stops it, and prints one line for each attempt.

import { once } from 'node:events'
import { plural } from '../../common/words.ts'
import { type Client, type Job, type JobContext, SidecarError } from '../../js/client/client.ts'
import { GiveBack } from '../../js/client/jobs/attempt.ts'
import { copyDetector } from '../../js/client/jobs/exit-signals.ts'
import { messageOf } from '../../server/base/errors.ts'
import type { CliEnvironment } from '../environment.ts'
import { CliFailure, usageError } from '../failure.ts'
import { programFailure } from '../programs/find-program.ts'
import { Guard } from '../programs/guard.ts'
import { type Handler, largeOutputAdvice, postHandler, programHandler } from '../programs/job-handlers.ts'
import { Reports, Snooze } from '../programs/job-reports.ts'
import { onSignals } from '../programs/signals.ts'
import { type OutputOptions, type Printed, printFailure } from '../sidecar-call.ts'
import { oneLine, printable, printableJson } from '../terminal.ts'

export interface WorkFlags extends OutputOptions {
  readonly slots: number
  /** In milliseconds. */
  readonly grace: number
  readonly post?: URL
  readonly raw?: boolean
  readonly truncate?: boolean
}

export async function work(
  client: Client,
  queue: string,
  command: readonly string[],
  options: WorkFlags,
  environment: CliEnvironment,
): Promise<Printed> {
  const { post, raw = false, truncate = false } = options
  if ((post === undefined) === (command.length === 0)) throw usageError('Give either a program after -- or --post URL')
  if (post !== undefined) return await takeJobs(client, queue, postHandler(post, truncate), options, environment)
  const failure = programFailure(command[0] ?? '')
  if (failure !== null) throw failure
  const guard = new Guard()
  const log = (text: string) => environment.stderr(text.replace(/[^\t]+/g, printable))
  try {
    return await takeJobs(client, queue, programHandler(guard, command, { raw, truncate }, log), options, environment)
  } finally {
    guard.close()
  }
}

async function takeJobs(
  client: Client,
  queue: string,
  handler: Handler,
  { slots, grace, json = false }: WorkFlags,
  environment: CliEnvironment,
): Promise<Printed> {
  const running = new Map<AbortController, Promise<unknown>>()
  const succeeded = new WeakSet<Job>()
  const givingUp = new AbortController()
  const givenUp = once(givingUp.signal, 'abort')
  let failure: unknown
  let graceTimer: NodeJS.Timeout | undefined
  const tell = (sentence: string) => json || environment.stderr(`${sentence}\n`)

  function fail(error: unknown): void {
    failure ??= error
    stop()
  }

  /** The client would give jobs back while their programs still run, so the grace is counted here. */
  function stop(): void {
    graceTimer ??= setTimeout(() => givingUp.abort(), grace).unref()
    void worker.stop({ graceMs: Number.POSITIVE_INFINITY }).then(() => givingUp.abort())
  }

  async function print({ id, attempt }: Job, outcome: string, error: string | null): Promise<void> {
    const at = new Date().toISOString()
    const text = `${at}  ${oneLine(id)}  attempt ${attempt}  ${outcome}${error === null ? '' : `: ${oneLine(error, 200)}`}`
    await environment.stdout(`${json ? printableJson(JSON.stringify({ at, id, attempt, outcome, error })) : text}\n`)
  }

  async function run(job: Job, { signal, progress, snooze }: JobContext): Promise<unknown> {
    const abort = new AbortController()
    signal.addEventListener('abort', () => abort.abort(signal.reason))
    running.set(abort, handler(job, abort.signal, new Reports(progress)))
    let result: unknown
    try {
      result = await running.get(abort)?.finally(() => running.delete(abort))
    } catch (error) {
      const hasFailed = !(error instanceof CliFailure || abort.signal.aborted)
      print(job, hasFailed ? 'failed' : 'stopped', messageOf(error)).catch(fail)
      if (error instanceof CliFailure) fail(error)
      throw hasFailed ? error : new GiveBack()
    }
    succeeded.add(job)
    print(job, result instanceof Snooze ? 'snoozed' : 'done', null).catch(fail)
    return result instanceof Snooze ? await snooze(result.forMs) : result
  }

  let isReady = false
  const onError = (error: unknown, job?: Job) => {
    if (!isReady || !(error instanceof SidecarError)) return
    printFailure(environment, { json }, error)
    // The node refuses a result only after the line `done` is printed.
    if (job !== undefined && error.status === 413 && succeeded.delete(job))
      print(job, 'failed', `The node has refused the size of the result. ${largeOutputAdvice}`).catch(fail)
  }
  const worker = client.queue(queue).work(run, { slots, onError, stopOnSignals: false })
  const isCopy = copyDetector()
  const stopListening = onSignals(['SIGHUP', 'SIGINT', 'SIGTERM'], () => {
    if (isCopy()) return
    if (graceTimer !== undefined) return givingUp.abort()
    if (running.size > 0) tell(`Waiting for ${plural(running.size, 'running job')}. Repeat the signal to stop now`)
    stop()
  })
  worker.ready.then(
    () => {
      isReady = true
      tell(`Taking the jobs of ${queue}, ${slots} at a time`)
    },
    (error) => graceTimer === undefined && fail(error),
  )

  await givenUp
  for (const abort of running.keys()) abort.abort(new Error('The worker stops, and gives the job back'))
  await Promise.allSettled(running.values())
  await worker.stop({ graceMs: 0 })
  clearTimeout(graceTimer)
  stopListening()
  if (failure !== undefined) throw failure
  return {}
}
