// Checks that commands were applied once: compares the state after a disturbance with the state that the same commands
// give without it. This needs an application that restores snapshots correctly.

import { isDeepStrictEqual } from 'node:util'
import { Failure } from './finding.ts'
import type { FetchedSnapshot } from './hooks.ts'
import type { Subject } from './subject.ts'

/** A snapshot of the state before a disturbance. Null: it cannot be restored. */
export async function snapshotBefore(subject: Subject): Promise<FetchedSnapshot | null> {
  return subject.restoresWell ? await subject.snapshot() : null
}

/** Restores the earlier snapshot and applies the commands after it again. The result must be the current state. */
export async function expectOnce(subject: Subject, earlier: FetchedSnapshot | null, what: string): Promise<void> {
  if (earlier === null) return
  const commands = subject.log.after(earlier.position)
  const next = subject.log.append(4)
  // Where the bytes of a snapshot cannot show a difference, the digest or the results of the next commands may.
  const observe = async () => ({
    snapshot: (await subject.bytesShowState()) ? await subject.snapshot() : null,
    digest: subject.digestsWell && !(await subject.bytesShowState()) ? await subject.hooks.digest() : null,
    results: await subject.take(next),
  })
  const disturbed = await observe()
  await subject.restore(earlier)
  await subject.take(commands)
  if (isDeepStrictEqual(disturbed, await observe())) return
  throw new Failure(
    `${what}: the state differs from that after applying each command once. Compare the index of every command with the position, in the same transaction`,
  )
}
