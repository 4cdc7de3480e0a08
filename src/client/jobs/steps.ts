// The steps, sleeps, children and progress of one attempt. Only an attempt that uses one of them has this object.
//
// A sleep, or a wait for children, ends the attempt as soon as no other step is in progress. So in
// `Promise.all([step(…), children(…), sleep(…)])`, the step is saved and the children are added first. The cluster
// learns of the end only when the handler has returned. So the job never runs twice at once, and its slot is free.

import { AsyncLocalStorage } from 'node:async_hooks'
import { setMaxListeners } from 'node:events'
import { inspect } from 'node:util'
import type { Job } from '../answers.ts'
import type { Caller } from '../calls/caller.ts'
import type { OnError } from '../calls/reports.ts'
import { jsonOf } from '../calls/request.ts'
import { type Deferred, deferred } from '../calls/waiting.ts'
import { type Duration, durationText, millisecondsOf, partsOf, type TransactionChange } from '../changes.ts'
import { afterTurn, type Cancel, inBackgroundAfter, nextTurn } from '../clock.ts'
import { hasCode, JobError, ownError, SidecarError } from '../error.ts'
import type { TransactionResponse, Transactions } from '../transactions.ts'
import { type ChildInfo, isOpen, listChildren, missingAdds, refuseWrongChildren, resultsOf } from './children.ts'
import type { ChildJob, StepContext } from './context.ts'
import { causesOf, errorTextOf } from './error-text.ts'
import { Changes, isFinal, metaLineOf, runningText, type Suspension } from './outcomes.ts'
import { Progress } from './progress.ts'
import { Resends } from './resends.ts'
import { currentTrace } from './trace.ts'

/** What the attempts of one worker share. */
export interface WorkerParts {
  readonly caller: Caller
  readonly transactions: Transactions
  readonly report: OnError
}

interface Owner {
  readonly job: Job
  readonly signal: AbortSignal
  abort(reason: SidecarError): void
}

/** A call that needs the end of the attempt. `durationMs` is null for children. */
interface Wait {
  readonly name: string
  readonly durationMs: number | null
  readonly ended: Deferred<never>
}

/** The work of a step. */
interface Work {
  readonly steps: Steps
  readonly name: string
  readonly changes: Changes
  isRunning: boolean
}

const stepPrefix = 'step:'
/** The name of an entry of the meta has at most 200 characters. */
const maxNameLength = 200 - stepPrefix.length
const pageSize = 1000
/** About as many children as one entry of the log takes. */
const partsAtOnce = 7
const progressTimeoutMs = 5000
const lingeringMs = 10_000

/** It is enabled only while works run, because before Node 24 it slows down every promise of the process. */
const currentWork = new AsyncLocalStorage<Work>()
let runningWorks = 0

export class Steps {
  /** Set when a sleep, children or a snooze have ended the attempt. */
  suspension: Suspension | null = null
  readonly #owner: Owner
  readonly #parts: WorkerParts
  readonly #names = new Set<string>()
  readonly #waits: Wait[] = []
  /** The step of each ChildrenError of this attempt. */
  readonly #failedSteps = new Map<unknown, string>()
  /** Calls that work or write. */
  #inProgress = 0
  /** Set when the handler has returned. Resolves when no call is in progress. */
  #closing: Deferred<void> | null = null
  #progress: Progress | undefined
  #cancelWarning: Cancel | undefined

  constructor(owner: Owner, parts: WorkerParts) {
    this.#owner = owner
    this.#parts = parts
    const { signal } = owner
    // Each call in progress adds a listener.
    setMaxListeners(0, signal)
    signal.addEventListener('abort', () => this.#rejectWaits(signal.reason), { once: true })
  }

  /** The changes of the step whose work calls this. A later attempt skips that work, so the finish would lack them. */
  get changesOfStep(): Changes | undefined {
    return this.#work?.changes
  }

  async step(name: string, work: (context: StepContext) => unknown): Promise<unknown> {
    if (this.#isOver) return await this.#refuse()
    const saved = this.#claim('step', name)
    if (typeof work !== 'function')
      throw new TypeError(`Cannot run the step ${JSON.stringify(name)}: give its work as a function`)
    if (saved !== undefined) return Object(saved).result
    return await this.#track(async () => {
      const changes = new Changes()
      const result = await this.#runWork({ steps: this, name, changes, isRunning: true }, work)
      return await this.#save(name, result, changes)
    })
  }

