// Checks that commands were applied once: compares the state after a disturbance with the state that the same commands
// give without it. This needs an application that restores snapshots correctly, and whose snapshots of the same state
// are equal.

import { Failure } from './finding.ts'
import type { TakenSnapshot } from './hooks.ts'
import type { Subject } from './subject.ts'

/** A snapshot of the state before a disturbance. Null: it cannot be used for a comparison. */
export async function snapshotBefore(subject: Subject): Promise<TakenSnapshot | null> {
  return subject.restoresWell && (await subject.snapshotsAreRepeatable()) ? await subject.snapshot() : null
}

/** Restores the earlier snapshot and applies the commands after it again. The result must be the current state. */
export async function expectOnce(subject: Subject, earlier: TakenSnapshot | null, what: string): Promise<void> {
  if (earlier === null) return
  const disturbed = await subject.snapshot()
  await subject.restore(earlier)
  await subject.settle()
  const undisturbed = await subject.snapshot()
  if (disturbed.body.equals(undisturbed.body)) return
  throw new Failure(
    `${what}: the state differs from that after applying each command once. Compare the index of every command with the position, in the same transaction`,
  )
}
