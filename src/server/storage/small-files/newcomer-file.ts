// The incarnation of a directory that has no node yet. A node draws it once, and keeps it until it has found its
// cluster. So a restart does not make it another node for those that have counted on it. Only one founder ever sees it:
// another one gets a new incarnation. `founding/README.md` says why. The files are removed when the metafile exists.

import { misplaced } from '../damage.ts'
import { createDurably, type Disk, readWhole } from '../disk/disk.ts'

export const newcomerName = 'newcomer'
/** Holds the incarnation of the founder that has seen the one in `newcomerName`. */
const founderName = 'newcomer-founder'
/** Left by `reset`. The data of this node's cluster exists somewhere, so the node must not found an empty one. */
export const joinOnlyName = 'join-only'
export const newcomerFiles: readonly string[] = [newcomerName, founderName, joinOnlyName]

const incarnationPattern = /^[0-9a-f]{16}$/

export class NewcomerFile {
  readonly #disk: Disk
  readonly #directory: string
  #incarnation: string
  #founder: string | null
  #writing: Promise<unknown> = Promise.resolve()

  private constructor(disk: Disk, directory: string, incarnation: string, founder: string | null) {
    this.#disk = disk
    this.#directory = directory
    this.#incarnation = incarnation
    this.#founder = founder
  }

  /** Without a file, makes `newIncarnation` durable first. */
  static async open(disk: Disk, directory: string, newIncarnation: string): Promise<NewcomerFile> {
    await disk.makeDirectory(directory)
    const names = await disk.list(directory)
    if (!names.includes(newcomerName)) await write(disk, directory, newcomerName, newIncarnation)
    const founder = names.includes(founderName) ? await readWhole(disk, `${directory}/${founderName}`) : null
    const path = `${directory}/${newcomerName}`
    const incarnation = (await readWhole(disk, path)).toString('latin1')
    if (!incarnationPattern.test(incarnation))
      throw misplaced(path, 'It does not hold the random number of a new node.')
    return new NewcomerFile(disk, directory, incarnation, founder?.toString('latin1') ?? null)
  }

  get incarnation(): string {
    return this.#incarnation
  }

  /** Returns the incarnation for this founder. It is `newIncarnation` when another founder has seen the present one. */
  showTo(founder: string, newIncarnation: string): Promise<string> {
    const shown = this.#writing.then(async () => {
      if (founder === this.#founder) return this.#incarnation
      if (this.#founder !== null) {
        // After a crash between the two writes, the first founder may see the new incarnation, which no founder has
        // seen yet.
        await write(this.#disk, this.#directory, newcomerName, newIncarnation)
        this.#incarnation = newIncarnation
      }
      await write(this.#disk, this.#directory, founderName, founder)
      this.#founder = founder
      return this.#incarnation
    })
    this.#writing = shown.catch(() => {})
    return shown
  }
}

function write(disk: Disk, directory: string, name: string, text: string): Promise<void> {
  return createDurably(disk, directory, name, (file) => file.write(Buffer.from(text), 0))
}
