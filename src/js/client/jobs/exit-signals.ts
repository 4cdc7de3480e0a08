// Stops workers on SIGTERM and SIGINT. A listener keeps Node from ending the process, so the signal is sent again
// afterwards, unless the application listens too.

import { constants } from 'node:os'
import { isMainThread } from 'node:worker_threads'
import { plural } from '../../../common/words.ts'
import { nowMs } from '../clock.ts'

type Stop = (options?: { readonly graceMs: number }) => Promise<void>
type Registered = Stop & { readonly countJobs: () => number }

const signals = ['SIGTERM', 'SIGINT'] as const
/** A terminal signals the whole process group, and npm or tsx pass their own copy on. A person needs longer. */
const copyWithinMs = 500
const globals = globalThis as unknown as Record<symbol, unknown>
const name = Symbol.for('raft-sidecar: exit signals')

// Two copies of this package share one listener, because each would take the other's for that of the application.
globals[name] ??= { stops: new Set(), listener: onSignal }
const { stops, listener } = globals[name] as { readonly stops: Set<Registered>; readonly listener: typeof onSignal }

const isCopy = copyDetector()
/** Signals that the application has left to this file. */
let count = 0
let hasWarned = false

/** Returns the function that undoes this. */
export function stopBeforeExit(stop: Stop, countJobs: () => number): () => void {
  if (!isMainThread) warnOfThread()
  // It comes first, because a listener that was added with `once` is gone after its turn.
  if (stops.size === 0) for (const signal of signals) process.prependListener(signal, listener)
  const registered = Object.assign((options?: Parameters<Stop>[0]) => stop(options), { countJobs })
  stops.add(registered)
  return () => {
    if (stops.delete(registered) && stops.size === 0) stopListening()
  }
}

/** Returns a function to call for each signal. It says whether the signal only repeats the one just before. */
export function copyDetector(): () => boolean {
  let firstMs = Number.NEGATIVE_INFINITY
  return () => {
    if (nowMs() - firstMs < copyWithinMs) return true
    firstMs = nowMs()
    return false
  }
}

/** Ends the process as the signal would. Nothing may listen to it any more. */
export function endBy(signal: NodeJS.Signals): void {
  // The kernel drops a signal to the first process of a container, unless that process handles it.
  if (process.pid === 1) process.exit(128 + constants.signals[signal])
  process.kill(process.pid, signal)
}

function warnOfThread(): void {
  if (hasWarned) return
  hasWarned = true
  process.emitWarning(
    'raft-sidecar cannot stop its workers on SIGTERM and SIGINT, because a worker thread gets no signals. Pass the signal on from the main thread, call worker.stop(), and give stopOnSignals: false.',
  )
}

function stopListening(): void {
  for (const signal of signals) process.off(signal, listener)
}

/** The first signal gives running jobs their grace. The second one releases them, and the third waits for nothing. */
async function onSignal(signal: NodeJS.Signals): Promise<void> {
  if (isCopy()) return
  const isHandled = process.listenerCount(signal) > 1 + passiveListeners()
  if (!isHandled) count++
  if (signal === 'SIGINT' && count < 2) tellOfWait(isHandled)
  const stopped = Promise.all([...stops].map((stop) => stop(count < 2 ? undefined : { graceMs: 0 })))
  if (isHandled) return
  if (count < 3) await stopped
  stopListening()
  endBy(signal)
}

/** A person has pressed Ctrl-C, and would otherwise think that the process hangs. */
function tellOfWait(isHandled: boolean): void {
  const jobs = [...stops].reduce((sum, { countJobs }) => sum + countJobs(), 0)
  const advice = isHandled ? '' : '. Press Ctrl-C again to stop now, which costs no attempt'
  if (jobs > 0) console.error(`raft-sidecar: Waiting for ${plural(jobs, 'running job')}${advice}`)
}

/** Many packages load signal-exit, which also ends the process only if it is the last listener. */
function passiveListeners(): number {
  const emitters = [globals[Symbol.for('signal-exit: emitter')], Object(process).__signal_exit_emitter__]
  return emitters.reduce((sum, emitter) => sum + (emitter?.count ?? 0), 0)
}