  /** It is saved together with the end of the attempt. So a saved sleep is over, whatever this machine's clock says. */
  async sleep(name: string, duration: Duration): Promise<void> {
    if (this.#isOver) return await this.#refuse()
    const durationMs = millisecondsOf('sleep', duration)
    if (this.#claim('sleep', name) !== undefined) return
    await this.#wait(name, durationMs)
  }

  async children(name: string, jobs: readonly ChildJob[]): Promise<unknown[]> {
    if (this.#isOver) return await this.#refuse()
    this.#claim('children', name)
    refuseWrongChildren(name, jobs)
    if (jobs.length === 0) return []
    const ended = await this.#track(() => this.#completeChildren(name, [...jobs]))
    if (ended === null) return await this.#wait(name, null)
    try {
      return resultsOf(name, ended)
    } catch (error) {
      this.#failedSteps.set(error, name)
      throw error
    }
  }

  async snooze(duration: Duration): Promise<never> {
    if (!this.#isOver) this.#suspend('the snooze', { snooze: durationText(millisecondsOf('snooze', duration)) })
    return await this.#refuse()
  }

  /** A late call does nothing, because it often comes from a timer or a stream. */
  async progress(value: unknown): Promise<void> {
    if (this.#isOver) return
    const { caller, transactions, report } = this.#parts
    const { job } = this.#owner
    const text = jsonOf(caller.json, value ?? null)
    this.#progress ??= new Progress(
      (text) => transactions.sendForAttempt(metaLineOf(job, 'progress', text), { timeoutMs: progressTimeoutMs }),
      (error) => report(explained('Cannot save the progress', error), job),
    )
    await this.#progress.set(text)
  }

  /** The step whose failed children have caused this error. */
  failedStepOf(error: unknown): string | undefined {
    if (this.#failedSteps.size === 0) return undefined
    return this.#failedSteps.get(causesOf(error).find((cause) => this.#failedSteps.has(cause)))
  }

  /**
   * Call it when the handler has returned. It waits for the steps that still run, such as the neighbours of a failed
   * one in `Promise.all`. So they are saved, and do not run beside the next attempt.
   */
  async close(): Promise<void> {
    this.#closing = deferred()
    this.#rejectWaits(returnedError())
    if (this.#inProgress > 0) await this.#closing.promise
    this.#cancelWarning?.()
    await this.#progress?.close()
  }

  get #isOver(): boolean {
    return this.#owner.signal.aborted || (this.#closing !== null && this.#work === undefined)
  }

  get #work(): Work | undefined {
    const work = currentWork.getStore()
    return work?.steps === this && work.isRunning ? work : undefined
  }

  /** It takes a turn, so that a handler that catches and repeats in a loop does not block the process. */
  async #refuse(): Promise<never> {
    await nextTurn()
    throw this.#owner.signal.reason ?? returnedError()
  }

  /** Returns what an earlier attempt has saved under the name. */
  #claim(call: 'step' | 'sleep' | 'children', name: string): unknown {
    const cannot = `Cannot call ${call} with the name ${inspect(name, { maxStringLength: maxNameLength })}`
    if (typeof name !== 'string' || name === '' || name.length > maxNameLength || /[\p{Cc}\p{Surrogate}]/u.test(name))
      throw new TypeError(`${cannot}: give a string of 1 to ${maxNameLength} characters, without control characters`)
    if (this.#names.has(name))
      throw new TypeError(`${cannot} twice: give each step, sleep and children its own name, in a loop with a number`)
    // The wait and the step would wait for each other.
    const outer = call === 'step' ? undefined : this.#work
    if (outer !== undefined)
      throw new TypeError(`${cannot} within the step ${JSON.stringify(outer.name)}: call it before or after the step`)
    this.#names.add(name)
    return this.#owner.job.meta?.[stepPrefix + name]
  }

  async #track<Value>(act: () => Promise<Value>): Promise<Value> {
    this.#inProgress++
    try {
      return await act()
    } finally {
      if (--this.#inProgress === 0) this.#closing?.resolve()
      this.#suspendSoon()
    }
  }

  // Steps

  async #runWork(work: Work, act: (context: StepContext) => unknown): Promise<unknown> {
    const { signal } = this.#owner
    function onFinish(...changes: readonly TransactionChange[]): void {
      if (!work.isRunning && !signal.aborted)
        throw new TypeError('Cannot add changes to a step that is finished: call onFinish before its work returns')
      work.changes.add(changes)
    }
    runningWorks++
    try {
      return await currentWork.run(work, act, { signal, onFinish })
    } finally {
      work.isRunning = false
      if (--runningWorks === 0) currentWork.disable()
    }
  }

  /** Resolves with the result as later attempts will get it. */
  async #save(name: string, result: unknown, changes: Changes): Promise<unknown> {
    const { caller } = this.#parts
    const { job, signal } = this.#owner
    const what = `the step ${JSON.stringify(name)}`
    const entry = stepPrefix + name
    // A repeat fails this condition if an earlier copy has arrived.
    const isFirst = `,${JSON.stringify({ job: job.id, queue: job.queue, lacksMeta: entry })}`
    let line: string
    let saved: unknown
    signal.throwIfAborted()
    try {
      const text = result === undefined ? '{}' : `{"result":${jsonOf(caller.json, result)}}`
      saved = Object(caller.json.parse(text)).result
      line = metaLineOf(job, entry, text, isFirst, changes.text(caller.json))
    } catch (cause) {
      const reason = `its result or a change of onFinish is not JSON: ${errorTextOf(cause).error}`
      throw new JobError(`Cannot save ${what}: ${reason}`, { retryIn: 'never' })
    }
    const { failed } = await this.#write(what, line)
    if (failed?.condition === 0) this.#passedOn()
    return saved
  }

  /** Sends a transaction whose repeat changes nothing, until the cluster has it or the attempt is over. */
  async #write(what: string, line: string): Promise<TransactionResponse> {
    const { job, signal } = this.#owner
    const resends = new Resends(what, (error) => this.#parts.report(error, job))
    for (;;) {
      try {
        return await this.#parts.transactions.sendForAttempt(line, { signal })
      } catch (error) {
        signal.throwIfAborted()
        if (hasCode(error, 'client-closed')) throw error
        // Another attempt would repeat the work, and most likely end the same way.
        if (isFinal(error) || hasCode(error, 'job-passed-on') || hasCode(error, 'job-finished'))
          throw new JobError(`Cannot save ${what}: ${(error as SidecarError).message}`, { retryIn: 'never' })
        await resends.pauseAfter(error)
      }
    }
  }

  /** The event of the session may come later than the refusal. */
  #passedOn(): never {
    this.#owner.abort(ownError('job-passed-on', 'The job was cancelled or passed on'))
    throw this.#owner.signal.reason
  }

