// The hash of each result that the application of this node has given, by the index of its command. An index without a
// hash is not a command, or this node never saw its result. Neither is a difference.
//
// The hashes lie in chunks of 256 indexes. Memory, messages and the file of the past all use the same bytes:
//
//   first index (float64) | 256 hashes (uint32) | 256 marks (uint8)        little-endian
//
// A mark is 0 without a hash, and 255 when a majority of the voters has the same hash: the result is then "shared".
// Otherwise it is 1 plus the number of other voters that are known to have the same hash.

const indexesInChunk = 256
const hashesAt = 8
const marksAt = hashesAt + 4 * indexesInChunk
export const hashChunkBytes = marksAt + indexesInChunk
const [unseen, seen, shared] = [0, 1, 255]

/** These stay after the log has dropped their commands, for members that are behind. They take 0.6 MiB. */
const minChunks = 512
/** A longer log has its last million indexes compared. They take 5 MiB. */
const maxChunks = 4096

interface Chunk {
  readonly first: number
  readonly view: DataView
}

export class ResultHashes {
  /** In the order of their indexes. */
  #chunks: Chunk[] = []
  /** Most lookups hit the same chunk as the one before. */
  #recent: Chunk | undefined
  /** No result has a higher index. */
  lastIndex = 0
  /** No shared result has a higher index. */
  sharedIndex = 0

  hashAt(index: number): number | null {
    const chunk = this.#find(index)
    if (chunk === undefined || markAt(chunk, index) === unseen) return null
    return chunk.view.getUint32(hashesAt + 4 * (index - chunk.first), true)
  }

  isShared(index: number): boolean {
    const chunk = this.#find(index)
    return chunk !== undefined && markAt(chunk, index) === shared
  }

  set(index: number, hash: number): void {
    const chunk = this.#find(index) ?? this.#add(index)
    chunk.view.setUint32(hashesAt + 4 * (index - chunk.first), hash, true)
    setMark(chunk, index, seen)
    this.lastIndex = Math.max(this.lastIndex, index)
  }

  /** Counts another voter with the same hash. With `needed` of them, which may be 0, the result is shared. */
  confirm(index: number, needed: number): void {
    const chunk = this.#find(index)
    const mark = chunk === undefined ? unseen : markAt(chunk, index)
    if (chunk === undefined || mark === unseen || mark === shared) return
    const isShared = mark - seen + 1 >= needed
    setMark(chunk, index, isShared ? shared : mark + 1)
    if (isShared) this.sharedIndex = Math.max(this.sharedIndex, index)
  }

  /** The first result that has votes, but is not shared. Null when there is none. */
  firstUndecided(): number | null {
    for (const { first, view } of this.#chunks) {
      const at = new Uint8Array(view.buffer, marksAt).findIndex((mark) => mark > seen && mark < shared)
      if (at >= 0) return first + at
    }
    return null
  }

  /** The voters will be asked about these results again, and none of them may count twice. */
  forgetVotes(from: number): void {
    this.#changeMarks(from, this.lastIndex, (mark) => (mark === unseen || mark === shared ? mark : seen))
  }

  forget(from: number, through: number): void {
    this.#changeMarks(from, through, () => unseen)
  }

  /** Drops the oldest hashes. `firstIndex` is that of the log, so no replay begins before it. */
  trim(firstIndex: number): void {
    const inLog = this.#chunks.length - this.#placeOf(firstIndex)
    const kept = Math.min(Math.max(inLog, minChunks), maxChunks)
    if (this.#chunks.length <= kept) return
    this.#chunks = this.#chunks.slice(-kept)
    this.#recent = undefined
  }

  /** The first chunks that hold these indexes. They cover all results through the returned index. */
  encode(after: number, through: number, limit: number): { readonly bytes: Uint8Array; readonly through: number } {
    const start = this.#placeOf(after + 1)
    const wanted = through > after ? this.#chunks.slice(start, this.#placeOf(through) + 1) : []
    const chunks = wanted.slice(0, limit)
    const bytes = Buffer.concat(chunks.map(({ view }) => new Uint8Array(view.buffer)))
    return { bytes, through: Math.min(through, (wanted[limit]?.first ?? Number.POSITIVE_INFINITY) - 1) }
  }

  /** Takes the hashes that `encode` returned in an earlier run. */
  load(bytes: Uint8Array): void {
    forEachHash(bytes, 0, Number.MAX_SAFE_INTEGER, (index, hash, isShared) => {
      this.set(index, hash)
      if (isShared) this.confirm(index, 0)
    })
  }

  #changeMarks(from: number, through: number, change: (mark: number) => number): void {
    for (const chunk of this.#chunks.slice(this.#placeOf(from))) {
      const last = Math.min(through, chunk.first + indexesInChunk - 1)
      for (let index = Math.max(from, chunk.first); index <= last; index++)
        setMark(chunk, index, change(markAt(chunk, index)))
    }
  }

  #find(index: number): Chunk | undefined {
    if (!holds(this.#recent, index)) this.#recent = this.#chunks[this.#placeOf(index)]
    return holds(this.#recent, index) ? this.#recent : undefined
  }

  #add(index: number): Chunk {
    const chunk = { first: index - (index % indexesInChunk), view: new DataView(new ArrayBuffer(hashChunkBytes)) }
    chunk.view.setFloat64(0, chunk.first, true)
    this.#chunks.splice(this.#placeOf(index), 0, chunk)
    return chunk
  }

  /** The number of chunks that end before this index. */
  #placeOf(index: number): number {
    let [low, high] = [0, this.#chunks.length]
    while (low < high) {
      const middle = (low + high) >>> 1
      if ((this.#chunks[middle] as Chunk).first + indexesInChunk <= index) low = middle + 1
      else high = middle
    }
    return low
  }
}

/**
 * Visits the hashes in encoded chunks, in order. The bytes may come from another node, so a chunk that is out of order
 * ends the visit: its hashes would count twice.
 */
export function forEachHash(
  bytes: Uint8Array,
  after: number,
  through: number,
  visit: (index: number, hash: number, isShared: boolean) => void,
): void {
  let next = 0
  for (let offset = 0; offset + hashChunkBytes <= bytes.length; offset += hashChunkBytes) {
    const view = new DataView(bytes.buffer, bytes.byteOffset + offset, hashChunkBytes)
    const first = view.getFloat64(0, true)
    if (!Number.isSafeInteger(first) || first < next) return
    next = first + indexesInChunk
    const end = Math.min(through - first + 1, indexesInChunk)
    for (let at = Math.max(after - first + 1, 0); at < end; at++) {
      const mark = view.getUint8(marksAt + at)
      if (mark !== unseen) visit(first + at, view.getUint32(hashesAt + 4 * at, true), mark === shared)
    }
  }
}

function holds(chunk: Chunk | undefined, index: number): boolean {
  return chunk !== undefined && index >= chunk.first && index < chunk.first + indexesInChunk
}

function markAt({ first, view }: Chunk, index: number): number {
  return view.getUint8(marksAt + (index - first))
}

function setMark({ first, view }: Chunk, index: number, mark: number): void {
  view.setUint8(marksAt + (index - first), mark)
}
