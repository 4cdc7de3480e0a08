// What is true of the files in a backup directory. It judges by the record of each cluster, and never by what the
// production code reads from the files.

import type { Entry } from '../../../src/server/raft/entry.ts'
import type { Backup, Day } from './day.ts'
import type { Era } from './era.ts'

/** The files of a directory, by name. */
export type Files = ReadonlyMap<string, Buffer>

export interface SavedLogFile {
  readonly name: string
  readonly era: Era
  readonly first: number
  readonly last: number
  readonly isIntact: boolean
}

export interface Contents {
  /** Oldest name first. */
  readonly backups: readonly Backup[]
  readonly logs: readonly SavedLogFile[]
  /** The last entry to which intact log files lead from this backup. */
  reachOf(backup: Backup): number
}

const headerBytes = 32

/** Every file that a machine has saved so far. */
export class Saved {
  readonly backups = new Map<string, Backup>()
  readonly #logs = new Map<string, Omit<SavedLogFile, 'isIntact'> & { readonly bytes: Buffer }>()
  readonly #day: Day

  constructor(day: Day) {
    this.#day = day
  }

  /** Fails the day if a new log file has anything but committed entries. */
  contentsOf(files: Files): Contents {
    const names = [...files.keys()].sort()
    const logs = names.filter((name) => name.endsWith('.log')).map((name) => this.#logFile(name, files))
    return {
      backups: names.flatMap((name) => this.backups.get(name) ?? []),
      logs,
      reachOf: ({ index }) =>
        logs.reduce((end, { first, last, isIntact }) => (isIntact && first <= end ? Math.max(end, last) : end), index),
    }
  }

  #logFile(name: string, files: Files): SavedLogFile {
    const bytes = files.get(name) as Buffer
    const known = this.#logs.get(name)
    if (known !== undefined) return { ...known, isIntact: known.bytes.equals(bytes) }
    const [first, last] = name.split(/[-.]/).map(Number) as [number, number]
    const era = this.#day.backups.find(({ era }) => era.beginning < first && last <= era.lastIndex)?.era
    const records = era?.entries.slice(first - era.beginning - 1, last - era.beginning).map(({ record }) => record)
    if (era === undefined || !Buffer.concat(records ?? []).equals(bytes.subarray(headerBytes)))
      return this.#day.fail('a log file holds the committed entries that its name says', name)
    this.#logs.set(name, { name, era, first, last, bytes })
    return { name, era, first, last, isIntact: true }
  }
}

export function timeOf(era: Era, index: number): number {
  return (era.entries[index - era.beginning - 1] as Entry).timestampMs
}
