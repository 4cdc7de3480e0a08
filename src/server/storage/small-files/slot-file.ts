// A small value that is replaced as a whole. Two slots in separate sectors are written alternately, with one write and
// one sync each. The valid slot with the higher version wins. A slot with a wrong checksum was torn, and the other one
// is still valid. The slot with the newest version is never overwritten with anything else.
//
//  slot 0 begins at 0, slot 1 at the slots' size (a multiple of 4096 bytes); little-endian
//  offset  bytes
//       0      4  "RSLT"
//       4      4  crc32 over the bytes from 8 to the end of the value
//       8      4  format version of this kind of file
//      12      4  size of the value
//      16      6  version: counts the writes
//      22      2  0
//      24      …  the value

import { crc32 } from 'node:zlib'
import { messageOf } from '../../base/errors.ts'
import { misplaced } from '../damage.ts'
import type { Disk, DiskFile, ReadOnlyDisk, ReadOnlyFile } from '../disk/disk.ts'
import { createDurably, isDiskFull, withFile } from '../disk/disk.ts'
import { readU32, readU48, writeU32, writeU48 } from '../little-endian.ts'

const headerBytes = 24
const magic = Buffer.from('RSLT').readUInt32LE()
const olderRemedy =
  'This version does not read the data of the earlier version that wrote it: start that version again, or choose another DATA_DIR to begin without its data.'
const newerRemedy = 'Start the later version that wrote it.'

export interface SlotFormat {
  readonly version: number
  /** Size of one slot, a multiple of 4096. */
  readonly slotBytes: number
}

interface Slot {
  readonly number: 0 | 1
  readonly version: number
  readonly value: Buffer
}

/** Version of a slot, or a sentence that says why it has none. */
export type SlotState = { readonly version: number } | { readonly problem: string }

export class SlotFile {
  readonly #file: DiskFile
  readonly #format: SlotFormat
  #newest: Slot
  /** Whether both slots hold the value, so that damage to one of them does no harm. */
  #doubled: boolean
  #last: Promise<void> = Promise.resolve()

  private constructor(file: DiskFile, format: SlotFormat, newest: Slot, doubled: boolean) {
    this.#file = file
    this.#format = format
    this.#newest = newest
    this.#doubled = doubled
  }

  /** Creates the file with a first value, or leaves no file. */
  static async create(
    disk: Disk,
    directory: string,
    name: string,
    format: SlotFormat,
    value: Uint8Array,
  ): Promise<SlotFile> {
    await createDurably(disk, directory, name, async (file) => {
      await file.zeroFill(0, 2 * format.slotBytes)
      for (const number of [0, 1] as const) {
        file.write(encodeSlot(format, number + 1, value), number * format.slotBytes)
      }
    })
    return SlotFile.open(disk, directory, name, format)
  }

  /** Creates the file with this value if it does not exist. */
  static async openOrCreate(
    disk: Disk,
    directory: string,
    name: string,
    format: SlotFormat,
    value: Uint8Array,
  ): Promise<SlotFile> {
    const exists = (await disk.list(directory)).includes(name)
    return exists ? SlotFile.open(disk, directory, name, format) : SlotFile.create(disk, directory, name, format, value)
  }

  /** Throws FatalError when no slot can be trusted. The returned value is durable. */
  static async open(disk: Disk, directory: string, name: string, format: SlotFormat): Promise<SlotFile> {
    const path = `${directory}/${name}`
    const file = await disk.open(path, 'update')
    try {
      const [newest, older] = await readSlots(file, path, format)
      const opened = new SlotFile(file, format, newest, older?.value.equals(newest.value) ?? false)
      await opened.#makeCertain()
      return opened
    } catch (error) {
      await file.close()
      throw error
    }
  }

  get value(): Buffer {
    return this.#newest.value
  }

  /**
   * Resolves when the value is durable. Calls run one after the other. A call that failed for lack of disk space may be
   * repeated, because the newest slot is intact. After any other failure, every later call fails.
   */
  write(value: Uint8Array): Promise<void> {
    return this.#inTurn(() => this.#write(value))
  }

