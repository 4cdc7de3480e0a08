// Makes a workflow repeat the steps and waits of its earlier runs before it may start a new one.
//
// Suppose that a release adds `check-stock` before `ship`, and forgets to raise its version. An order that has shipped
// reaches `check-stock` while `ship` is missing. The new step waits, `ship` is never called, and the job is held: it
// pauses and tries again later. Unchanged code waits too, when one branch has new work and another still replays. In
// that case, the replaying branch soon makes the missing calls.
//
// Unchanged code skips the steps in the work of a saved step. So only steps with the mark `sure` count as missing.
//
// Release 0.12 also left the mark off every call that followed an unsaved error. Repeating the failed step of such a
// job could pay for an order twice. So if a job has an unmarked step, all calls that cannot be nested count too.

import { type Deferred, deferred } from '../../calls/waiting.ts'
import { type Cancel, inBackgroundAfter } from '../../clock.ts'
import type { HoldRequest } from './hold.ts'
import { placeOf } from './patience.ts'
import type { HandlerRun } from './run.ts'
import { hasSaved } from './version.ts'

export const adviceForPath =
  "If the steps have changed, raise the worker's `version`, and keep the old steps for older jobs. " +
  'If some have taken the new path meanwhile, recognise them with `saved`. ' +
  "If the job's data was edited, put the old data back. " +
  'If the steps are the same, move the code whose result differs between runs into a step, or cancel the job. ' +
  'Cancelling undoes no finished step, and reports the messages that the job has not read'

/** The kind of a workflow call. A step and a wait with the same name are different calls. */
export type WorkflowCallKind = 'step' | 'children' | 'wait'

/** Where a run of the handler has stalled or ended, for the message that says why the job cannot continue. */
export interface StopPoint {
  /** What the handler has done, such as `returned`. */
  readonly action: string
  /** Extra text for the message that says why the job is held. */
  readonly detail?: string
  /** The step or wait that the handler has reached. Without it, the held job names the skipped call as its step. */
  readonly step?: string
}

/** Tracks the steps and waits that earlier runs have called, and that this run has not repeated yet. */
export class MissingCalls {
  /** The names of the new calls that wait until the missing calls are made, in call order. */
  readonly blocked: string[] = []
  readonly #run: HandlerRun
  /** The names of the calls that earlier runs have made and this run has not, by `keyOf`. */
  readonly #missing = new Map<string, string>()
  #allMade: Deferred<void> | undefined
  #stall: { readonly key: string; readonly place: string; readonly cancel: Cancel } | undefined

  constructor(run: HandlerRun) {
    this.#run = run
    const { records, owner } = run
    const add = (kind: WorkflowCallKind, name: string) => this.#missing.set(keyOf(kind, name), name)
    const steps = [...records.ofKinds(['success', 'failure', 'tries', 'childList'])]
    for (const { kind, name, isSure } of steps)
      if (isSure || kind === 'tries' || kind === 'childList') add(kind === 'childList' ? 'children' : 'step', name)
    if (steps.some(({ isSure, isSleep }) => !isSure && !isSleep)) {
      const ended = [...steps.filter(({ isSleep }) => isSleep), ...records.ofKinds(['waitEnd', 'anyEnd'])]
      const open = owner.job.waits?.filter(({ kind }) => kind === 'sleep' || kind === 'message') ?? []
      for (const { name } of [...ended, ...open]) add('wait', name)
    }
    const waits = records.get('pin', '')?.waits
    // Skip a listed wait that has no record. A job that started over before cluster version 12 is stored without its
    // waits, but with this list.
    if (Array.isArray(waits))
      for (const name of waits) if (typeof name === 'string' && hasSaved(owner.job, name)) add('wait', name)
  }

  /** Number of steps and waits of earlier runs that this run has not repeated yet. */
  get count(): number {
    return this.#missing.size
  }

  /** Records that this run has made the call. Once no call is missing, the blocked calls continue. */
  made(kind: WorkflowCallKind, name: string): void {
    if (this.count === 0) return
    const key = keyOf(kind, name)
    if (this.#stall?.key === key) this.#run.parts.patience.callHasCome(this.#stall.place)
    this.moved()
    this.#missing.delete(key)
    if (this.count === 0) this.#allMade?.resolve()
  }

  /** Resolves when this run has repeated all calls of earlier runs. Call it only while calls are missing. */
  untilAllMade(): Promise<void> {
    this.#allMade ??= deferred()
    return this.#allMade.promise
  }

  /**
   * Reports that none of the handler's calls can continue. Calls `hold` after a delay, unless the run makes progress
   * first.
   */
  stalled({ action, detail = '', step }: StopPoint, hold: (hold: HoldRequest) => void): void {
    const { patience } = this.#run.parts
    const [key, missing] = this.#missing.entries().next().value as [string, string]
    const place = placeOf(action, key)
    // Wait for the missing call at most a quarter of the time left of `maxRun`, because a timeout would use up an
    // attempt.
    const patienceMs = Math.min(patience.msAt(place), (this.#run.owner.job.runLeftMs ?? Number.POSITIVE_INFINITY) / 4)
    const cancel = inBackgroundAfter(patienceMs, () => {
      patience.waitedInVain(place, patienceMs)
      const skipped = `${JSON.stringify(missing)}, which an earlier run has called`
      hold({ reason: `the handler has ${action} without calling ${skipped}${detail}`, step: step ?? missing })
    })
    this.moved()
    this.#stall = { key, place, cancel }
  }

  /** Records that the run has made progress, which cancels the timer that `stalled` has started. */
  moved(): void {
    this.#stall?.cancel()
    this.#stall = undefined
  }

  /** Rejects the calls that wait for missing calls with this error, because the run is over. */
  giveUp(error: Error): void {
    this.moved()
    this.#missing.clear()
    this.#allMade?.reject(error)
  }
}

/** Returns the map key of a call. It includes the kind, because a step and a wait may have the same name. */
function keyOf(kind: WorkflowCallKind, name: string): string {
  return `${kind} ${name}`
}
