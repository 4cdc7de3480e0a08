// `recover`, `restore` and `reset` with --replace, put together from the production code as src/cli/offline/ does.

import { basename } from 'node:path'
import { chooseRestore } from '../../../src/server/recovery/choice.ts'
import {
  hasRun,
  type NamedCommand,
  refuseRepeatedUndo,
  saveCommandNote,
} from '../../../src/server/recovery/named-command.ts'
import { beginCluster, type NewCluster } from '../../../src/server/recovery/new-cluster.ts'
import { isUnused, nextOldName, oldDirectoriesIn } from '../../../src/server/recovery/old-directories.ts'
import type { ClusterPlan, Point } from '../../../src/server/recovery/plan.ts'
import { planRecovery } from '../../../src/server/recovery/recover.ts'
import { markJoinOnly, type NestedDisk, replaceFiles, rollBack } from '../../../src/server/recovery/replace-files.ts'
import { planRestore } from '../../../src/server/recovery/restore.ts'
import { openSurvivor } from '../../../src/server/recovery/survivor.ts'
import { decodePart } from '../../../src/server/storage/snapshots/application-part.ts'
import { clusterName, segmentBytes } from '../clusters/machine.ts'
import { digestOf } from '../invariants/reference-store.ts'

export type { Point }

/** What a command knows of its machine. */
export interface Place {
  readonly disk: NestedDisk
  readonly directory: string
  readonly name: string
  readonly peerAddress: string
  readonly incarnation: string
  readonly unixMs: number
  readonly keepAs?: KeepAs
  /** Whether a restore begins with paused queues and schedules. */
  readonly isPaused?: boolean
}

/** `--keep-as` of a restore or an undo. */
export interface KeepAs {
  readonly name: string
  /** The plan of the last run that has made one. A repeated command prints none. */
  plan: ClusterPlan | null
}

const noEntry = { index: 0, term: 0 }
const nextTurn = async () => {}
const replaying = { digest: digestOf, nextTurn, onProgress: () => {} }

/** `old` names an old directory, from which the recovery undoes a command. */
export async function recover(place: Place, without: readonly number[], old?: string): Promise<void> {
  const { disk, directory, keepAs, unixMs } = place
  async function makePlan() {
    if (old !== undefined && !keepAs) await refuseRepeatedUndo(disk, directory, { old, unixMs })
    const survivor = await openSurvivor(disk, sourceOf(place, old))
    return planRecovery({ ...survivor, isUndone: survivor.isUndone || old !== undefined }, { ...replaying, without })
  }
  await begin(place, makePlan, { command: 'recover', choice: old, queues: old === undefined ? 'keep' : 'pause' })
}

function sourceOf({ directory }: Place, old: string | undefined): string {
  return old === undefined ? directory : `${directory}/${old}`
}

export async function restore(place: Place, path: string): Promise<void> {
  await begin(place, () => planRestore(place.disk, path, nextTurn))
}

/** Resolves with the path of the backup that it has chosen. */
export async function restoreUntil(place: Place, backups: readonly string[], point: Point): Promise<string> {
  const given = {
    disk: place.disk,
    path: '/backups',
    contents: backups.map((path) => basename(path)),
    replaced: place.directory,
  }
  const { backup } = await begin(place, () => chooseRestore({ ...replaying, ...given, point }))
  return backup.path
}

/** `restore DIR`, with `--until` and `--listener-at`. */
export interface DirectoryRequest {
  readonly directory: string
  readonly point: Point | null
  readonly listenerAt?: number | undefined
}

async function planDirectory(disk: NestedDisk, { directory, ...request }: DirectoryRequest) {
  const plan = await chooseRestore({
    ...replaying,
    ...request,
    disk,
    path: directory,
    contents: await disk.list(directory),
  })
  if (plan.kind !== 'saved-log') throw new Error(`A directory has given a plan of the kind ${plan.kind}`)
  return plan
}

/** Resolves with the backup that it has chosen, and the last entry that it keeps. */
export async function restoreDirectory(place: Place, request: DirectoryRequest) {
  const { backup, last } = await begin(place, () => planDirectory(place.disk, request))
  return { path: backup.path, index: last.index }
}

/** The same with `--dry-run`. `kept` has the indexes of the commands for the application. */
export async function tryDirectory(disk: NestedDisk, request: DirectoryRequest) {
  const plan = await planDirectory(disk, request)
  const kept: number[] = []
  for await (const { index } of (await decodePart(plan.application()))?.kept?.commands ?? []) kept.push(index)
  await plan.close()
  const { oldestPosition, otherHistories, unusedFiles } = plan
  return { path: plan.backup.path, index: plan.last.index, oldestPosition, otherHistories, unusedFiles, kept }
}

/** `restore BACKUP --listener-at --dry-run`. */
export async function tryBackup(disk: NestedDisk, path: string, listenerAt: number): Promise<void> {
  const plan = await chooseRestore({ ...replaying, disk, path, contents: null, point: null, listenerAt })
  await plan.close()
}

export async function resetFiles(place: Place): Promise<void> {
  const { held, oldName } = await hold(place)
  await replaceFiles(held, oldName, (path) => markJoinOnly(place.disk, path))
}

/** Name of the newest old directory with which a node has run. A repeated command leaves newer ones. */
export async function lastUsed({ disk, directory }: Place): Promise<string | null> {
  for (const old of await oldDirectoriesIn(disk, directory))
    if (!(await isUnused(disk, `${directory}/${old}`))) return old
  return null
}

/** A name that `--keep-as` accepts. */
export function newName({ disk, directory, unixMs }: Place): Promise<string> {
  return nextOldName(disk, directory, unixMs)
}

export async function lastIndexOf(place: Place, old?: string): Promise<number> {
  await hold(place)
  return (await openSurvivor(place.disk, sourceOf(place, old))).recovered.lastIndex
}

async function hold(place: Place) {
  const held = { disk: place.disk, directory: place.directory, mayGoOn: () => {} }
  await rollBack(held)
  return { held, oldName: place.keepAs?.name ?? (await newName(place)) }
}

type Way = Pick<NamedCommand, 'command' | 'choice'> & Pick<NewCluster, 'queues'>

async function begin<P extends ClusterPlan>(
  place: Place,
  makePlan: () => Promise<P>,
  { queues, ...way }: Way = { command: 'restore', queues: place.isPaused ? 'pause' : 'resume' },
): Promise<P> {
  const { disk, directory, name, peerAddress, incarnation, unixMs, keepAs } = place
  const holding = await hold(place)
  const named = { ...way, name: holding.oldName, unixMs }
  if (keepAs && (await hasRun(disk, directory, named))) return keepAs.plan as P
  const plan = await makePlan()
  if (keepAs) keepAs.plan = plan
  const onWritten = async (path: string) => {
    if (keepAs || way.choice) await saveCommandNote(disk, path, named)
  }
  const identity = { cluster: clusterName, name, peerAddress, incarnation }
  const fixed = { segmentBytes, others: noEntry, queues, random: 0 }
  await beginCluster(plan, { ...holding, ...fixed, identity, unixMs, onWritten })
  await plan.close()
  return plan
}
