// The timers of Node.js on the virtual clock. As in Node.js, those of one process run in the order of their times.

import type { StandIns } from '../../world/trap.ts'
import type { ScheduledEvent, World } from '../../world/world.ts'
import type { Process, Processes } from './processes.ts'

type Callback = (...args: unknown[]) => void

/** An immediate takes this time, so that the data which has already arrived is read first. */
const turnMs = 0.01

export class Timer {
  readonly #schedule: () => ScheduledEvent
  #event: ScheduledEvent

  constructor(world: World, { owner, machine }: Process, delayMs: number, run: () => void) {
    this.#schedule = () => world.after(owner, delayMs / world.pace / machine.rate, run)
    this.#event = this.#schedule()
  }

  refresh(): this {
    this.cancel()
    this.#event = this.#schedule()
    return this
  }

  cancel(): void {
    this.#event.isCancelled = true
  }

  ref(): this {
    return this
  }

  unref(): this {
    return this
  }
}

export function timerStandIns(world: World, processes: Processes): StandIns {
  const start = (delayMs: number, run: () => void) => new Timer(world, processes.current, delayMs, run)
  const clear = (timer: unknown) => timer instanceof Timer && timer.cancel()
  const callbacks = {
    setTimeout: (run: Callback, delayMs?: number, ...args: unknown[]) => start(wholeMs(delayMs), () => run(...args)),
    setImmediate: (run: Callback, ...args: unknown[]) => start(turnMs, () => run(...args)),
    setInterval(run: Callback, delayMs?: number, ...args: unknown[]) {
      const timer = start(wholeMs(delayMs), () => {
        timer.refresh()
        run(...args)
      })
      return timer
    },
    clearTimeout: clear,
    clearImmediate: clear,
    clearInterval: clear,
  }

  function wait(delayMs: number, value: unknown, signal: AbortSignal | undefined): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const abort = () => {
        timer.cancel()
        reject(Object.assign(new Error('The operation was aborted'), { name: 'AbortError', code: 'ABORT_ERR' }))
      }
      const timer = start(delayMs, () => {
        signal?.removeEventListener('abort', abort)
        resolve(value)
      })
      if (signal?.aborted) abort()
      else signal?.addEventListener('abort', abort)
    })
  }

  return {
    ...callbacks,
    ...Object.fromEntries(Object.entries(callbacks).map(([name, standIn]) => [`timers.${name}`, standIn])),
    'timers/promises.setTimeout': (delayMs?: number, value?: unknown, options?: { signal?: AbortSignal }) =>
      wait(wholeMs(delayMs), value, options?.signal),
    'timers/promises.setImmediate': (value?: unknown) => wait(turnMs, value, undefined),
  }
}

/** Node.js counts whole milliseconds, and takes 1 for any time that it cannot use. */
function wholeMs(delayMs = 1): number {
  return delayMs >= 1 && delayMs < 2 ** 31 ? Math.trunc(delayMs) : 1
}
