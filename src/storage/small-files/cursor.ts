// How far the log was delivered to an application that cannot report its own position. The cursor may be lower than the
// true position, but never higher, because delivery is at least once. It also keeps whether the application was told
// that this node leads.

import { diskFailure } from '../damage.ts'
import type { Disk, ReadOnlyDisk } from '../disk/disk.ts'
import { isU48, readU48, writeU48 } from '../little-endian.ts'
import type { SlotFormat } from './slot-file.ts'
import { readSlotValue, SlotFile } from './slot-file.ts'

export const cursorName = 'delivery'

const format: SlotFormat = { version: 1, slotBytes: 4096 }
const positionBytes = 6
/** Version 0.4 writes only the position, and reads no more than that. */
const valueBytes = positionBytes + 6

export class Cursor {
  readonly #slots: SlotFile
  #position: number
  #acquiredTerm: number

  private constructor(slots: SlotFile) {
    this.#slots = slots
    this.#position = readU48(slots.value, 0)
    this.#acquiredTerm = slots.value.length < valueBytes ? 0 : readU48(slots.value, positionBytes)
  }

  static async open(disk: Disk, directory: string): Promise<Cursor> {
    try {
      return new Cursor(await SlotFile.openOrCreate(disk, directory, cursorName, format, encode(0, 0)))
    } catch (error) {
      throw diskFailure(`open the delivery cursor in ${directory}`, error)
    }
  }

  /** Index of the last command that was delivered, or 0. */
  load(): number {
    return this.#position
  }

  /** Resolves when the position is durable. Rejects with FatalError. */
  save(position: number): Promise<void> {
    this.#position = position
    return this.#write()
  }

  /**
   * The term in which the application was told that this node leads. 0 when it was not, or was told since that this
   * node lost leadership.
   */
  readonly leadership = {
    load: (): number => this.#acquiredTerm,
    save: (term: number): Promise<void> => {
      this.#acquiredTerm = term
      return this.#write()
    },
  }

  #write(): Promise<void> {
    return this.#slots.write(encode(this.#position, this.#acquiredTerm)).catch((error: unknown) => {
      throw diskFailure('save the delivery cursor', error)
    })
  }

  close(): Promise<void> {
    return this.#slots.close()
  }
}

/** Returns or throws what `open` and `load` would, but only reads. */
export async function readCursor(disk: ReadOnlyDisk, directory: string): Promise<number> {
  if (!(await disk.list(directory)).includes(cursorName)) return 0
  return readU48(await readSlotValue(disk, `${directory}/${cursorName}`, format), 0)
}

function encode(position: number, acquiredTerm: number): Buffer {
  if (!isU48(position)) throw new RangeError(`A position is a whole number of 48 bits, not ${position}`)
  const value = Buffer.alloc(valueBytes)
  writeU48(value, 0, position)
  writeU48(value, positionBytes, acquiredTerm)
  return value
}
