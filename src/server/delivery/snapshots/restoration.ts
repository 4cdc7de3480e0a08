// Restores the application from the newest snapshot, in one attempt. After a failure, the application may have its old
// or its new state. So the caller must ask for its position.

import { FatalError, messageOf } from '../../base/errors.ts'
import type { DeliverySource, StoredSnapshot } from '../../node/ports.ts'
import type { Capabilities } from '../../node/shared/application-views.ts'
import { type ApplicationPart, decodePart } from '../../storage/snapshots/application-part.ts'
import type { ApplicationHooks } from '../hooks.ts'
import type { LoopOptions } from '../loop/options.ts'
import type { ApplicationPosition } from '../loop/position.ts'
import { outdated } from '../release/machine.ts'
import { type FailedAttempt, firstBackoffMs, slowRetryMs } from '../shared/obstacle.ts'

/**
 * Retry interval for an application that cannot be restored. It is short, because an operator may fix that any time.
 */
const checkEveryMs = 1000

export type KeptRecords = NonNullable<ApplicationPart['kept']>

export interface RestorationOptions extends Pick<LoopOptions, 'trust'> {
  readonly hooks: ApplicationHooks
  readonly source: DeliverySource
  /** Position of the application (see loop/position.ts). */
  readonly at: Pick<ApplicationPosition, 'appliedIndex' | 'position'>
  /** How the application describes itself, or null. */
  readonly machine: Capabilities | null
  /** Whether this is a repair, in which the snapshot replaces the state even if the application is at its position. */
  readonly isRepair: boolean
  /** Called before the snapshot through this index is sent to the application. */
  readonly begun: (snapshotIndex: number) => void
  /**
   * Saves the application's state before it is replaced by a copy that is known to differ from other instances. `index`
   * is the log entry that records the copy. Never rejects.
   */
  readonly saveReplaced: (index: number) => Promise<void>
  /**
   * Sends the old cluster's commands after `position` to the application, after a restore or a recovery. Resolves with
   * the application's new position, or a failure.
   */
  readonly replay: (kept: KeptRecords, position: number) => Promise<FailedAttempt | number>
  /** Whether this process is closing. Then the rest of the snapshot is not read. */
  readonly isClosing: () => boolean
}

export type Restoration =
  | { readonly type: 'restored'; readonly appliedIndex: number; readonly position: number }
  /** The application already has everything in the snapshot. */
  | { readonly type: 'not-behind'; readonly appliedIndex: number }
  /** No snapshot can restore the application, but the log still has every entry that it needs. */
  | { readonly type: 'replay' }
  | FailedAttempt

/** Restores the application from the newest snapshot, if it needs that. Throws FatalError for a damaged snapshot. */
export async function restoreNewest(options: RestorationOptions): Promise<Restoration> {
  const { beginning } = options.source
  const { position } = options.at
  // The application's position is from before this cluster, which began empty. Its state may be the last copy of
  // another cluster's data, so no snapshot may replace it.
  if (beginning.isEmpty && position > 0 && position <= beginning.index) return foreign(position, true)
  try {
    const stored = await openNewest(options.source)
    if (stored === null) return withoutSnapshot(options, 'there is no snapshot')
    try {
      return await restoreFrom(stored, options)
    } finally {
      await stored.close()
    }
  } catch (error) {
    if (error instanceof FatalError) throw error
    const reason = `Cannot restore the application from the newest snapshot: ${messageOf(error)}`
    return { type: 'failed', kind: 'unreadable', reason, retryAfterMs: null }
  }
}

/**
 * Opens the newest snapshot. Repeats that if the log was compacted past the snapshot meanwhile, because the entries
 * between the two would be missing.
 */
async function openNewest(source: DeliverySource): Promise<StoredSnapshot | null> {
  while (true) {
    const { firstIndex } = source
    const stored = await source.openSnapshot()
    const snapshotIndex = stored?.metadata.lastIncluded.index ?? 0
    const isOutdated = source.firstIndex > firstIndex && snapshotIndex < source.firstIndex - 1
    if (!isOutdated) return stored
    await stored?.close()
  }
}

