import type { Clock } from '../../node/ports.ts'

/** How long a stopping node waits for a request in progress, or for a save. */
export const stopTimeoutMs = 2000

/** Resolves when the work ends or the time-out is over. The work continues after the time-out. */
export async function atMost(timeoutMs: number, work: Promise<unknown>, clock: Pick<Clock, 'after'>): Promise<void> {
  let cancel = () => {}
  const timeout = new Promise<void>((resolve) => {
    cancel = clock.after(timeoutMs, resolve)
  })
  await Promise.race([work, timeout]).finally(cancel)
}
