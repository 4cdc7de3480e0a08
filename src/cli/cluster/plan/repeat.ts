// Tells a new restore from the repeat of the one that founded the running cluster. A repeat must not go back, because
// it would lose the writes since then.
//
// The same command need not find the same files. The manual's `rsync … && cluster restore --backup copies` also fetches
// the new cluster's own copies, and perhaps a late file of the old one. That is still a repeat. But a staging cluster
// is refreshed with the same command every night, from the growing copies of a cluster that these machines never held.
//
// A repeat may leave out --listener-at and --paused. Without --again, adding or changing one makes a new restore.

import { resolve } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import type { ClusterOrigin, NodeData } from '../observe/report.ts'
import { type FoundData, type RestoreSource, refusePlan, type SourceTrial, type TrialOutcome } from './plan.ts'
import { identifyChoice, isFromCluster, type RestoreWish } from './source.ts'
import { dataCopies, dataHolders, timeOfFounding, type WantedMachine } from './survey.ts'

/** Returns the outcome of a trial on the operator's computer, or the trial if it has not run yet. */
type TryHere = (source: RestoreSource) => TrialOutcome | SourceTrial

/** Returns what to restore, or null if the command only finishes. Returns a trial while that depends on its outcome. */
export function sourceOfRestore(
  wish: RestoreWish,
  machines: readonly WantedMachine[],
  tryHere: TryHere,
): RestoreSource | SourceTrial | null {
  const { digest: _, isFile, again, ...typed } = wish
  const givenUp = dataCopies(machines).find(({ cluster }) => again !== undefined && cluster.startsWith(again))
  const running = dataHolders(machines)[0]?.data ?? givenUp
  if (running === undefined) return typed
  const origin = originOf(running, machines)
  if (again !== undefined && running.cluster !== givenUp?.cluster) {
    // This --again has been used up, so it no longer allows other flags.
    if (origin?.restored?.again === again && hasOptionsOf(origin, { ...wish, again: undefined })) return null
    refusePlan(
      `Cannot give up the cluster ${again}: the machines hold ${idOf(running)}. Nothing was changed. Check the id with \`raft-sidecar cluster status\`.`,
    )
  }
  const isSame = origin !== null && origin.choice === identifyChoice(withFlagsOf(origin, wish), machines)
  const source = isSame ? null : compare(wish, running, machines, tryHere)
  if (source !== null || again === undefined) return source
  // The files may reach further by now, so only the index names the same restore.
  return isFile || !origin?.restored ? typed : { ...typed, until: typed.until ?? String(origin.restored.last.index) }
}

/** Chooses without the running cluster's own files, and compares the result with the record of its founding. */
function compare(
  wish: RestoreWish,
  running: NodeData,
  machines: readonly WantedMachine[],
  tryHere: TryHere,
): RestoreSource | SourceTrial | null {
  const { digest: _, isFile: _isFile, again: _again, ...typed } = wish
  if (typed.backup === null) return typed
  const whole = tryHere(typed)
  if ('source' in whole) return whole
  const hasOwnFiles = 'last' in whole && isFromCluster(whole, running)
  const origin = originOf(running, machines)
  if (origin === null && machines.some(({ data }) => data?.hasJoined === false)) return typed
  // A refusal may be due to the running cluster's files, too.
  const source = 'last' in whole && !hasOwnFiles ? typed : { ...typed, without: running.after }
  const rest = tryHere(source)
  if ('source' in rest) return rest
  const other = 'last' in rest && !isFromCluster(rest, running) ? rest : null
  /** Whether the directory holds the running cluster's copies, and a history that has ended before it began. */
  const isPast = other !== null && hasOwnFiles && other.timestamp <= timeOfFounding(running)
  if (origin === null) return isPast && typed.until === undefined ? refuseWithoutRecord(wish, running) : typed
  if (other && isRestoredBy(origin, wish, other)) return null
  if (!hasOptionsOf(origin, wish) || resolve(origin.restored?.backup ?? typed.backup) !== resolve(typed.backup))
    return typed
  // It is the same command, and its files have changed. Only those of a cluster on other machines make it a refresh.
  const isUnfinished =
    machines.some(({ hold, files }) => hold !== null || files === 'join-only') &&
    !machines.some(({ firstTry }) => firstTry?.cluster === running.cluster)
  const isRepeat = other
    ? isPast || dataCopies(machines).some((copy) => isFromCluster(other, copy))
    : hasOwnFiles || typed.until !== undefined
  // Only a command with --again gets here with another --listener-at.
  const isForOtherDump = wish.listenerAt !== undefined && wish.listenerAt !== flagsOf(origin).listenerAt
  // A refusal of the whole directory stands. Its rival history may be the old cluster, which was only cut off.
  if (!isRepeat && !isUnfinished && !isForOtherDump) return other && 'last' in whole ? source : typed
  // Release 0.10 has recorded only a digest of the files.
  return origin.restored ? null : refuseWithoutRecord(wish, running)
}

