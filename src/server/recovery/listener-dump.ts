// Judges `restore --listener-at`: whether a listener can continue from a dump of its database at that position.

import { exitCodes, FatalError } from '../base/errors.ts'
import { decodePart } from '../storage/snapshots/application-part.ts'
import type { RestorePlan } from './restore.ts'

/**
 * Rejects with FatalError unless the restored cluster has every command after `position`, and that command itself.
 * `oldestPosition` is the oldest one that would fit with an earlier backup. `otherwise` is the advice for an old dump.
 */
export async function refuseUnfitDump(
  position: number | undefined,
  { positions, application }: RestorePlan,
  oldestPosition: number | null = null,
  otherwise?: string,
): Promise<void> {
  if (position === undefined) return
  const { first, last } = positions ?? { first: 0, last: 0 }
  const refusal = (why: string, advice: string) => {
    const oldest = oldestPosition ?? first
    const fitting = `A dump fits if its position is ${oldest === last ? last : `between ${oldest} and ${last}`}`
    const message = `Cannot continue a listener from ${position}: ${why}. Nothing was changed. ${fitting}. ${advice}`
    return new FatalError(exitCodes.dataError, message)
  }
  if (position > last)
    throw refusal(
      'its dump has commands that this restore lacks',
      'Use an earlier dump, or add later files of another machine.',
    )
  if (position < first)
    throw refusal(
      'its dump needs commands that this restore lacks',
      otherwise ?? 'Use a later dump, or add earlier backups and their log.',
    )
  if (position === first) return
  // The range also covers indexes of other histories, such as those that an earlier restore has left behind.
  for await (const { index } of (await decodePart(application()))?.kept?.commands ?? []) {
    if (index === position) return
    if (index > position) break
  }
  throw refusal('that entry is not a command of this history, so the dump is from another one', 'Check the position.')
}