/** Brings the application up to this snapshot, by uploading its state or replaying its commands, if that is needed. */
async function restoreFrom(stored: StoredSnapshot, options: RestorationOptions): Promise<Restoration> {
  const { hooks, source, at, machine, isRepair, begun, isClosing } = options
  const appliedIndex = stored.metadata.lastIncluded.index
  if (appliedIndex < source.firstIndex - 1) {
    return withoutSnapshot(options, `the newest snapshot ends at ${appliedIndex}`)
  }
  const part = await decodePart(stored.application())
  const isDoubted = mayBeOfOtherHistory(options, part, appliedIndex)
  const canContinue = part !== null && !isRepair && !isDoubted
  const catchesUp = canContinue && (await canCatchUp(stored, part, options))
  if (part === null || (part.origin === 'none' && !catchesUp)) {
    const kept =
      'If this node has run without APP_URL, a file replaced-state-INDEX in DATA_DIR has the state from before'
    return withoutSnapshot(options, `the snapshot at ${appliedIndex} has no state of an application. ${kept}`)
  }
  const { state, later, kept } = part
  const position = later?.through ?? (part.origin === 'none' ? (kept?.through ?? 0) : state.position)
  if (canContinue && at.position === position) {
    await trust(options)
    return { type: 'not-behind', appliedIndex }
  }
  // The snapshot covers no command, but the application has applied some. So its state is from another cluster, or from
  // this cluster before a restore. The application must not continue with that state.
  if (position === 0 && !isRepair && !catchesUp) return foreign(at.position, false)
  const isBlank = later !== undefined && part.origin === 'empty'
  if (isBlank && !catchesUp && at.position > 0) return foreign(at.position, false)
  // While this snapshot was being opened, a newer one from the leader may have raised the application version.
  const version = source.rules.versionAt(appliedIndex)
  if (version > (machine?.version ?? 1)) return outdated(machine, version)
  let disputedAt: number | null
  try {
    disputedAt = await source.rules.recordCopy({ index: appliedIndex, takenBy: part.takenBy ?? null })
  } catch (error) {
    const reason = `The application waits for the snapshot at ${appliedIndex}, because the cluster must first record that it gets the state of another member: ${messageOf(error)}`
    return { type: 'failed', kind: 'restoring', reason, retryAfterMs: firstBackoffMs }
  }
  begun(appliedIndex)
  const finish = async (commands: KeptRecords, after: number) => {
    await trust(options)
    const reached = await options.replay(commands, after)
    return typeof reached === 'number' ? await verify(options, appliedIndex, reached) : reached
  }
  if (kept !== undefined && (catchesUp || isBlank)) return await finish(kept, at.position)
  if (disputedAt !== null && at.position > 0) await options.saveReplaced(disputedAt)
  const outcome = await hooks.restore({
    position: state.position,
    ...(machine !== null && { version: later?.version ?? version }),
    sizeBytes: part.stateBytes(stored.applicationBytes),
    body: untilClosing(part.state.body, isClosing),
  })
  switch (outcome.type) {
    case 'restored': {
      const verified = await verify(options, appliedIndex, state.position)
      if (verified.type === 'failed') return verified
      if (later !== undefined && kept !== undefined) return await finish(kept, state.position)
      await trust(options)
      return verified
    }
    case 'not-offered':
      // Each attempt opens a connection and begins to send the state, so it is not repeated every second.
      return withoutSnapshot(options, 'the application has no PUT /snapshot hook', slowRetryMs)
    case 'failed':
      if (state.encoding === undefined) return outcome
      return {
        ...outcome,
        reason: `${outcome.reason}. This state is encoded with ${state.encoding}, as the application sent it: let the hook unpack it`,
      }
    default:
      return outcome satisfies never
  }
}

/**
 * Whether the application's position may refer to commands that this cluster does not have. That can happen after a
 * recovery, to an application on another machine.
 */
function mayBeOfOtherHistory(options: RestorationOptions, part: ApplicationPart | null, index: number): boolean {
  const { at, source } = options
  const { position } = at
  if (position === 0 || position > source.beginning.index) return false
  const trustedFrom = options.trust.load()
  if (trustedFrom > 0 && position >= trustedFrom) return false
  const sure = (part?.kept ?? source.kept)?.sure
  // The list of old indexes that mean the same command on all machines is missing. In the cluster's first snapshot,
  // that means a plain backup, so trust the position. A later snapshot may have dropped the list, so doubt it.
  if (sure === undefined) return index > source.beginning.index
  return !sure.some(([first, last]) => first <= position && position <= last)
}

