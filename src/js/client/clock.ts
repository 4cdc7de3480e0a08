// The timers and the clock of the client. They are real while the application's tests fake time, because the sidecar
// keeps real time. No other file of the client may use `setTimeout`, `setImmediate`, `performance` or `hrtime`.

import { Socket } from 'node:net'
import { performance } from 'node:perf_hooks'
import timers from 'node:timers'
import { scheduler } from 'node:timers/promises'
import { MessageChannel } from 'node:worker_threads'

export type Cancel = () => void

// Copy the real timers now. Test tools later replace the globals, and some also the exports of node:timers.
const { setTimeout, clearTimeout, setImmediate } = timers
const { nextTick } = process
/**
 * Whether the timers are real. They are fake if a test runner's set-up file has faked them before this file was loaded.
 * In a Cloudflare Worker, the real `setImmediate` is a bound function.
 */
const areReal = Object.entries({ setTimeout, clearTimeout, setImmediate }).every(
  ([name, timer]) => timer.name.replace(/^bound /, '') === name && !('clock' in timer),
)

/** The longest delay that Node's timers support, 24 days. With a longer delay, they fire immediately. */
const longestTimerMs = 2 ** 31 - 1

/** Test tools may put a fake `now` on `performance` itself. The real one is on its prototype, except under Bun. */
const prototype: Partial<typeof performance> = Object.getPrototypeOf(performance)

/** Milliseconds since the start of the process. */
export function nowMs(): number {
  return (prototype.now ?? performance.now).call(performance)
}

const { bigint: hostNs } = process.hrtime
/**
 * Returns the machine's monotonic clock minus `nowMs`. `nowMs` is read first, so a delay between the readings can only
 * enlarge the offset. That is safe, because the client then expects its locks to expire earlier.
 */
const readOffsetMs = () => -nowMs() + Number(hostNs()) / 1e6
/**
 * Whether `hrtime` is the machine's clock. Under Bun, Deno and fake timers, it starts at 0 with the process instead.
 */
const hasHostClock = readOffsetMs() > 1000

/** CLOCK_MONOTONIC, which all processes of a machine share, minus `nowMs`. Null when `hrtime` is another clock. */
export function hostOffsetMs(): number | null {
  return hasHostClock ? readOffsetMs() : null
}

/** Calls the function after this time, or never if it is more than 24 days. Keeps the process alive until then. */
export function after(delayMs: number, act: () => void): Cancel {
  return start(delayMs, act, true)
}

/** Like `after`, but the process may end meanwhile. */
export function inBackgroundAfter(delayMs: number, act: () => void): Cancel {
  return start(delayMs, act, false)
}

/** Calls the function like `setImmediate`, after the event loop has handled pending I/O, even under fake timers. */
export function afterTurn(act: () => void): void {
  if (areReal) setImmediate(act)
  else void scheduler.yield().then(act)
}

/** Calls the function when the code that promises have woken has run, and before any timer or I/O. */
export function afterMicrotasks(act: () => void): void {
  void Promise.resolve().then(() => nextTick(act))
}

/** Resolves after the event loop has handled pending I/O, like `setImmediate`. */
export function nextTurn(): Promise<void> {
  return new Promise(afterTurn)
}

export function keepProcessAlive(): Cancel {
  let cancel = after(longestTimerMs, function renew() {
    cancel = after(longestTimerMs, renew)
  })
  return () => cancel()
}

/** Starts a timer that works even under fake timers, and returns the function that cancels it. */
function start(delayMs: number, act: () => void, keepsAlive: boolean): Cancel {
  if (delayMs > longestTimerMs) return () => {}
  if (!areReal) return startWithoutTimers(delayMs, act, keepsAlive)
  const timer = setTimeout(act, Math.max(delayMs, 1))
  if (!keepsAlive) timer.unref()
  return () => clearTimeout(timer)
}

/**
 * Runs a timer on a socket's timeout, which no test tool fakes. That timeout does not keep the process alive, so an
 * open message port does.
 */
function startWithoutTimers(delayMs: number, act: () => void, keepsAlive: boolean): Cancel {
  const port = keepsAlive ? new MessageChannel().port1.on('message', () => {}) : null
  const socket = new Socket()
  const cancel = () => {
    socket.destroy()
    port?.close()
  }
  socket.setTimeout(Math.max(delayMs, 1), () => {
    cancel()
    act()
  })
  return cancel
}
