// The rows of the table of idempotency keys: a queue of commands, packed into blocks outside the heap. As objects, they
// would take three times the memory, and the garbage collector would let the heap grow to a multiple of that.
//
// A row's position counts up from 0. Positions and the boundaries of blocks differ between nodes and after a restart,
// so neither may reach an answer, a snapshot or a digest.

import type { EntryId } from '../raft/entry.ts'

export interface KeyedCommand {
  readonly key: string
  readonly id: EntryId
  readonly timestampMs: number
  readonly clusterTimeMs: number
  /**
   * Shows whether a later command under the same idempotency key is the same command. For a numbered key (a client id
   * with a request number), it is a checksum: see meaning.ts. Before `since.comparedMeanings`, a numbered key has only
   * the command's kind here, which matches every command of that kind.
   */
  readonly digest: string
  /** Result of the store. Null for a command of the application, because delivery keeps those results. */
  readonly resultJson: string | null
}

const rowsInBlock = 512

/** The columns of `Block.numbers`. They need more than 32 bits. */
const numberColumn = { index: 0, term: 1, timestampMs: 2, clusterTimeMs: 3 } as const
const numbersInRow = 4

/** The columns of `Block.lengths`, in characters. */
const lengthColumn = { key: 0, digest: 1, result: 2 } as const
const lengthsInRow = 3
const noResult = -1

/** A row never changes after it was written, except for its long result. So a copy of the queue can share a block. */
interface Block {
  readonly numbers: Float64Array
  readonly lengths: Int32Array
  /** Where each row begins in `text`. It ends where the next row begins. */
  readonly starts: Uint32Array
  /**
   * The key, digest and result of each row, without separators. A row is in Latin-1 if possible, and otherwise in
   * UTF-16. UTF-8 would change a string that has half of a surrogate pair.
   */
  text: Buffer
  /** The long results that are not forgotten, by row. Each hides the result in `text`. */
  readonly longResults: (string | undefined)[]
}

const beyondLatin1 = /[\u0100-\uffff]/

/** A method that takes a position needs one from `first` up to, but not including, `end`. */
export class KeyRows {
  readonly #blocks: Block[] = []
  #droppedBlocks = 0
  #first = 0
  #end = 0

  /** Position of the oldest row. */
  get first(): number {
    return this.#first
  }

  /** Position that the next row will get. */
  get end(): number {
    return this.#end
  }

