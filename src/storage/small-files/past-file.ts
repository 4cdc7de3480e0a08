// The hashes of the application's results, saved for the next start: at an orderly stop, and when a replay has stopped
// delivery. Other nodes have the same hashes, so an error of this file only warns. The first line may also hold the
// application's last digest, which is saved immediately.
//
//   {"version":1,"incarnation":"…","stoppedAt":null}<newline>   the hashes   CRC-32 of all before it (uint32)

import { crc32 } from 'node:zlib'
import { messageOf } from '../../base/errors.ts'
import { fieldsOf, isIndex, parseJson } from '../../json/json.ts'
import type { Past, PastDigest, PastStore } from '../../node/ports.ts'
import { createDurably, readWhole, unlessMissing } from '../disk/disk.ts'
import { SteadyWriter } from '../disk/steady-writer.ts'
import type { ResultsFileOptions } from './results-file.ts'

export const pastName = 'results-past'

export class PastFile implements PastStore {
  readonly #options: ResultsFileOptions
  #found: Past | null = null
  /** The hashes that the file must keep when the digest changes. */
  #kept: Past | null = null
  #digest: PastDigest | null = null
  #saving: Promise<void> = Promise.resolve()

  private constructor(options: ResultsFileOptions) {
    this.#options = options
  }

  /** Reads the file. Unless it holds a stop, its hashes are removed, because they are outdated from now on. */
  static async open(options: ResultsFileOptions): Promise<PastFile> {
    const file = new PastFile(options)
    await file.#inTurn('use', async () => {
      const { disk, directory } = options
      if (!(await disk.list(directory)).includes(pastName)) return
      let past: Past | null = null
      try {
        const { digest, ...found } = decode(await readWhole(disk, file.#path), options.incarnation)
        file.#digest = digest
        past = found
      } finally {
        if ((past?.stoppedAt ?? null) === null) await file.#dropHashes()
        else file.#kept = past
      }
      file.#found = past
    })
    return file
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
    const { disk, directory, incarnation } = this.#options
    const head = Buffer.from(
      `${JSON.stringify({ version: 1, incarnation, stoppedAt, digest: this.#digest ?? undefined })}\n`,
    )
    const checksum = Buffer.alloc(4)
    checksum.writeUInt32LE(crc32(Buffer.concat([head, hashes])))
    await createDurably(disk, directory, pastName, async (file) => {
      const writer = new SteadyWriter(file)
      for (const part of [head, hashes, checksum]) await writer.write(part)
    })
  }

  async #remove(): Promise<void> {
    const { disk, directory } = this.#options
    await disk.remove(this.#path).catch(unlessMissing)
    await disk.syncDirectory(directory)
  }

  #inTurn(verb: string, work: () => Promise<void>): Promise<void> {
    this.#saving = this.#saving.then(work).catch((error: unknown) => {
      const effect = 'A replay is compared with the results of the other members instead.'
      this.#options.warn(`Cannot ${verb} ${this.#path}: ${messageOf(error)}. ${effect}`)
    })
    return this.#saving
  }

  get #path(): string {
    return `${this.#options.directory}/${pastName}`
  }
}

function decode(bytes: Buffer, ownIncarnation: string): Past & { readonly digest: PastDigest | null } {
  const content = bytes.subarray(0, -4)
  if (bytes.length < 4 || crc32(content) !== bytes.readUInt32LE(content.length)) throw new Error('it is damaged')
  const end = content.indexOf('\n')
  const head = parseJson(content.toString('utf8', 0, end))
  const { version, incarnation, stoppedAt, digest } = fieldsOf<Record<string, unknown>>(head)
  if (version !== 1 || incarnation !== ownIncarnation) throw new Error('another node or version wrote it')
  return {
    hashes: content.subarray(end + 1),
    stoppedAt: isIndex(stoppedAt) ? stoppedAt : null,
    digest: decodeDigest(digest),
  }
}

function decodeDigest(value: unknown): PastDigest | null {
  const { index, position, version, digest, hasDiffered } = fieldsOf<Record<string, unknown>>(value)
  if (!isIndex(index) || !isIndex(position) || !isIndex(version) || !isIndex(digest)) return null
  return { index, position, version, digest, hasDiffered: hasDiffered === true }
}
