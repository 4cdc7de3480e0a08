// A cluster takes a limited number of new idempotency keys in a minute, and the client retries a refusal. So a load
// begins only when all its keys fit. Otherwise its rate would depend on how many keys the loads before it have left.

/** The default of MAX_IDEMPOTENCY_KEYS. */
export const keysPerMinute = 250_000

/** A minute, and a margin because the cluster counts by the time of its log. */
const keptMs = 62_000

export interface UsedKeys {
  readonly count: number
  readonly endedMs: number
}

/** The earliest time at which `count` more keys fit. `used` has the earlier loads, oldest first. */
export function roomAtMs(used: readonly UsedKeys[], count: number): number {
  let total = count
  for (const load of used.toReversed()) {
    total += load.count
    if (total > keysPerMinute) return load.endedMs + keptMs
  }
  return 0
}