  commandAt(position: number): KeyedCommand {
    return readCommand(this.#blockOf(position), rowOf(position))
  }

  indexAt(position: number): number {
    return this.#blockOf(position).numbers[rowOf(position) * numbersInRow + numberColumn.index] as number
  }

  clusterTimeAt(position: number): number {
    return this.#blockOf(position).numbers[rowOf(position) * numbersInRow + numberColumn.clusterTimeMs] as number
  }

  longResultAt(position: number): string | null {
    return this.#blockOf(position).longResults[rowOf(position)] ?? null
  }

  forgetLongResult(position: number): void {
    this.#blockOf(position).longResults[rowOf(position)] = undefined
  }

  /** Appends a row. A `longResult` stays on the heap, and replaces the command's result until it is forgotten. */
  push(command: KeyedCommand, longResult: string | null): void {
    const row = rowOf(this.#end)
    if (row === 0) this.#addBlock()
    const block = this.#blockOf(this.#end++)
    writeCommand(block, row, command)
    if (longResult !== null) block.longResults[row] = longResult
  }

  dropOldest(): void {
    if (rowOf(++this.#first) !== 0) return
    this.#blocks.shift()
    this.#droppedBlocks++
  }

  /** Returns the commands in order. Later changes do not affect them. It is cheap, because it shares the blocks. */
  copy(): Iterable<KeyedCommand> {
    const blocks = this.#blocks.map((block) => ({ ...block, longResults: block.longResults.slice() }))
    // The newest block will pass its buffer on to the next one, which overwrites it.
    const newest = blocks.at(-1)
    if (newest !== undefined) newest.text = resized(newest.text, newest.text.length)
    const first = rowOf(this.#first)
    const end = first + this.#end - this.#first
    return {
      *[Symbol.iterator]() {
        for (let at = first; at < end; at++) yield readCommand(blocks[Math.floor(at / rowsInBlock)] as Block, rowOf(at))
      },
    }
  }

  #blockOf(position: number): Block {
    return this.#blocks[Math.floor(position / rowsInBlock) - this.#droppedBlocks] as Block
  }

  /** The full block keeps only the bytes that it uses, and passes its larger buffer on to the new block. */
  #addBlock(): void {
    const full = this.#blocks.at(-1)
    const text = full?.text ?? Buffer.alloc(0)
    if (full !== undefined) full.text = resized(text, full.starts[rowsInBlock] as number)
    this.#blocks.push({
      numbers: new Float64Array(rowsInBlock * numbersInRow),
      lengths: new Int32Array(rowsInBlock * lengthsInRow),
      starts: new Uint32Array(rowsInBlock + 1),
      text,
      longResults: [],
    })
  }
}

/** Returns the number of a row within its block. The mask is exact for positions above 32 bits too. */
function rowOf(position: number): number {
  return position & (rowsInBlock - 1)
}

function writeCommand(block: Block, row: number, command: KeyedCommand): void {
  const { key, id, timestampMs, clusterTimeMs, digest, resultJson } = command
  const { numbers, lengths, starts } = block
  numbers[row * numbersInRow + numberColumn.index] = id.index
  numbers[row * numbersInRow + numberColumn.term] = id.term
  numbers[row * numbersInRow + numberColumn.timestampMs] = timestampMs
  numbers[row * numbersInRow + numberColumn.clusterTimeMs] = clusterTimeMs
  lengths[row * lengthsInRow + lengthColumn.key] = key.length
  lengths[row * lengthsInRow + lengthColumn.digest] = digest.length
  lengths[row * lengthsInRow + lengthColumn.result] = resultJson?.length ?? noResult
  const text = key + digest + (resultJson ?? '')
  const isLatin1 = !beyondLatin1.test(text)
  const start = starts[row] as number
  const end = start + (isLatin1 ? text.length : 2 * text.length)
  if (end > block.text.length) block.text = resized(block.text, 2 * end)
  block.text.write(text, start, isLatin1 ? 'latin1' : 'utf16le')
  starts[row + 1] = end
}

function readCommand(block: Block, row: number): KeyedCommand {
  const { numbers, lengths, starts, longResults } = block
  const keyEnd = lengths[row * lengthsInRow + lengthColumn.key] as number
  const digestEnd = keyEnd + (lengths[row * lengthsInRow + lengthColumn.digest] as number)
  const resultLength = lengths[row * lengthsInRow + lengthColumn.result] as number
  const start = starts[row] as number
  const end = starts[row + 1] as number
  const isLatin1 = end - start === digestEnd + Math.max(resultLength, 0)
  const text = block.text.toString(isLatin1 ? 'latin1' : 'utf16le', start, end)
  return {
    key: text.slice(0, keyEnd),
    id: {
      index: numbers[row * numbersInRow + numberColumn.index] as number,
      term: numbers[row * numbersInRow + numberColumn.term] as number,
    },
    timestampMs: numbers[row * numbersInRow + numberColumn.timestampMs] as number,
    clusterTimeMs: numbers[row * numbersInRow + numberColumn.clusterTimeMs] as number,
    digest: text.slice(keyEnd, digestEnd),
    resultJson: longResults[row] ?? (resultLength === noResult ? null : text.slice(digestEnd)),
  }
}

/** Returns a copy of another size. It avoids the shared pool of buffers, where it would keep its neighbours alive. */
function resized(bytes: Buffer, sizeBytes: number): Buffer {
  const copy = Buffer.alloc(sizeBytes)
  bytes.copy(copy)
  return copy
}