  // Children

  /** Adds those that are missing. Resolves with all children if they have ended, and otherwise with null. */
  async #completeChildren(step: string, jobs: readonly ChildJob[]): Promise<readonly ChildInfo[] | null> {
    const { caller } = this.#parts
    const { job, signal } = this.#owner
    const what = `the children ${JSON.stringify(step)}`
    const trace = currentTrace()
    const found: ChildInfo[] = []
    const path = `/v1/jobs/${encodeURIComponent(job.queue)}/${encodeURIComponent(job.id)}`
    const options = { step, pageSize, signal, timeoutMs: Number.POSITIVE_INFINITY }
    for await (const child of listChildren(caller, path, options)) found.push(child)
    const count = (found.at(-1)?.position ?? -1) + 1
    if (count > jobs.length) {
      const difference = `an earlier attempt has added ${count}, and this one has ${jobs.length}`
      throw new TypeError(`Cannot wait for ${what}: ${difference}. Make the list from the job's data or from a step`)
    }
    if (found.length === jobs.length) return found.some(isOpen) ? null : found
    const parts = [...partsOf(missingAdds(caller.json, job, step, jobs, found, trace))]
    // Parts that travel together may overtake each other, but the children of a group must keep their order.
    const atOnce = jobs.some(({ group }) => group !== undefined) ? 1 : partsAtOnce
    while (parts.length > 0) {
      const writes = parts.splice(0, atOnce).map(async (part) => {
        const positions = `positions ${part[0]?.position} to ${part.at(-1)?.position}`
        const line = `{"if":[${runningText(job)}],"then":[${part.map(({ text }) => text).join(',')}]}`
        if (!(await this.#write(`${what} (${positions})`, line)).succeeded) this.#passedOn()
      })
      for (const write of await Promise.allSettled(writes)) if (write.status === 'rejected') throw write.reason
    }
    return null
  }

  // The end of the attempt

  #wait(name: string, durationMs: number | null): Promise<never> {
    if (this.#isOver) return this.#refuse()
    const ended = deferred<never>()
    this.#waits.push({ name, durationMs, ended })
    this.#suspendSoon()
    return ended.promise
  }

  #rejectWaits(reason: unknown): void {
    for (const { ended } of this.#waits.splice(0)) ended.reject(reason)
  }

  /** The handler gets a turn to begin the step that follows a finished one. */
  #suspendSoon(): void {
    if (this.#waits.length === 0 || this.#inProgress > 0) return
    afterTurn(() => {
      if (this.#waits.length === 0 || this.#inProgress > 0) return
      const sleeps = this.#waits.flatMap(({ name, durationMs }) => (durationMs === null ? [] : { name, durationMs }))
      // Children continue during a sleep, and the next attempt waits for those that are still open.
      const [longest] = sleeps.sort((a, b) => b.durationMs - a.durationMs)
      if (longest === undefined) return this.#suspend('the wait for children', { waitForChildren: true })
      const until = new Date(Date.now() + longest.durationMs).toJSON()
      const meta = Object.fromEntries(sleeps.map(({ name }) => [stepPrefix + name, { until }]))
      const fields = { snooze: durationText(longest.durationMs), leaveGroup: true, meta }
      this.#suspend(`the sleep ${JSON.stringify(longest.name)}`, fields)
    })
  }

  #suspend(what: string, fields: object): void {
    this.suspension = { kind: 'suspended', what, fields }
    this.#cancelWarning = inBackgroundAfter(lingeringMs, () => {
      const message = `The handler still runs, so ${what} cannot begin: stop when the signal aborts, and rethrow its reason`
      this.#parts.report(ownError('handler-lingers', message), this.#owner.job)
    })
    this.#owner.abort(ownError('job-suspended', `The attempt has ended for ${what}: let this error pass`))
  }
}

function returnedError(): TypeError {
  return new TypeError('Cannot continue a job whose handler has returned: await each step, sleep and children')
}

function explained(what: string, error: unknown): unknown {
  if (!(error instanceof SidecarError)) return error
  return new SidecarError(`${what}: ${error.message}`, { ...error, cause: error.cause })
}