/** Records that the application follows this cluster's history. If the save fails, the next start only checks again. */
async function trust({ source, trust: saved }: RestorationOptions): Promise<void> {
  if (!source.beginning.isEmpty && saved.load() !== 1) await saved.save(1).catch(() => {})
}

/** Whether the application can keep its state, and catch up by applying the old cluster's commands in this snapshot. */
async function canCatchUp(
  stored: StoredSnapshot,
  { kept, later, origin, state }: ApplicationPart,
  { at }: RestorationOptions,
): Promise<boolean> {
  const { position } = at
  if (kept === undefined || (later === undefined && origin !== 'none')) return false
  if (origin === 'none' && (position === kept.after || position === kept.from)) return true
  if (origin !== 'none' && position <= state.position) return position === state.position
  if (position > kept.through) return false
  const commands = (await decodePart(stored.application()))?.kept?.commands ?? []
  for await (const { index } of commands) if (index >= position) return index === position
  return false
}

/**
 * Checks the position after a restore. Otherwise a server that answers 200 to every request would get commands without
 * having the state.
 */
async function verify({ hooks }: RestorationOptions, appliedIndex: number, position: number): Promise<Restoration> {
  let told: number
  try {
    told = await hooks.position()
  } catch (error) {
    const reason = `Cannot verify that the application restored the snapshot at ${appliedIndex}: ${messageOf(error)}`
    return { type: 'failed', kind: 'unavailable', reason, retryAfterMs: null }
  }
  if (told === position) return { type: 'restored', appliedIndex, position }
  const reason = `The application was restored to ${position}, but answers that it is at ${told}`
  return { type: 'failed', kind: 'malformed', reason, retryAfterMs: null }
}

/** The failure for an application whose position is not in this cluster's history. It must be emptied to continue. */
function foreign(position: number, mayBeOnlyCopy: boolean): Restoration {
  const explanation = mayBeOnlyCopy
    ? 'It has the state of another cluster, perhaps as the only copy'
    : 'It has the state of another cluster, or of this one before it was restored'
  const reason = `Cannot deliver commands: the application is at ${position}, where this cluster has no command. ${explanation}. Keep a copy of that state, and then empty the application: it gets every command of this cluster. Propose again what it still needs from the copy`
  return { type: 'failed', kind: 'unreadable', reason, retryAfterMs: checkEveryMs }
}

/** Returns the outcome when no snapshot can be used: continue from the log if possible, otherwise a failure. */
function withoutSnapshot(options: RestorationOptions, why: string, retryAfterMs = checkEveryMs): Restoration {
  const { at, source, isRepair } = options
  if (isRepair)
    return {
      type: 'failed',
      kind: 'unreadable',
      reason: `Cannot repair the application: ${why}`,
      retryAfterMs: checkEveryMs,
    }
  const next = at.appliedIndex + 1
  if (next >= source.firstIndex) return { type: 'replay' }
  const { index, isEmpty } = source.beginning
  // The log still begins where the cluster began. No command precedes it, so an empty application lacks nothing.
  if (isEmpty && at.position === 0 && source.firstIndex === index + 1)
    return { type: 'not-behind', appliedIndex: index }
  const reason =
    `Cannot deliver commands: the application needs those from ${next} on, the log begins at ${source.firstIndex}, and ${why}. ` +
    `Restore the application to ${source.firstIndex - 1} or later, for example from the state of another instance`
  return { type: 'failed', kind: 'unreadable', reason, retryAfterMs }
}

/** Yields the chunks of `body`, and throws once the node is closing, so that a long upload does not delay the stop. */
async function* untilClosing(body: AsyncIterable<Uint8Array>, isClosing: () => boolean): AsyncGenerator<Uint8Array> {
  for await (const chunk of body) {
    if (isClosing()) throw new Error('this node is closing')
    yield chunk
  }
}
