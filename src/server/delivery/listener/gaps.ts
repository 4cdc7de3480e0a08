// Continues delivery when the log no longer has the listener's next entries. Invariant: if commands are left out, the
// next request says `missed`.

import type { KeptCommands, ListenerSource } from '../../node/ports.ts'
import { pollMs } from '../shared/obstacle.ts'
import { oldestStart } from './log-start.ts'
import { isUnsure } from './named-position.ts'
import type { ListenerParts } from './parts.ts'

export async function passGap(source: ListenerSource, parts: ListenerParts): Promise<void> {
  const { place, batches, clock, logger } = parts
  const { beginning, kept } = source
  const { index, position } = place.now
  if (kept !== null && index > 0 && index >= kept.from) return await readKept(kept, source, parts)
  if (source.hasAllCommandsAfter(index)) {
    batches.advance(source.firstIndex - 1)
    return place.move({ index: source.firstIndex - 1 })
  }
  const start = await oldestStart(source, parts.tracker.commitIndex)
  if (start === null) return await parts.sleeper.sleep(pollMs)
  batches.advance(start.index)
  const isWhole = beginning.isEmpty && start.index === beginning.index
  // No command is missing if the last delivered command is also the last command before `start`. Two positions of 0
  // prove nothing, because 0 may stand for unrecorded commands from before release 0.7.
  if (isWhole || (start.position === position && position > 0)) return place.move(start)
  if (start.position === position) return place.move({ ...start, missed: 1 })
  const sentence = `The listener misses the commands after ${position} through ${start.position}, which have left the log`
  parts.redelivery.report({ outcome: 'failing', reason: sentence })
  // Do not warn of missed commands if nothing was delivered yet. An index saved before this cluster began counts as
  // nothing delivered, unless a restore or a recovery has carried over the old cluster's commands.
  const isFirstDelivery = index === 0 || (index < beginning.index && kept === null)
  if (isFirstDelivery) return place.move({ ...start, missed: 1 })
  place.move({ ...start, missed: 1, missedAtMs: Math.max(Math.round(clock.unixMs()), 1) })
  logger.warn({ event: 'listener-missed' }, sentence)
}

/** Reads the next batch from the commands that a restore or a recovery has kept. They come before the log. */
async function readKept(kept: KeptCommands, source: ListenerSource, parts: ListenerParts): Promise<void> {
  const { place, batches, maxBatchBytes, maxBatchCommands } = parts
  const commands = (await kept.read(place.now.index + 1, maxBatchBytes)).slice(0, maxBatchCommands)
  // An "unsure" index is at the end of a recovered log, and may mean another command on another machine. This node
  // accepts such an index from the listener only if its saved progress shows earlier deliveries. So save the progress
  // before sending unsure commands, or a crash would make this node refuse a position that it has delivered itself.
  const unsureAt = commands.findIndex(({ index }) => isUnsure(index, source))
  if (unsureAt === 0) await place.flush()
  if (commands.length > 0) batches.add(unsureAt > 0 ? commands.slice(0, unsureAt) : commands)
  else if (kept.isStored()) place.move({ index: source.beginning.index })
}
