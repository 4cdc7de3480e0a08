// What this node knows about each peer, kept over restarts (see node/members/known-peers.ts). The value is JSON, so
// that an operator can read it. It has a few thousand bytes, and is replaced as a whole in space that was allocated
// when the file was created.

import { StorageFullError } from '../../base/errors.ts'
import { fieldsOf, parseJson } from '../../json/json.ts'
import type { KnownPeerStore, Run, Standing } from '../../node/ports.ts'
import type { NodeId } from '../../raft/entry.ts'
import { diskFailure, misplaced } from '../damage.ts'
import type { Disk, ReadOnlyDisk } from '../disk/disk.ts'
import { isDiskFull } from '../disk/disk.ts'
import type { SlotFormat } from './slot-file.ts'
import { readSlotValue, SlotFile } from './slot-file.ts'

export const knownPeersName = 'known-peers'

/** Enough for 64 members with ids, incarnations and run ids of 64 characters, whatever characters they are. */
const format: SlotFormat = { version: 1, slotBytes: 24 * 4096 }

export class KnownPeersFile implements KnownPeerStore {
  readonly #directory: string
  readonly #slots: SlotFile

  private constructor(directory: string, slots: SlotFile) {
    this.#directory = directory
    this.#slots = slots
  }

  /** Rejects with FatalError: `dataError` when the file cannot be trusted, `ioError` when the disk fails. */
  static async open(disk: Disk, directory: string): Promise<KnownPeersFile> {
    try {
      const slots = await SlotFile.openOrCreate(disk, directory, knownPeersName, format, encode(new Map()))
      decode(directory, slots.value)
      return new KnownPeersFile(directory, slots)
    } catch (error) {
      throw diskFailure(`read what this node knows about its peers in ${directory}`, error)
    }
  }

  load(): ReadonlyMap<NodeId, Standing> {
    return decode(this.#directory, this.#slots.value)
  }

  /** After a disk failure, every call rejects with FatalError. */
  save(standings: ReadonlyMap<NodeId, Standing>): Promise<void> {
    return this.#slots.write(encode(standings)).catch((error: unknown) => {
      const attempt = 'save what this node knows about its peers'
      // The space of the file is allocated, but a copy-on-write file system may still lack space. Then the old value
      // remains valid.
      if (isDiskFull(error)) throw new StorageFullError(`Cannot ${attempt}: the disk is full`, { cause: error })
      throw diskFailure(attempt, error)
    })
  }

  close(): Promise<void> {
    return this.#slots.close()
  }
}

/** Rejects like `open`, but only reads. */
export async function checkKnownPeers(disk: ReadOnlyDisk, directory: string): Promise<void> {
  if (!(await disk.list(directory)).includes(knownPeersName)) return
  decode(directory, await readSlotValue(disk, `${directory}/${knownPeersName}`, format))
}

interface Row extends Omit<Standing, 'run'> {
  readonly id: NodeId
  readonly run: Pick<Run, 'number' | 'id'>
}

/** Keeps the order of the map. */
function encode(standings: ReadonlyMap<NodeId, Standing>): Buffer {
  const rows = [...standings].map(([id, { incarnation, run, currentTerm, lastIndex }]): Row => {
    return { id, incarnation, run: { number: run.number, id: run.id }, currentTerm, lastIndex }
  })
  return Buffer.from(JSON.stringify(rows))
}

/** The checksum protects the values. This throws when something else wrote the file. */
function decode(directory: string, value: Buffer): ReadonlyMap<NodeId, Standing> {
  const rows = parseJson(value.toString())
  if (!Array.isArray(rows) || !rows.every(isRow)) {
    throw misplaced(`${directory}/${knownPeersName}`, 'Its content is not what a node stores about its peers.')
  }
  return new Map(rows.map(({ id, run, ...rest }) => [id, { ...rest, run: { ...run, former: [] } }]))
}

function isRow(value: unknown): value is Row {
  const row = fieldsOf<Row>(value)
  return (
    typeof row.id === 'string' &&
    typeof row.incarnation === 'string' &&
    isRun(row.run) &&
    Number.isSafeInteger(row.currentTerm) &&
    Number.isSafeInteger(row.lastIndex)
  )
}

function isRun(value: unknown): value is Row['run'] {
  const run = fieldsOf<Run>(value)
  return Number.isSafeInteger(run.number) && typeof run.id === 'string'
}
