// Whether a member's listener can stand in for one whose position is unusable.

import type { ListenerStatus } from '../contract.ts'

/** Whether a listener has answered its node, lacks no earlier command, and has no failure. */
export function isInPlace(listener: ListenerStatus | undefined): boolean {
  if (listener?.blocked !== null || listener.probeFailure !== undefined || listener.isStuck) return false
  if (listener.ownPosition !== undefined || listener.missedAgoMs !== null) return false
  return Boolean(listener.lastAnswer) && listener.positionAgeMs !== null
}
