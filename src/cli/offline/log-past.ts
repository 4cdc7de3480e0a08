// What `log dump` adds to the log that a start reads: the entries of past segments, and the names of nodes.

import { messageOf } from '../../server/base/errors.ts'
import { type Configuration, nodeName } from '../../server/raft/configuration.ts'
import { isOriginOf } from '../../server/raft/origin.ts'
import { DamageError } from '../../server/storage/damage.ts'
import { entriesOf } from '../../server/storage/directory/inspect-directory.ts'
import { nodeDisk } from '../../server/storage/disk/node-disk.ts'
import { findPast, withPast } from '../../server/storage/log/past-segments.ts'
import { findLog, readLog } from '../../server/storage/log/recover-log.ts'
import { logIdentity } from '../../server/storage/log/segment.ts'
import { readSnapshotHead } from '../../server/storage/snapshots/stored-snapshot.ts'
import type { LogEntry } from './log-entry.ts'
import type { Looked } from './log-report.ts'

interface Past {
  /** The entries before the first one of the log. */
  readonly entries: AsyncIterable<LogEntry> | readonly LogEntry[]
  /** Those in the past segments, and those in the log. */
  readonly configurations: readonly Configuration[]
  /** Why some of the entries are missing. */
  readonly problem: string | null
}

/** Also reads the log, because its batches may replace entries of a past segment. */
export async function readPast({ path, inspection }: Looked, from: number, through: number): Promise<Past> {
  const identity = inspection.metafile?.content?.identity
  if (!identity || inspection.log === null) return { entries: [], configurations: [], problem: null }
  const last = Math.min(through, inspection.log.firstIndex - 1)
  const isNeeded = from <= last && findPast(await nodeDisk.list(path)).past.length > 0
  const disk = isNeeded ? await withPast(nodeDisk, path) : nodeDisk
  const log = await findLog(disk, path)
  const { contents } = log
  const problem = await readLog(disk, path, logIdentity(identity.cluster, identity.incarnation), log).then(
    () => null,
    (error: unknown) => {
      if (!isNeeded || contents.lastIndex >= last) return null
      const why = error instanceof DamageError ? `${error.path}.past: ${error.problem}` : messageOf(error)
      return `Some entries before ${last + 1} are left out, because a past segment cannot be read. ${why}`
    },
  )
  const configurations = contents.configurations.map(({ configuration }) => configuration)
  return { entries: entriesOf(disk, path, contents, from, last), configurations, problem }
}

/** The result gives the node through which an entry came. If several names fit, it gives `a|b`. */
export async function nodeFinder(
  { path, inspection }: Looked,
  past: Past,
): Promise<(entry: LogEntry) => string | null> {
  const configurations = [inspection.metafile?.content?.identity.foundingConfiguration, ...past.configurations]
  for (const { name } of inspection.snapshots) {
    // A running node may have removed the file.
    const head = await readSnapshotHead(nodeDisk, `${path}/${name}`).catch(() => null)
    configurations.push(head?.metadata.configuration.configuration)
  }
  const names = [...new Set(configurations.flatMap((each) => each?.members ?? []).map(({ id }) => nodeName(id)))]
  return ({ origin }) => names.filter((name) => isOriginOf(name, origin)).join('|') || null
}
