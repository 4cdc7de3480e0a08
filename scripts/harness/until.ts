// Waits for a condition, with a time-out that grows with the load of the machine.

/** Pauses between two polls. They grow, so that a long wait does not take the processor from the awaited process. */
const firstPauseMs = 5
const longestPauseMs = 100

/**
 * Time-out of a condition on an idle machine. It is far longer than any condition needs, and only ends tests that hang.
 */
const patienceMs = 60_000

type Probe<T> = () => T | null | undefined | false | Promise<T | null | undefined | false>

/**
 * Polls until `probe` returns something other than null, undefined or false. A time-out names `what`, or quotes the
 * probe. It counts the pauses, and they last longer when processes wait for a processor.
 */
export async function until<T>(...given: [what: string, probe: Probe<T>] | [probe: Probe<T>]): Promise<T> {
  const [what, probe] = given.length === 2 ? given : [String(given[0]), given[0]]
  for (let pausedMs = 0, pauseMs = firstPauseMs; pausedMs < patienceMs; pausedMs += pauseMs) {
    const found = await probe()
    if (found !== null && found !== undefined && found !== false) return found
    await new Promise((resolve) => setTimeout(resolve, pauseMs))
    pauseMs = Math.min(pauseMs * 1.3, longestPauseMs)
  }
  throw new Error(`Timed out waiting for ${what}`)
}
