// An operator who follows the advice of the status, when the log no longer has the commands that a listener asks for.

import type { Member } from '../member.ts'

/** A listener stays blocked unless it has had a gap, whose cause was checked, or has lost its own data. */
export function followAdvice({ node, listener }: Member, others: readonly Member[]): void {
  if (!listener?.hasMissed && !listener?.hasGoneBack) return
  const blocked = node?.status().listener?.blocked ?? ''
  const [, stated, advised] = /is at (\d+),.* set its position to (\d+).* to accept the gap/.exec(blocked) ?? []
  if (Number(stated) !== listener.position) return
  const least = Math.max(Number(advised), listener.position + 1)
  const working = others.find((other) => (other.listener?.position ?? 0) >= least)?.listener
  if (working) listener.restore(working.database)
  else listener.rebuild(Number(advised))
}