  /** Writes the value into the other slot too. Otherwise damage to the newest slot could bring back an older value. */
  double(): Promise<void> {
    return this.#inTurn(async () => {
      if (!this.#doubled) await this.#write(this.#newest.value)
    })
  }

  #inTurn(write: () => Promise<void>): Promise<void> {
    const written = this.#last.then(write)
    this.#last = written.catch((error: unknown) => {
      if (!isDiskFull(error)) throw error
    })
    this.#last.catch(() => {})
    return written
  }

  async #write(value: Uint8Array): Promise<void> {
    const number = this.#newest.number === 0 ? 1 : 0
    const version = this.#newest.version + 1
    this.#file.write(encodeSlot(this.#format, version, value), number * this.#format.slotBytes)
    await this.#file.sync().catch(neverAgain)
    this.#doubled = this.#newest.value.equals(value)
    this.#newest = { number, version, value: Buffer.from(value) }
  }

  async close(): Promise<void> {
    await this.#last.catch(() => {})
    await this.#file.close()
  }

  /**
   * The newest slot may exist only in the page cache, because the process died before its sync or the sync failed.
   * Writing and syncing the same bytes again makes it durable. Only then may the other slot change.
   */
  async #makeCertain(): Promise<void> {
    const { number, version, value } = this.#newest
    this.#file.write(encodeSlot(this.#format, version, value), number * this.#format.slotBytes)
    await this.#file.sync()
    await this.double()
  }
}

/** Returns or throws what `open` would, but only reads. */
export async function readSlotValue(disk: ReadOnlyDisk, path: string, format: SlotFormat): Promise<Buffer> {
  const [newest] = await withFile(disk.open(path, 'read'), (file) => readSlots(file, path, format))
  return newest.value
}

/** State of both slots, for a report. */
export async function slotStates(disk: ReadOnlyDisk, path: string, format: SlotFormat): Promise<SlotState[]> {
  const slots = await withFile(disk.open(path, 'read'), (file) => bothSlots(file, format))
  return slots.map((slot) => ('value' in slot ? { version: slot.version } : { problem: slot.problem }))
}

async function bothSlots(file: ReadOnlyFile, format: SlotFormat) {
  return [await readSlot(file, format, 0), await readSlot(file, format, 1)] as const
}

async function readSlots(
  file: ReadOnlyFile,
  path: string,
  format: SlotFormat,
): Promise<[newest: Slot, older: Slot | null]> {
  const slots = await bothSlots(file, format)
  for (const slot of slots) {
    if (!('formatVersion' in slot)) continue
    throw misplaced(path, slot.problem, slot.formatVersion < format.version ? olderRemedy : newerRemedy)
  }
  const [a, b] = slots.map((slot) => ('value' in slot ? slot : null))
  return pick(path, a ?? null, b ?? null)
}

/** A failed sync is final, even on a full disk: what the disk holds is unknown, so the write must not be repeated. */
function neverAgain(error: unknown): never {
  throw new Error(messageOf(error), { cause: error })
}

function encodeSlot(format: SlotFormat, version: number, value: Uint8Array): Buffer {
  const size = headerBytes + value.length
  if (size > format.slotBytes) throw new RangeError(`A slot of ${format.slotBytes} bytes cannot take ${size}`)
  const slot = Buffer.alloc(size)
  writeU32(slot, 0, magic)
  writeU32(slot, 8, format.version)
  writeU32(slot, 12, value.length)
  writeU48(slot, 16, version)
  slot.set(value, headerBytes)
  writeU32(slot, 4, crc32(slot.subarray(8)))
  return slot
}

interface UnusableSlot {
  readonly problem: string
}

/** An intact slot that another version of this program wrote. */
interface OtherSlot extends UnusableSlot {
  readonly formatVersion: number
}

async function readSlot(
  file: ReadOnlyFile,
  format: SlotFormat,
  number: 0 | 1,
): Promise<Slot | UnusableSlot | OtherSlot> {
  const whole = Buffer.alloc(format.slotBytes)
  const count = await file.read(whole, number * format.slotBytes)
  const size = headerBytes + readU32(whole, 12)
  if (readU32(whole, 0) !== magic || size > count) return { problem: 'It is torn, short or was never written.' }
  const slot = whole.subarray(0, size)
  if (readU32(slot, 4) !== crc32(slot.subarray(8))) return { problem: 'It does not match its checksum.' }
  const formatVersion = readU32(slot, 8)
  if (formatVersion !== format.version) {
    const problem = `It is of format ${formatVersion}, this program reads format ${format.version}.`
    return { problem, formatVersion }
  }
  return { number, version: readU48(slot, 16), value: slot.subarray(headerBytes) }
}

function pick(path: string, a: Slot | null, b: Slot | null): [newest: Slot, older: Slot | null] {
  if (a === null && b === null) throw misplaced(path, 'Both of its slots are damaged.')
  if (a === null) return [b as Slot, null]
  if (b === null) return [a, null]
  if (a.version === b.version) throw misplaced(path, `Both of its slots say that they are version ${a.version}.`)
  return a.version > b.version ? [a, b] : [b, a]
}
