// The two ways in which `work` does a job: it runs a program, or it calls a URL. The result is the whole output,
// unless `--truncate` is given.

import { request as httpRequest, type IncomingHttpHeaders, type IncomingMessage } from 'node:http'
import { request as httpsRequest } from 'node:https'
import type { Readable } from 'node:stream'
import { finished } from 'node:stream/promises'
import { StringDecoder } from 'node:string_decoder'
import { type Job, JobError } from '../../js/client/client.ts'
import { unstorable } from '../../js/client/jobs/outcomes.ts'
import { messageOf } from '../../server/base/errors.ts'
import { cliExitCodes } from '../exit-codes.ts'
import { commandLimit, parseValue } from '../input.ts'
import { toJson } from '../number-text.ts'
import { programFailure } from './find-program.ts'
import type { Guard } from './guard.ts'
import { GuardedProgram } from './guarded-program.ts'
import type { Reports } from './job-reports.ts'

/** Resolves with the result, or a Snooze. Rejects with CliFailure when no job can succeed on this worker. */
export type Handler = (job: Job, signal: AbortSignal, reports: Reports) => Promise<unknown>

/** What `--truncate` keeps. It fits the default of MAX_COMMAND_BYTES even if each byte needs an escape. */
export const truncatedResultBytes = 128 * 1024
export const largeOutputAdvice = 'Write less output, or add --truncate'
/** The sidecar keeps the first 2,000 characters of an error. */
const maxErrorLength = 1900
const killAfterMs = 1000
/** A daemon that the program has started may keep the pipes open indefinitely. */
const drainMs = 1000
/** A wrong header must not hide a job for years. */
const maxRetryAfterMs = 7 * 24 * 60 * 60 * 1000

/** `log` gets the standard error of the programs. With `raw`, a string reaches the program without its quotes. */
export function programHandler(
  guard: Guard,
  command: readonly string[],
  { raw, truncate }: { readonly raw: boolean; readonly truncate: boolean },
  log: (text: string) => void,
): Handler {
  return async (job, signal, reports) => {
    const variables = Object.fromEntries(
      factsOf(job).map(([name, value]) => [`RAFT_JOB_${name.toUpperCase()}`, value.replaceAll('\0', '\uFFFD')]),
    )
    const { child, ended } = new GuardedProgram(guard, command, { streams: 'pipe', variables, signal, killAfterMs })
    const output = new Output(truncate)
    let errors = ''
    // The program need not read its input.
    child.stdin?.on('error', () => {}).end(`${raw && typeof job.data === 'string' ? job.data : toJson(job.data)}\n`)
    child.stdout?.on('data', (chunk: Buffer) => output.add(chunk))
    child.stderr?.setEncoding('utf8').on('data', (text: string) => {
      errors = (errors + text).slice(-maxErrorLength)
      log(text)
    })
    const reported = child.stdio?.[3] as Readable | undefined
    reported?.setEncoding('utf8').on('data', (text: string) => reports.read(text))
    const ending = await ended
    const drain = { signal: AbortSignal.timeout(drainMs) }
    await Promise.allSettled([child.stdout, child.stderr, reported].map((pipe) => pipe && finished(pipe, drain)))
    for (const pipe of child.stdio) pipe?.destroy()
    // The last line may lack its end.
    reports.read('\n')
    // A program may answer SIGTERM with exit code 0, although its work is not done.
    signal.throwIfAborted()
    if (ending.exitCode === 0) return outcomeOf(reports, output)
    const cause = ending.signal === null ? `Exit code ${ending.exitCode}` : `Ended by ${ending.signal}`
    const mayBeMissing = ending.exitCode === cliExitCodes.cannotRun || ending.exitCode === cliExitCodes.programNotFound
    throw (mayBeMissing && programFailure(command[0] ?? '')) || failure(withText(cause, errors))
  }
}

