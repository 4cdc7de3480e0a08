// Whether a data directory says that its own instance of the application differs from the majority. `recover` would
// make that state the state of the whole new cluster.

import { setImmediate as nextTurn } from 'node:timers/promises'
import { InvalidSnapshotError } from '../base/errors.ts'
import { nodeName } from '../raft/configuration.ts'
import { type AppInstance, type ApplicationRecord, noApplication, withCommand } from '../store/application.ts'
import { parseStoreCommand } from '../store/command.ts'
import { decodeStore } from '../store/snapshot.ts'
import type { Survivor } from './survivor.ts'

export async function outvotedWarning(survivor: Survivor): Promise<string | null> {
  const { nodeId } = survivor.identity
  const instances = (await fromLog(survivor)) ?? (await fromSnapshot(survivor))
  const finding = instances.find(({ member }) => member === nodeId)?.finding
  if (!finding?.isOutvoted || !finding.isDeterministic) return null
  const state = finding.isSetAside ? 'was set aside, because it differed' : 'differed'
  return `Warning: the application of ${nodeName(nodeId)} ${state} from the majority at entry ${finding.index}. Its state may be wrong, and every member of the new cluster gets that state. If you can, recover another member or restore a backup.`
}

/** The records after the last entry. Null when no entry changes the findings. */
async function fromLog(survivor: Survivor): Promise<readonly AppInstance[] | null> {
  const { snapshot, recovered, entriesAfter } = survivor
  let instances: readonly AppInstance[] | null = null
  for await (const { index, kind, payload } of entriesAfter(
    snapshot?.metadata.lastIncluded.index ?? recovered.base.index,
  )) {
    const command = kind === 'store' ? parseStoreCommand(payload) : null
    if (command?.op === 'instances') instances = command.instances
    if (command?.op !== 'copy-instance') continue
    const before: ApplicationRecord = { ...noApplication, instances: instances ?? (await fromSnapshot(survivor)) }
    instances = (withCommand(before, command, { index, clusterTimeMs: 0 }) ?? before).instances
  }
  return instances
}

async function fromSnapshot({ snapshot, hasApplicationState }: Survivor): Promise<readonly AppInstance[]> {
  if (snapshot === null || !hasApplicationState) return []
  try {
    return (await decodeStore(snapshot.store(), snapshot.metadata, nextTurn)).application.instances
  } catch (error) {
    // A warning must not stop the last remedy.
    if (error instanceof InvalidSnapshotError) return []
    throw error
  }
}
