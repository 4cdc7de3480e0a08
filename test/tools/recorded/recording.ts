// A recording is an archive in clusters/, which record.ts has written with the code of one release. It holds:
//
//   n1/, n2/, n3/   data directories of killed nodes. Only n1 has the last entry. n3 also lacks acknowledged writes.
//   backups/        one backup, and the log after it if the release could save that
//   manifest.json   a `Manifest`

import type { releases } from '../../../scripts/release/list.ts'

export type ListedRelease = (typeof releases)[number]

/** What acknowledged writes have left. A list is empty if the release lacked the feature. */
export interface Contents {
  /** In the order of the log. */
  readonly commands: string[]
  readonly keys: Record<string, unknown>
  /** The data of each job in the queue `mails` that has not ended, by id. */
  readonly openJobs: Record<string, unknown>
  /** The result of each job in that queue that is done, by id. */
  readonly doneJobs: Record<string, unknown>
  /** The cron expression of each schedule, by name. */
  readonly schedules: Record<string, string>
  /** The ids of the open workflows in the queue `orders` (application.ts). */
  readonly workflows: string[]
}

export interface Manifest {
  readonly commit: string
  /** What backups/ holds. */
  readonly backedUp: Contents
  /** What the cluster held when it was killed. */
  readonly acknowledged: Contents
  /** The last index in the log of each node. */
  readonly lastIndexes: Readonly<Record<string, number>>
}

/** The entry that only n1 has sets this key. */
export const unacknowledgedKey = 'unacknowledged'

export function nameOfRecording({ version, clusterVersion }: ListedRelease): string {
  return version ?? `cluster-version-${clusterVersion}`
}

export function archiveOf(release: ListedRelease): URL {
  return new URL(`clusters/${nameOfRecording(release)}.tar.br`, import.meta.url)
}