/** Whether the running cluster began with the data that a trial has found. Refuses if no machine can tell. */
export function hasRestored(wish: RestoreWish, found: FoundData, machines: readonly WantedMachine[]): boolean {
  const running = dataHolders(machines)[0]?.data
  if (running === undefined || wish.again !== undefined) return false
  const origin = originOf(running, machines)
  if (origin !== null) return isRestoredBy(origin, wish, found)
  const copies = dataCopies(machines)
  // Only a founder has the record.
  const isLost = copies.filter(({ cluster }) => cluster === running.cluster).every(({ hasJoined }) => hasJoined)
  const isOwn = wish.backup === null || copies.some((copy) => isFromCluster(found, copy))
  const isOwnEnd = isOwn && wish.until === undefined
  if (isLost && (isOwnEnd || found.timestamp <= timeOfFounding(running))) refuseWithoutRecord(wish, running)
  return false
}

/** An interrupted command may have moved the record into an old directory. */
function originOf({ cluster }: NodeData, machines: readonly WantedMachine[]): ClusterOrigin | null {
  return dataCopies(machines).find((copy) => copy.cluster === cluster && copy.origin !== null)?.origin ?? null
}

/** Whether the command would repeat the recorded one if it had the same files. */
function hasOptionsOf(origin: ClusterOrigin, wish: RestoreWish): boolean {
  const [, digest] = JSON.parse(origin.choice)
  return identifyChoice({ ...withFlagsOf(origin, wish), digest: wish.digest && String(digest) }, []) === origin.choice
}

function isRestoredBy(origin: ClusterOrigin, wish: RestoreWish, { last }: FoundData): boolean {
  const { listenerAt, paused } = withFlagsOf(origin, wish)
  return isDeepStrictEqual([origin.restored?.last, flagsOf(origin)], [last, { listenerAt, paused }])
}

function flagsOf({ choice }: ClusterOrigin): Pick<RestoreWish, 'listenerAt' | 'paused'> {
  const [, , , listenerAt, paused] = JSON.parse(choice)
  return { listenerAt: listenerAt ?? undefined, paused }
}

/**
 * The command as it is compared with the record: with the recorded flags where it has left them out, or always if it
 * has --again. A restore that goes back uses only the flags that were typed.
 */
function withFlagsOf(origin: ClusterOrigin, wish: RestoreWish): RestoreWish {
  const recorded = flagsOf(origin)
  if (wish.again !== undefined) return { ...wish, ...recorded }
  return { ...wish, listenerAt: wish.listenerAt ?? recorded.listenerAt, paused: wish.paused || recorded.paused }
}

/** With `--again`, the operator has decided, and the restore goes on. */
function refuseWithoutRecord({ again }: RestoreWish, running: NodeData): null {
  if (again !== undefined) return null
  return refusePlan(
    `Cannot tell whether this restore has already run: no machine has recorded which entry the cluster ${idOf(running)} began with. Nothing was changed. To keep its writes, run \`raft-sidecar cluster recover\`, which also finishes an interrupted restore. To give that cluster up, add --again ${idOf(running)}.`,
  )
}

export function describeRepeat(running: NodeData): string {
  return `This command has NOT gone back, and keeps every write: the cluster ${idOf(running)} already began with this restore, at ${timeOfFounding(running)}. To lose its writes and restore the same point again, add --again ${idOf(running)}. For another point, give it with --until.`
}

function idOf({ cluster }: NodeData): string {
  return cluster.slice(0, 8)
}
