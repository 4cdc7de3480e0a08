// Programs often do not await `job.log()` or `job.updateProgress()`. On Redis, those still take effect in their order,
// and before the job ends. So the edits of one job in this process take turns, and a finish waits for them.

import type { SidecarQueue } from './sidecar-queue.ts'

interface Turn {
  /** Resolves after the edit, also when it fails. */
  readonly end: Promise<void>
  readonly act: () => Promise<unknown>
}

const lastTurns = new Map<string, Turn>()

export function inTurn<Result>(queue: SidecarQueue, subject: string, act: () => Promise<Result>): Promise<Result> {
  const key = keyOf(queue, subject)
  const result = (lastTurns.get(key)?.end ?? Promise.resolve()).then(act)
  const leave = () => {
    if (lastTurns.get(key) === turn) lastTurns.delete(key)
  }
  const turn: Turn = { end: result.then(leave, leave), act }
  lastTurns.set(key, turn)
  return result
}

/** The edit of this job that was begun last, unless it has ended. */
export function lastEditOf(queue: SidecarQueue, id: string): Turn | undefined {
  return lastTurns.size === 0 ? undefined : lastTurns.get(keyOf(queue, id))
}

function keyOf({ storeName }: SidecarQueue, subject: string): string {
  return `${storeName} ${subject}`
}
