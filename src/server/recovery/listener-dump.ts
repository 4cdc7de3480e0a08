// Judges `restore --listener-at`: whether a listener can continue from a dump of its database at that position.

import { explainMisfit, ifNoDumpFits, misfitOf } from '../base/dump-advice.ts'
import { exitCodes, FatalError } from '../base/errors.ts'
import { decodePart } from '../storage/snapshots/application-part.ts'
import type { RestorePlan } from './restore.ts'

/**
 * Rejects with FatalError unless the restored cluster has every command after `position`, and that command itself.
 * `oldestPosition` is the oldest one that would fit with an earlier backup. `wayBack` is more advice for an old dump.
 */
export async function refuseUnfitDump(
  position: number | undefined,
  { positions, skippedPositions, application }: RestorePlan,
  oldestPosition: number | null = null,
  wayBack?: string,
): Promise<void> {
  if (position === undefined || skippedPositions.includes(position)) return
  const { first, last } = positions ?? { first: 0, last: 0 }
  const misfit = misfitOf(position, { first, last })
  const ways = {
    below: `Or add earlier backups and their log. Otherwise ${ifNoDumpFits}`,
    above: 'If another machine has later files, add them',
    inside: null,
  }
  const fitting = { first: oldestPosition ?? first, last }
  const why = explainMisfit(misfit, { subject: 'dump', positions: fitting, otherwise: ways[misfit] })
  const more = misfit === 'below' && wayBack !== undefined ? ` ${wayBack}` : ''
  const refusal = new FatalError(
    exitCodes.dataError,
    `Cannot continue a listener from ${position}. Nothing was changed. ${why}.${more}`,
  )
  if (misfit !== 'inside') throw refusal
  if (position === first) return
  // The range also covers indexes of other histories, such as those that an earlier restore has left behind.
  for await (const { index } of (await decodePart(application()))?.kept?.commands ?? []) {
    if (index === position) return
    if (index > position) break
  }
  throw refusal
}
