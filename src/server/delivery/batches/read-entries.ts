// Reads the entries for the next batch from the log.

import { FatalError, messageOf } from '../../base/errors.ts'
import type { DeliverySource } from '../../node/ports.ts'
import type { Entry } from '../../raft/entry.ts'
import { type FailedAttempt, failed } from '../shared/obstacle.ts'
import type { Batches } from './batches.ts'

export interface BatchLimits {
  readonly maxBatchCommands: number
  readonly maxBatchBytes: number
}

/** Adds nothing when the log now begins after the wanted entries. Throws FatalError when the log is damaged. */
export async function readInto(
  { batches, maxBatchCommands, maxBatchBytes }: BatchLimits & { readonly batches: Batches },
  source: Pick<DeliverySource, 'read' | 'firstIndex'>,
  { after, commitIndex }: { readonly after: number; readonly commitIndex: number },
): Promise<FailedAttempt | null> {
  const from = after + 1
  const through = Math.min(commitIndex, after + maxBatchCommands)
  let entries: readonly Entry[]
  try {
    entries = await source.read(from, through, maxBatchBytes)
  } catch (error) {
    if (error instanceof FatalError) throw error
    return failed('unreadable', `Cannot read the log from ${from} on: ${messageOf(error)}`)
  }
  if (entries.length === 0 && from >= source.firstIndex)
    return failed('unreadable', `The log lacks the entries from ${from} on`)
  const [first, last] = [entries[0]?.index ?? from, entries.at(-1)?.index ?? after]
  if (first !== from || last !== after + entries.length || last > through)
    throw new Error(`Reading the entries ${from} to ${through} gave ${first} to ${last}`)
  batches.add(entries)
  return null
}
