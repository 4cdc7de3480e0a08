// The timeout of a promise.

/** The node and the client pass their own clocks. */
interface Timers {
  /** Runs once after a delay. The returned function cancels it. */
  readonly after: (delayMs: number, run: () => void) => () => void
}

const realTimers: Timers = {
  after(delayMs, run) {
    const timer = setTimeout(run, delayMs)
    return () => clearTimeout(timer)
  },
}

/** Settles like the work, or resolves with undefined after the timeout. The work then continues. */
export async function atMost<T>(timeoutMs: number, work: Promise<T>, timers = realTimers): Promise<T | undefined> {
  const timeout = Promise.withResolvers<undefined>()
  const cancel = timers.after(timeoutMs, () => timeout.resolve(undefined))
  return await Promise.race([work, timeout.promise]).finally(cancel)
}
