// The hashes of the application's results, saved for the next start: at an orderly stop, and when a replay has stopped
// delivery. The hashes are the body of this cache file, and its checksum is a uint32. The first line holds `stoppedAt`
// and the application's last digest, which is saved immediately.

import { fieldsOf, isIndex } from '../../json/json.ts'
import type { Past, PastDigest, PastStore } from '../../node/ports.ts'
import { unlessMissing } from '../disk/disk.ts'
import { type CacheFile, type CacheFileOptions, type CacheFormat, cacheFile } from './cache-file.ts'

export const pastName = 'results-past'

const format: CacheFormat = {
  name: pastName,
  fallback: 'A replay is compared with the results of the other members instead.',
  encodeChecksum(checksum) {
    const bytes = Buffer.alloc(4)
    bytes.writeUInt32LE(checksum)
    return bytes
  },
  checksumOffset: (bytes) => bytes.length - 4,
}

export class PastFile implements PastStore {
  readonly #file: CacheFile
  #found: Past | null = null
  /** The hashes that the file must keep when the digest changes. */
  #kept: Past | null = null
  #digest: PastDigest | null = null
  #saving: Promise<void> = Promise.resolve()

  private constructor(options: CacheFileOptions) {
    this.#file = cacheFile(options, format)
  }

  /** Reads the file. Its hashes become outdated now, so they are removed, unless a replay has stopped delivery. */
  static async open(options: CacheFileOptions): Promise<PastFile> {
    const past = new PastFile(options)
    await past.#inTurn('use', () => past.#take())
    return past
  }

  async #take(): Promise<void> {
    if (!(await this.#file.exists())) return
    let past: Past | null = null
    try {
      const { fields, body } = this.#file.decode(await this.#file.read())
      const { digest, stoppedAt } = fields
      this.#digest = decodeDigest(digest)
      past = { hashes: body, stoppedAt: isIndex(stoppedAt) ? stoppedAt : null }
    } finally {
      if ((past?.stoppedAt ?? null) === null) await this.#dropHashes()
      else this.#kept = past
    }
    this.#found = past
  }

  load(): Past | null {
    const found = this.#found
    this.#found = null
    return found
  }

  save(past: Past | null): Promise<void> {
    this.#kept = past
    return this.#inTurn('save', () => (past === null ? this.#dropHashes() : this.#write(past)))
  }

  get digest(): PastDigest | null {
    return this.#digest
  }

  saveDigest(digest: PastDigest): Promise<void> {
    this.#digest = digest
    return this.save(this.#kept)
  }

  /** On a full disk, the digest is given up, because outdated hashes could stop a right replay. */
  async #dropHashes(): Promise<void> {
    if (this.#digest === null) return await this.#remove()
    await this.#write({ hashes: new Uint8Array(), stoppedAt: null }).catch(() => this.#remove())
  }

  async #write({ hashes, stoppedAt }: Past): Promise<void> {
    await this.#file.write({ stoppedAt, digest: this.#digest ?? undefined }, [hashes])
  }

  async #remove(): Promise<void> {
    await this.#file.remove().catch(unlessMissing)
    await this.#file.syncDirectory()
  }

  #inTurn(verb: string, work: () => Promise<void>): Promise<void> {
    this.#saving = this.#saving.then(work).catch((error: unknown) => this.#file.warn(verb, error))
    return this.#saving
  }
}

function decodeDigest(value: unknown): PastDigest | null {
  const { index, position, version, digest, hasDiffered } = fieldsOf<Record<string, unknown>>(value)
  if (!isIndex(index) || !isIndex(position) || !isIndex(version) || !isIndex(digest)) return null
  return { index, position, version, digest, hasDiffered: hasDiffered === true }
}
