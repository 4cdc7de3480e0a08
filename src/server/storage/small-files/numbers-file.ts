// A slot file with a few named numbers of 48 bits each, little-endian, in the order of their names. A release may
// append names: an earlier release ignores their numbers, and a missing number is 0.

import { diskFailure } from '../damage.ts'
import type { Disk, ReadOnlyDisk } from '../disk/disk.ts'
import { isU48, readU48, writeU48 } from '../little-endian.ts'
import { readSlotValue, SlotFile, type SlotFormat } from './slot-file.ts'

export interface NumbersFormat<Name extends string> {
  readonly file: string
  /** What error messages call the file. */
  readonly title: string
  readonly names: readonly Name[]
}

export type Numbers<Name extends string> = Readonly<Record<Name, number>>

const slots: SlotFormat = { version: 1, slotBytes: 4096 }
const numberBytes = 6

export class NumbersFile<Name extends string> {
  readonly #slots: SlotFile
  readonly #format: NumbersFormat<Name>
  #numbers: Numbers<Name>

  private constructor(file: SlotFile, format: NumbersFormat<Name>) {
    this.#slots = file
    this.#format = format
    this.#numbers = decode(file.value, format.names)
  }

  static async open<Name extends string>(disk: Disk, directory: string, format: NumbersFormat<Name>) {
    const zeros = Buffer.alloc(format.names.length * numberBytes)
    try {
      return new NumbersFile(await SlotFile.openOrCreate(disk, directory, format.file, slots, zeros), format)
    } catch (error) {
      throw diskFailure(`open ${format.title} in ${directory}`, error)
    }
  }

  load(): Numbers<Name> {
    return this.#numbers
  }

  /** Resolves when the numbers are durable. Rejects with FatalError. */
  save(changed: Partial<Numbers<Name>>): Promise<void> {
    const numbers = { ...this.#numbers, ...changed }
    const value = encode(numbers, this.#format.names)
    this.#numbers = numbers
    return this.#slots.write(value).catch((error: unknown) => {
      throw diskFailure(`save ${this.#format.title}`, error)
    })
  }

  close(): Promise<void> {
    return this.#slots.close()
  }
}

/** Returns or throws what `open` and `load` would, but only reads. Null when the file does not exist. */
export async function readNumbers<Name extends string>(
  disk: ReadOnlyDisk,
  directory: string,
  { file, names }: NumbersFormat<Name>,
): Promise<Numbers<Name> | null> {
  if (!(await disk.list(directory)).includes(file)) return null
  return decode(await readSlotValue(disk, `${directory}/${file}`, slots), names)
}

function encode<Name extends string>(numbers: Numbers<Name>, names: readonly Name[]): Buffer {
  const value = Buffer.alloc(names.length * numberBytes)
  for (const [at, name] of names.entries()) {
    if (!isU48(numbers[name])) throw new RangeError(`A ${name} is a whole number of 48 bits, not ${numbers[name]}`)
    writeU48(value, at * numberBytes, numbers[name])
  }
  return value
}

function decode<Name extends string>(value: Buffer, names: readonly Name[]): Numbers<Name> {
  const read = (offset: number) => (offset + numberBytes > value.length ? 0 : readU48(value, offset))
  return Object.fromEntries(names.map((name, at) => [name, read(at * numberBytes)])) as Numbers<Name>
}