/** Does not use `fetch`, which gives up after five minutes without an answer. */
export function postHandler(url: URL, truncate: boolean): Handler {
  const request = url.protocol === 'https:' ? httpsRequest : httpRequest
  return async (job, signal, reports) => {
    const facts = factsOf(job).map(([name, value]) => [
      `raft-job-${name}`,
      value.replace(/[^!-~]|%/gu, encodeURIComponent),
    ])
    const headers = { 'content-type': 'application/json', ...Object.fromEntries(facts) }
    const output = new Output(truncate)
    let response: IncomingMessage
    try {
      response = await new Promise((resolve, reject) => {
        // A reused connection that the server has just closed would cost the job an attempt.
        request(url, { method: 'POST', headers, signal, agent: false }, resolve)
          .on('error', reject)
          .on('information', (early) => readProgress(early.headers, reports))
          .end(toJson(job.data))
      })
      for await (const chunk of response) output.add(chunk)
    } catch (error) {
      signal.throwIfAborted()
      // The rest of the URL may hold a secret.
      throw failure(`No complete answer from ${url.origin}: ${messageOf(error) || Object(error).code}`)
    }
    const { statusCode = 0 } = response
    const snooze = response.headers['raft-job-snooze']
    if (snooze !== undefined) reports.setSnooze(String(snooze))
    readProgress(response.headers, reports)
    if (snooze !== undefined || (statusCode >= 200 && statusCode < 300)) return outcomeOf(reports, output)
    const retryIn = retryAfterMs(response.headers['retry-after'] ?? '')
    const message = withText(`HTTP ${statusCode}`, output.text.slice(0, maxErrorLength))
    throw failure(message, retryIn === null ? {} : { retryIn })
  }
}

function outcomeOf({ mistake, snooze }: Reports, output: Output): unknown {
  if (mistake !== null) throw failure(mistake)
  return snooze ?? output.result
}

/** Node reads the bytes of a header as Latin-1. */
function readProgress(headers: IncomingHttpHeaders, reports: Reports): void {
  const progress = headers['raft-job-progress']
  if (progress !== undefined) reports.setProgress(Buffer.from(String(progress), 'latin1').toString())
}

/** The stack would show only this file, and nothing of the user's program. */
function failure(message: string, options?: { readonly retryIn?: number | 'never' }): JobError {
  return Object.assign(new JobError(message, options), { stack: '' })
}

function factsOf({ queue, id, name, attempt, group, token }: Job): readonly (readonly [string, string])[] {
  return Object.entries({
    queue,
    id,
    name: name ?? '',
    attempt: String(attempt),
    group: group ?? '',
    token: String(token),
  })
}

function withText(cause: string, text: string): string {
  return text.trim() === '' ? cause : `${cause}: ${text.trim()}`
}

/** The header holds seconds or a date. */
function retryAfterMs(header: string): number | null {
  const dateMs = header.endsWith('GMT') ? Date.parse(header) : Number.NaN
  const waitMs = /^\d+(\.\d+)?$/.test(header) ? Math.ceil(Number(header) * 1000) : dateMs - Date.now()
  return Number.isNaN(waitMs) ? null : Math.min(Math.max(waitMs, 0), maxRetryAfterMs)
}

/** What a program or a server writes. Bytes beyond the limit are only counted. */
class Output {
  readonly #truncate: boolean
  /** One buffer, because a list of tiny chunks would take many times their size. */
  #bytes = Buffer.alloc(0)
  #sizeBytes = 0

  constructor(truncate: boolean) {
    this.#truncate = truncate
  }

  add(chunk: Buffer): void {
    const start = this.#sizeBytes
    this.#sizeBytes += chunk.length
    const limit = this.#truncate ? truncatedResultBytes : commandLimit.bytes
    if (start >= limit) return
    if (this.#sizeBytes > this.#bytes.length)
      this.#bytes = Buffer.concat([this.#bytes], Math.min(2 * this.#sizeBytes, limit))
    chunk.copy(this.#bytes, start)
  }

  get text(): string {
    const bytes = this.#bytes.subarray(0, this.#sizeBytes)
    if (bytes.length === this.#sizeBytes) return bytes.toString().replace(/^\uFEFF|\r?\n$/g, '')
    return `${new StringDecoder().write(bytes)}\n[truncated: the output had ${this.#sizeBytes} bytes]`
  }

  /** Throws if no node could save the result. Another attempt would repeat work that has succeeded. */
  get result(): unknown {
    if (!this.#truncate && this.#sizeBytes > commandLimit.bytes) {
      const reason = `its output of ${this.#sizeBytes} bytes exceeds ${commandLimit.text}. ${largeOutputAdvice}`
      throw failure(unstorable(reason).error, { retryIn: 'never' })
    }
    const { text } = this
    return text === '' ? null : parseValue(text)
  }
}
