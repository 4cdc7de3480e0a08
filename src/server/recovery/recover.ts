// The plan of `recover`: the newest snapshot of one member, continued with its whole log. That includes the last
// entries, which are not known to be committed, because the lost majority may have acknowledged them.

import { exitCodes, FatalError, InvalidSnapshotError } from '../base/errors.ts'
import { nodeName } from '../raft/configuration.ts'
import type { Finding } from '../store/application.ts'
import { decodeStore, encodeStore, type NextTurn } from '../store/snapshot.ts'
import { type Kept, keepCommands } from './keeping.ts'
import { oldLogOf } from './old-log.ts'
import type { ClusterPlan } from './plan.ts'
import { hasQueuesOrSchedules, type ReplayOptions, replayLog } from './replay.ts'
import type { Survivor } from './survivor.ts'

export interface RecoveryPlan extends ClusterPlan, Pick<Kept, 'positions'> {
  readonly identity: { readonly cluster: string; readonly name: string; readonly peerAddress: string }
  /**
   * The finding that the recovered node's deterministic application differs from a majority, or null. The whole new
   * cluster would inherit that differing state.
   */
  readonly outvoted: Finding | null
  /**
   * Whether the recovered node's listener will miss commands, because the next command that it needs is no longer kept.
   */
  readonly hasListenerGap: boolean
}

/**
 * Plans a recovery from one surviving member's data directory. Rejects with FatalError. Closing the plan closes the
 * survivor.
 */
export async function planRecovery(
  survivor: Survivor,
  options: ReplayOptions & { readonly without?: readonly number[] | undefined },
): Promise<RecoveryPlan> {
  const { identity, recovered, snapshot, missing, last } = survivor
  const { nextTurn, without = [] } = options
  const { cluster, nodeId } = identity
  const name = nodeName(nodeId)
  const own = recovered.configurations.at(-1)?.configuration.members.find(({ id }) => id === nodeId)
  if (own === undefined) {
    const message = `Cannot recover ${name}: its log does not name it as a member. Recover another member.`
    throw new FatalError(exitCodes.dataError, message)
  }
  const log = oldLogOf(survivor)
  const given = { log, lastIndex: last.index, without }
  const atFrom = await listenersAtFirst(survivor, nextTurn)
  const replayed = await replayLog(options, { ...given, loadStore: () => loadStore(survivor, nextTurn) })
  const start = {
    index: snapshot?.metadata.lastIncluded.index ?? 0,
    application: () => snapshot?.application() ?? nothing(),
  }
  const { application, hasState, positions } = await keepCommands(
    options,
    { ...given, start, from: log.baseIndex, atFrom },
    replayed,
  )
  const finding = replayed.store.application.instances.find(({ member }) => member === nodeId)?.finding
  const { place } = log
  return {
    identity: { cluster, name, peerAddress: own.peerAddress },
    last,
    application,
    hasState,
    hasQueuesOrSchedules: hasQueuesOrSchedules(replayed),
    positions,
    close: survivor.close,
    known: { index: Math.max(log.known.index, missing?.through ?? 0), term: log.known.term },
    store: () => encodeStore(replayed.copy, nextTurn),
    delivered: deliveredOf(survivor),
    outvoted: finding?.isOutvoted && finding.isDeterministic ? finding : null,
    hasListenerGap: place !== null && place.index < log.baseIndex && place.position < (positions?.first ?? 0),
  }
}

/**
 * Reads the store's record of listeners from the snapshot after which the log begins. That snapshot may be the only
 * source of the index of the last command before the log. This loads a whole store, so call it while no other store is
 * in memory.
 */
async function listenersAtFirst({ first, snapshot, hadHooks }: Survivor, nextTurn: NextTurn) {
  if (first === null || first === snapshot || hadHooks) return undefined
  try {
    return (await decodeStore(first.store(), first.metadata, nextTurn)).listeners
  } catch (error) {
    if (error instanceof InvalidSnapshotError) return undefined
    throw error
  }
}

/** Decodes the store from the surviving member's newest snapshot. Null when there is no snapshot. */
async function loadStore({ snapshot, identity }: Survivor, nextTurn: NextTurn) {
  try {
    return snapshot && (await decodeStore(snapshot.store(), snapshot.metadata, nextTurn))
  } catch (cause) {
    if (!(cause instanceof InvalidSnapshotError)) throw cause
    const problem = `Cannot recover ${nodeName(identity.nodeId)}: its snapshot cannot be loaded. ${cause.message}`
    const advice = 'Nothing was changed. Recover another member, or restore a backup.'
    throw new FatalError(exitCodes.dataError, `${problem} ${advice}`, { cause })
  }
}

/**
 * Returns how far the recovered node has delivered commands to its application and listener. They have received only
 * commands from this log, so delivery continues where it stopped.
 */
function deliveredOf({
  cursor,
  place,
  last,
  identity,
  hadHooks,
  isUndone,
}: Survivor): NonNullable<ClusterPlan['delivered']> {
  const hooks = { trustedFrom: hadHooks ? cursor.trustedFrom || identity.after.index + 1 : 0 }
  // Drop the listener's position if it lies beyond the log, or if the listener may have run in a later cluster.
  // The listener is then called immediately, and must report its position before a read barrier passes.
  if (place === null || place.position > last.index || isUndone) return { ...hooks, place: null }
  const index = Math.min(place.index, last.index)
  const notRenumbered = { renumberedAfter: 0, renumberedThrough: 0 }
  return { ...hooks, place: { ...place, ...notRenumbered, index } }
}

/** Returns an empty asynchronous sequence. */
async function* nothing(): AsyncGenerator<never> {}
