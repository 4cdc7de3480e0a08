// Reads what a program for Linux needs from its ELF file, so that it does not have to run on this processor.

export interface ElfProgram {
  /** The name that Debian and Docker use. */
  readonly architecture: string
  readonly libraries: readonly string[]
  /** The releases of glibc whose symbols the program uses, such as `2.28`. */
  readonly glibcs: readonly string[]
}

/** The start of an ELF file with 64 bits, in little-endian order. */
const magic = '\x7fELF\x02\x01'
const architectures: Readonly<Record<number, string>> = { 62: 'amd64', 183: 'arm64' }
// The offsets of fields, and two constants. They have the names from `man 5 elf`.
const header = { machine: 18, shoff: 40, shentsize: 58, shnum: 60 }
const section = { type: 4, offset: 24, size: 32, link: 40 }
const shtDynamic = 6
const dtNeeded = 1n

/** Null unless the file is a whole program for amd64 or arm64. */
export function readElf(file: Buffer): ElfProgram | null {
  try {
    const architecture = architectures[file.readUInt16LE(header.machine)]
    if (file.toString('latin1', 0, magic.length) !== magic || architecture === undefined) return null
    const sections = Array.from({ length: file.readUInt16LE(header.shnum) }, (_, at) => sectionAt(file, at))
    const dynamic = sections.find(({ type }) => type === shtDynamic)
    if (dynamic === undefined) return { architecture, libraries: [], glibcs: [] }
    const names = sectionAt(file, dynamic.link).bytes.toString('latin1')
    const libraries: string[] = []
    // Each entry has a tag and a value of 8 bytes.
    for (let at = 0; at < dynamic.bytes.length; at += 16) {
      const start = Number(dynamic.bytes.readBigUInt64LE(at + 8))
      if (dynamic.bytes.readBigUInt64LE(at) === dtNeeded) libraries.push(names.slice(start, names.indexOf('\0', start)))
    }
    return { architecture, libraries, glibcs: names.match(/(?<=GLIBC_)\d[\d.]+/g) ?? [] }
  } catch (error) {
    if (error instanceof RangeError) return null
    throw error
  }
}

function sectionAt(file: Buffer, number: number) {
  const at = Number(file.readBigUInt64LE(header.shoff)) + number * file.readUInt16LE(header.shentsize)
  const start = Number(file.readBigUInt64LE(at + section.offset))
  return {
    type: file.readUInt32LE(at + section.type),
    link: file.readUInt32LE(at + section.link),
    bytes: file.subarray(start, start + Number(file.readBigUInt64LE(at + section.size))),
  }
}
