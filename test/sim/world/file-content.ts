// The content of a file, which grows as needed and has zeros where nothing was written. Copies share their bytes until
// one of them changes.

export class FileContent {
  #bytes: Buffer
  #size: number
  #isShared = false

  constructor(bytes: Buffer = Buffer.alloc(0)) {
    this.#bytes = bytes
    this.#size = bytes.length
  }

  get size(): number {
    return this.#size
  }

  /** A view of the content, not a copy. */
  get bytes(): Buffer {
    return this.#bytes.subarray(0, this.#size)
  }

  write(bytes: Uint8Array, position: number): void {
    this.#prepare(position + bytes.length)
    this.#bytes.set(bytes, position)
  }

  zero(from: number, to: number): void {
    this.#prepare(to)
    this.#bytes.fill(0, from, to)
  }

  shorten(size: number): void {
    this.zero(size, this.#size)
    this.#size = size
  }

  read(into: Uint8Array, position: number): number {
    const end = Math.min(position + into.length, this.#size)
    if (end <= position) return 0
    into.set(this.#bytes.subarray(position, end))
    return end - position
  }

  flip(position: number, bit: number): void {
    this.#prepare(this.#size)
    this.#bytes[position] = (this.#bytes[position] ?? 0) ^ (1 << bit)
  }

  copy(): FileContent {
    const copy = new FileContent(this.bytes)
    this.#isShared = true
    copy.#isShared = true
    return copy
  }

  /** Call it before each change. */
  #prepare(size: number): void {
    const capacity = this.#bytes.length
    if (this.#isShared || size > capacity) {
      const bytes = Buffer.alloc(size > capacity ? Math.max(size, capacity * 2) : capacity)
      this.#bytes.copy(bytes)
      this.#bytes = bytes
      this.#isShared = false
    }
    this.#size = Math.max(this.#size, size)
  }
}
