// `restore`: creates this node's data directory from a backup, with the settings of `run`.

import { resolve } from 'node:path'
import { crc32 } from 'node:zlib'
import { since } from '../../common/cluster-version.ts'
import { exitCodes, FatalError } from '../../server/base/errors.ts'
import { type DirectoryConfig, formatAddress } from '../../server/config/config.ts'
import { beginningAfter, latestOf, spread } from '../../server/founding/beginning.ts'
import type { EntryId } from '../../server/raft/entry.ts'
import type { SnapshotMetadata } from '../../server/raft/snapshot.ts'
import { checkContents } from '../../server/recovery/check-backup.ts'
import { checkBackup, refuseUsed } from '../../server/recovery/new-directory.ts'
import { considerOthers } from '../../server/recovery/others.ts'
import { describeMoment } from '../../server/recovery/until.ts'
import { nodeDisk } from '../../server/storage/disk/node-disk.ts'
import { encodeEntry } from '../../server/storage/log/record.ts'
import { hasApplicationState } from '../../server/storage/snapshots/snapshot-file.ts'
import { OpenSnapshot } from '../../server/storage/snapshots/stored-snapshot.ts'
import { encodeStoreCommand } from '../../server/store/command.ts'
import type { AskNodes } from '../environment.ts'
import type { Printed } from '../sidecar-call.ts'
import { type Replacement, replacing, whatIsKept } from './holding.ts'
import { beginCluster, nextSteps, nothing, refusedFor } from './new-cluster.ts'
import { describePlan, planUntil, type UntilSettings } from './until.ts'

export interface RestoreSettings extends UntilSettings {
  /** Whether a new cluster begins even if other nodes have one. */
  readonly force?: boolean
  /** Whether the queues and schedules of the backup wait for `resume`. */
  readonly paused?: boolean
  /** Whether the data directory may hold a node, whose files are then kept in an old directory. */
  readonly replace?: boolean
  readonly askNodes: AskNodes
}

export function restore(config: DirectoryConfig, path: string, settings: RestoreSettings): Promise<Printed> {
  if (!settings.replace) return restoreFrom(config, { path, replacement: null }, settings)
  return replacing(config.dataDir, settings.warn, (replacement) => restoreFrom(config, { path, replacement }, settings))
}

async function restoreFrom(
  config: DirectoryConfig,
  { path, replacement }: { readonly path: string; readonly replacement: Replacement | null },
  { force = false, paused = false, until, log, askNodes, warn }: RestoreSettings,
): Promise<Printed> {
  const { nodeId: name, cluster, peerAddress, dataDir, segmentBytes } = config
  if (peerAddress === null) {
    const advice = 'set MEMBERS, or set PEER_LISTEN to the address where other nodes can dial this one'
    throw new FatalError(exitCodes.configuration, `Cannot restore ${name}: its own address is unknown; ${advice}`)
  }
  // All checks come before the first change on disk.
  const plan = await planUntil(path, { until, log, warn }, replacement && dataDir)
  const backup = plan?.backup ?? (await checkBackup(nodeDisk, resolve(path)))
  if (plan === null) await checkContents(nodeDisk, backup)
  const isOfThisName = backup.verified.cluster === crc32(cluster)
  if (replacement === null) await refuseUsed(nodeDisk, dataDir)
  else if (!isOfThisName && !force) {
    const message = `Cannot restore ${backup.path}: it is not from the cluster ${cluster}. Nothing was changed. Give another backup, or add --force.`
    throw new FatalError(exitCodes.dataError, message)
  }
  const { index, term } = plan?.last ?? backup.verified.metadata.lastIncluded
  const places = config.members?.map((member) => member.peerAddress) ?? config.join?.map(formatAddress) ?? []
  const asked = await askNodes(
    { ...config, name, peerAddress },
    places.filter((place) => place !== peerAddress),
  )
  const { objections, last } = considerOthers({ index, term }, asked)
  if (objections.length > 0 && !force) return refusedFor(objections, { cluster, node: name, index, term })

  const lacksState = config.appUrl !== null && !hasApplicationState(backup.verified)
  if (lacksState) warn('This backup does not hold the state of the application, only the keys.')
  if (plan !== null) warn(describePlan(plan))
  else if (replacement !== null) {
    const moment = describeMoment({ index, timestampMs: backup.verified.metadata.timestampMs })
    warn(`Keeps everything through ${moment}: the backup ${backup.path}. Loses everything later.`)
  }
  if (replacement !== null) warn(whatIsKept(replacement))
  const after = spread(beginningAfter(latestOf(last, plan?.known ?? last), Date.now()), Math.random())
  const state = await (plan?.open() ?? OpenSnapshot.open(nodeDisk, backup.path, backup.verified))
  try {
    await beginCluster({
      directory: dataDir,
      identity: { cluster, name, peerAddress },
      state,
      after,
      entries: paused ? pausing(state.metadata, after) : nothing(),
      position: 0,
      segmentBytes,
      replacement,
    })
  } finally {
    await state.close()
  }
  const text = [
    `Restored ${dataDir}: ${name} is the only member of a new cluster ${cluster}, with the state at entry ${index} of term ${term}.`,
    ...(isOfThisName ? [] : [`The backup is from a cluster with another name. Its state now belongs to ${cluster}.`]),
    ...(lacksState
      ? [
          `The application must bring its own state, and report ${after.index} as its position. Otherwise it gets no commands.`,
        ]
      : []),
    ...(paused ? ['Its queues and schedules begin paused. When it runs, `raft-sidecar resume` lists them.'] : []),
    nextSteps(name, after),
  ]
  const json = {
    dataDir,
    cluster,
    node: name,
    index,
    term,
    after,
    renamed: !isOfThisName,
    lacksState,
    ...(paused && { paused }),
    ...(replacement && { oldDirectory: replacement.oldDirectory }),
    ...(plan && {
      backup: backup.path,
      timestamp: new Date(plan.last.timestampMs).toISOString(),
      commands: plan.commands,
    }),
  }
  return { json, text: text.join('\n') }
}

/**
 * The first entries of the new log, so no job starts and no due time runs before them. This node is the only member, so
 * it may raise the cluster version of an earlier release's backup, as it would as the first leader.
 */
async function* pausing({ lastIncluded: { term }, timestampMs, clusterTimeMs }: SnapshotMetadata, after: EntryId) {
  const common = { term, timestampMs, clusterTimeMs, origin: 0, sequence: 0, key: null, traceparent: null }
  const commands = [{ op: 'version', version: since.pausedRestores }, { op: 'pause-all' }] as const
  for (const [at, command] of commands.entries())
    yield encodeEntry({ ...common, index: after.index + at + 1, kind: 'store', payload: encodeStoreCommand(command) })
}
