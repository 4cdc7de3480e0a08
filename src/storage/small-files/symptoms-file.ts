// The recent counts of failed calls, for the next start (see node/status/symptom-keeper.ts). The file is written only
// while calls fail. It is never synced, because a slow disk may be why they fail. Its errors are ignored: without the
// file, the next process only needs ten seconds longer to report the failures.
//
//   {"version":1,"unixMs":…,"tallies":{…}}<newline>   CRC-32 of the first line, in decimal digits

import { crc32 } from 'node:zlib'
import type { SavedSymptoms, SymptomStore } from '../../node/ports.ts'
import { type Disk, readWhole, temporaryEnding, withFile } from '../disk/disk.ts'

export const symptomsName = 'failing-calls'

export class SymptomsFile implements SymptomStore {
  readonly found: SavedSymptoms | null
  readonly #disk: Disk
  readonly #path: string

  private constructor(disk: Disk, path: string, found: SavedSymptoms | null) {
    this.#disk = disk
    this.#path = path
    this.found = found
  }

  /** Never rejects. */
  static async open(disk: Disk, directory: string): Promise<SymptomsFile> {
    const path = `${directory}/${symptomsName}`
    const found = await readWhole(disk, path)
      .then(decode)
      .catch(() => null)
    return new SymptomsFile(disk, path, found)
  }

  async save(symptoms: SavedSymptoms | null): Promise<void> {
    await (symptoms === null ? this.#disk.remove(this.#path) : this.#write(symptoms)).catch(() => {})
  }

  async #write(symptoms: SavedSymptoms): Promise<void> {
    const line = JSON.stringify({ version: 1, ...symptoms })
    const temporary = this.#path + temporaryEnding
    try {
      await withFile(this.#disk.open(temporary, 'create'), async (file) =>
        file.write(Buffer.from(`${line}\n${crc32(line)}`), 0),
      )
      await this.#disk.rename(temporary, this.#path)
    } catch {
      await this.#disk.remove(temporary)
    }
  }
}

function decode(bytes: Buffer): SavedSymptoms | null {
  const [line = '', checksum] = bytes.toString().split('\n')
  if (checksum !== String(crc32(line))) return null
  const { version, unixMs, tallies } = JSON.parse(line) as SavedSymptoms & { readonly version: number }
  return version === 1 ? { unixMs, tallies } : null
}
