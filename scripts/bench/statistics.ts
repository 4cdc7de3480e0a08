// Statistics of repeated measurements on a machine that other work disturbs.

/**
 * A median, and the range that holds the true median in 95 of 100 runs. With fewer than six values, both ends of the
 * range are NaN.
 */
export interface Estimate {
  readonly median: number
  readonly low: number
  readonly high: number
}

/** Assumes nothing about the distribution: each value is as likely below the true median as above it. */
export function estimate(values: readonly number[]): Estimate {
  const sorted = Float64Array.from(values).sort()
  const margin = sorted.length < 6 ? Number.NaN : outsideRange(sorted.length)
  const at = (index: number) => sorted[index] ?? Number.NaN
  const middle = (sorted.length - 1) / 2
  return {
    median: (at(Math.floor(middle)) + at(Math.ceil(middle))) / 2,
    low: at(margin),
    high: at(sorted.length - 1 - margin),
  }
}

/** How many of `count` values are outside the range at each end, by the binomial distribution. */
function outsideRange(count: number): number {
  let chance = 0.5 ** count
  let total = chance
  for (let outside = 0; ; outside++) {
    chance *= (count - outside) / (outside + 1)
    total += chance
    if (total > 0.025) return outside
  }
}

export function percentile(sorted: Float64Array, share: number): number {
  return sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * share))] ?? Number.NaN
}
