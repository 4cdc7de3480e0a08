// The application's results, saved at an orderly stop for the next start. The body of this cache file has one line of
// JSON for each command: [index, result]. The checksum is in decimal digits.

import type { KeptResult } from '../../node/ports.ts'
import { type ReadOnlyDisk, readWhole } from '../disk/disk.ts'
import { type CacheFile, type CacheFileOptions, type CacheFormat, cacheFile, decodeCache } from './cache-file.ts'

export const resultsName = 'results'

const resultsInWrite = 1000
const format: CacheFormat = {
  name: resultsName,
  fallback: 'Other nodes are asked instead.',
  encodeChecksum: (checksum) => Buffer.from(String(checksum)),
  checksumOffset: (bytes) => bytes.lastIndexOf('\n') + 1,
}

/** The file that keeps the results of the application's commands from an orderly stop until the next start. */
export class ResultsFile {
  readonly #file: CacheFile
  #found: KeptResult[] = []

  private constructor(file: CacheFile) {
    this.#file = file
  }

  /** Reads the file and removes it, because its results are outdated from now on. Never rejects. */
  static async open(options: CacheFileOptions): Promise<ResultsFile> {
    const results = new ResultsFile(cacheFile(options, format))
    await results.#take().catch((error: unknown) => results.#file.warn('use', error))
    return results
  }

  /** Returns the command results that the node saved at its last stop. Later calls return an empty list. */
  load(): readonly KeptResult[] {
    return this.#found.splice(0)
  }

  /** Writes the results for the next start. Never rejects: a failure only causes a warning. */
  async save(results: readonly KeptResult[]): Promise<void> {
    await this.#file.write({}, encode(results)).catch((error: unknown) => this.#file.warn('save', error))
  }

  /** Reads the saved results into memory, and removes their file. */
  async #take(): Promise<void> {
    if (!(await this.#file.exists())) return
    const bytes = await this.#file.read()
    await this.#file.remove()
    this.#found = decode(this.#file.decode(bytes).body)
  }
}

/**
 * Reads the results of commands that a stopped node has saved. Changes nothing, and returns an empty list if the file
 * is missing or cannot be used.
 */
export async function readResults(disk: ReadOnlyDisk, directory: string, incarnation: string): Promise<KeptResult[]> {
  try {
    return decode(decodeCache(format, incarnation, await readWhole(disk, `${directory}/${resultsName}`)).body)
  } catch {
    return []
  }
}

/** Parses the results file's body, which has one line `[index, result]` for each command. */
function decode(body: Buffer): KeptResult[] {
  const lines = body.toString().split('\n').slice(0, -1)
  return lines.map((line) => {
    const [index, resultJson] = JSON.parse(line) as [number, string]
    return { index, resultJson }
  })
}

/** Yields the results file's body in chunks, with one line `[index, result]` for each command. */
function* encode(results: readonly KeptResult[]): Iterable<Buffer> {
  for (let from = 0; from < results.length; from += resultsInWrite) {
    const some = results.slice(from, from + resultsInWrite)
    yield Buffer.from(some.map(({ index, resultJson }) => `${JSON.stringify([index, resultJson])}\n`).join(''))
  }
}
