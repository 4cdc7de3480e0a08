// One attempt of a job: what its handler sees, and how its outcome reaches the cluster.

import { inspect } from 'node:util'
import type { SessionEvents } from '../api/sessions.ts'
import type { Job } from './answers.ts'
import { hasCode, JobError, SidecarError } from './error.ts'
import { exactJson, type Json } from './exact-json.ts'
import type { OnError } from './reports.ts'
import { jsonOf } from './request.ts'
import { isTransient } from './retries.ts'
import { changeOf, durationText, type TransactionChange, type Transactions } from './transactions.ts'
import { pause } from './waiting.ts'

export interface JobContext {
  /** Aborts when the job is cancelled, has timed out, or goes to another worker. Its outcome no longer counts then. */
  readonly signal: AbortSignal
  /** Adds changes that take effect in one step with the result, and not at all if the attempt fails. */
  readonly onFinish: (...changes: readonly TransactionChange[]) => void
}

export type JobHandler<Data = unknown, Result = unknown> = (
  job: Job<Data>,
  context: JobContext,
) => Result | Promise<Result>

/** The sidecar keeps no more. */
const maxErrorLength = 2000
const repeatAfterMs = 500

export class Attempt implements JobContext {
  readonly job: SessionEvents['job']
  /** `finishing`: the outcome is on its way. `over`: the cluster has it, or does not want it any more. */
  state: 'open' | 'finishing' | 'over' = 'open'
  readonly #text: string
  readonly #changes: TransactionChange[] = []
  #abort: AbortController | undefined

  constructor(job: SessionEvents['job'], text: string) {
    this.job = job
    this.#text = text
  }

  /** Creating a signal costs more than all else that a job needs, and most handlers do not read it. */
  get signal(): AbortSignal {
    this.#abort ??= new AbortController()
    return this.#abort.signal
  }

  get onFinish(): JobContext['onFinish'] {
    return this.#addChanges.bind(this)
  }

  abort(reason: SidecarError): void {
    this.#abort ??= new AbortController()
    this.#abort.abort(reason)
  }

  /** Resolves with the transaction that finishes the attempt. Never rejects. */
  async run(handler: JobHandler, json: Json, report: OnError): Promise<string> {
    try {
      if (json !== exactJson) this.job.data = (json.parse(this.#text) as Job).data
      const result = await handler(this.job, this)
      return this.#line(
        result === undefined ? '' : `,"result":${jsonOf(json, result)}`,
        this.#changes.map((change) => `,${jsonOf(json, changeOf(change))}`).join(''),
      )
    } catch (error) {
      if (this.state === 'open') report(error, this.job)
      const retryIn = error instanceof JobError ? error.retryIn : undefined
      return this.#failure(messageOf(error), retryIn === undefined ? undefined : durationText(retryIn))
    }
  }

  /** Sends the transaction until it gets an answer. By default, it gives the job back. Never rejects. */
  async finish(transactions: Transactions, report: OnError, line = this.#line(',"release":true')): Promise<void> {
    this.state = 'finishing'
    for (let wasRefused = false; this.state === 'finishing'; ) {
      try {
        await transactions.send(line)
        break
      } catch (error) {
        // `job-finished`: an earlier copy has arrived.
        if (hasCode(error, 'job-finished') || hasCode(error, 'client-closed')) break
        const mayPass = error instanceof SidecarError && (isTransient(error) || mayBeFromProxy(error))
        if (!wasRefused) report(error, this.job)
        if (hasCode(error, 'job-passed-on')) break
        if (mayPass || wasRefused) await pause(repeatAfterMs)
        else
          line = this.#failure(
            `The sidecar refused the outcome of the job (change 1 is its result): ${messageOf(error)}`,
          )
        wasRefused ||= !mayPass
      }
    }
    this.state = 'over'
  }

  #addChanges(...changes: readonly TransactionChange[]): void {
    if (this.state !== 'open' && !this.signal.aborted)
      throw new TypeError('Cannot add changes to a job that is finished: call onFinish before the handler returns')
    this.#changes.push(...changes)
  }

  #failure(message: string, retryIn?: string): string {
    return this.#line(`,${JSON.stringify({ error: message.slice(0, maxErrorLength), retryIn }).slice(1, -1)}`)
  }

  /** The finish comes first, so that a repeat is refused with `job-finished`, whatever else has changed. */
  #line(fields: string, changes = ''): string {
    const { id, queue, token } = this.job
    return `{"then":[{"finishJob":${JSON.stringify(id)},"queue":"${queue}","token":${token}${fields}}${changes}]}`
  }
}

/** A proxy answers like this while the sidecar restarts. */
function mayBeFromProxy({ code, status }: SidecarError): boolean {
  return code === 'malformed-answer' && status >= 500
}

/** Includes the cause, because messages such as "fetch failed" say little. */
function messageOf(error: unknown, depth = 0): string {
  if (!(error instanceof Error)) return typeof error === 'string' && error !== '' ? error : inspect(error)
  const cause = error.cause === undefined || depth === 3 ? '' : `: ${messageOf(error.cause, depth + 1)}`
  return `${error.message || error.name}${cause}`
}
