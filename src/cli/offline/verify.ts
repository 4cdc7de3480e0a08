// `verify`: loads a backup as `restore` does, without a cluster or settings, and says what it holds.

import { stat } from 'node:fs/promises'
import { basename, resolve } from 'node:path'
import { nodeName } from '../../server/raft/configuration.ts'
import { logFileNamed } from '../../server/recovery/backups/log-file.ts'
import { checkBackup, checkContents } from '../../server/recovery/check-backup.ts'
import { nodeDisk } from '../../server/storage/disk/node-disk.ts'
import { encodingWarning, tryDecodePart } from '../../server/storage/snapshots/application-part.ts'
import { OpenSnapshot } from '../../server/storage/snapshots/stored-snapshot.ts'
import { jobStates } from '../../server/store/commands/job-changes.ts'
import type { Queue } from '../../server/store/jobs/queue.ts'
import { fieldLines } from '../commands/table.ts'
import { usageError } from '../failure.ts'
import type { Printed } from '../sidecar-call.ts'
import { columns } from '../terminal.ts'
import { watchHeap } from './heap.ts'
import { saveState } from './save-state.ts'

const applicationTexts = {
  instance: 'has its state here; only its checksums are verified',
  empty: 'has all its commands here, which a restore replays',
  none: 'has no state here',
}

export async function verify(file: string, { state }: { readonly state?: string }): Promise<Printed> {
  if (logFileNamed('', basename(file)) !== null || (await stat(file).catch(() => null))?.isDirectory())
    throw usageError(
      `Cannot verify ${file}: give one backup. To check a directory and its log files, run \`raft-sidecar restore DIR --dry-run --replace\` with the settings of a node. That changes nothing`,
    )
  const backup = await checkBackup(nodeDisk, resolve(file))
  const store = await checkContents(nodeDisk, backup, watchHeap())
  if (state !== undefined) await saveState(backup, state)
  const opened = await OpenSnapshot.open(nodeDisk, backup.path, backup.verified)
  const part = await tryDecodePart(opened.application()).finally(() => opened.close())
  const origin = part === null ? 'none' : (part?.origin ?? 'instance')
  const doubt = part?.state.encoding === undefined ? null : encodingWarning(part.state.encoding)
  const { lastIncluded, timestampMs, configuration } = backup.verified.metadata
  const queues = store.queues.all().map(describeQueue)
  const json = {
    file,
    index: lastIncluded.index,
    term: lastIncluded.term,
    timestamp: new Date(timestampMs).toISOString(),
    sizeBytes: backup.verified.file.sizeBytes,
    clusterVersion: store.version,
    members: configuration.configuration.members.map(({ id }) => nodeName(id)),
    hasApplicationState: origin !== 'none',
    ...(origin === 'empty' && { replaysCommands: true }),
    ...(doubt && { doubt }),
    keys: store.values.size,
    schedules: store.schedules.size,
    queues,
  }
  const facts = fieldLines({
    'Last entry': `${json.index} of term ${json.term}, written at ${json.timestamp}`,
    Size: `${json.sizeBytes} bytes`,
    Cluster: `version ${json.clusterVersion}, with ${json.members.join(', ')}`,
    Application: applicationTexts[origin],
    ...(state !== undefined && { State: `written to ${state}` }),
    Keys: json.keys,
    Schedules: json.schedules,
    Queues: queues.length,
  })
  const rows = queues.map(({ name, paused, jobs }) => [
    paused ? `${name} (paused)` : name,
    ...Object.values(jobs).map(String),
  ])
  const heading = ['QUEUE', ...jobStates.map((state) => state.toUpperCase())]
  const table = rows.length === 0 ? [] : ['', ...columns([heading, ...rows])]
  const verdict =
    doubt === null ? `${file} is intact, and this release can restore it.` : `${file} is intact. ${doubt}.`
  return { json, text: [verdict, ...facts, ...table].join('\n') }
}

/** Returns a queue's name, whether it is paused, and its number of jobs in each state. */
function describeQueue({ name, settings, jobs }: Queue) {
  const counts = jobStates.map((state) => [state, jobs.byState[state].size] as const)
  return { name, paused: settings.paused, jobs: Object.fromEntries(counts) }
}
