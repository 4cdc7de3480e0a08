// Judges `restore --listener-at`: whether a listener can continue from a dump of its database at that position.

import { exitCodes, FatalError } from '../base/errors.ts'
import { isCommand } from '../raft/entry.ts'
import type { OldLog } from './old-log.ts'
import type { RestorePlan } from './restore.ts'

interface Evidence {
  /** The log after the plan's backup. */
  readonly log?: OldLog
  /** The oldest position that would fit with an earlier backup. */
  readonly oldestPosition?: number | null
}

/** Rejects with FatalError unless the restored cluster has every command after `position`, and that command itself. */
export async function refuseUnfitDump(
  position: number | undefined,
  { positions, backup }: RestorePlan,
  { log, oldestPosition }: Evidence = {},
): Promise<void> {
  if (position === undefined) return
  const { first, last } = positions ?? { first: 0, last: 0 }
  const refusal = (why: string, advice: string) => {
    const oldest = oldestPosition ?? first
    const fitting = `A dump fits if its position is ${oldest === last ? last : `between ${oldest} and ${last}`}`
    const message = `Cannot continue a listener from ${position}: ${why}. Nothing was changed. ${fitting}. ${advice}.`
    return new FatalError(exitCodes.dataError, message)
  }
  if (position > last)
    throw refusal(
      'its dump has commands that this restore lacks',
      'Use an earlier dump, or add later files of another machine',
    )
  if (position < first)
    throw refusal(
      'its dump needs commands that this restore lacks',
      'Use a later dump, or add earlier backups and their log',
    )
  if (position === first || log === undefined || position < backup.verified.metadata.lastIncluded.index) return
  for await (const entry of log.entries(position - 1, position))
    if (!isCommand(entry))
      throw refusal('that entry is not a command, so the dump is from another cluster', 'Check the position')
}
