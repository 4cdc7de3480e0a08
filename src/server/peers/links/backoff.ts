// Delay before the next attempt to connect. Jitter keeps nodes that lost the same peer from retrying in step.

const firstMs = 50
const slowestMs = 500
const refusedMs = 2000

/** A random delay of up to 50 ms after the first failure. The bound doubles up to 500 ms. `random` is in [0, 1). */
export function redialMs(failures: number, random: () => number): number {
  return random() * Math.min(slowestMs, firstMs * 2 ** Math.max(0, failures - 1))
}

/** Delay after a refusal. Only a change of configuration ends a refusal, so the node retries slowly. */
export function refusedBackoffMs(random: () => number): number {
  return refusedMs * (0.5 + random() / 2)
}
