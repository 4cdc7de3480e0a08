// Writes the log to standard output. A reader that has stopped reading, such as a hung journald, blocks neither the
// event loop nor the end of the process. Pino's own destination would wait for that reader indefinitely at the exit.

import { fstatSync, write, writeSync } from 'node:fs'
import { hasCode } from '../base/errors.ts'

/** How long a process that ends waits for the reader of its last lines. */
const lastLinesMs = 1000
const retryMs = 50

export class LogOutput {
  /**
   * The descriptor of standard output. Accessing `process.stdout` makes a pipe or a socket non-blocking, so that no
   * blocked write can delay the exit.
   */
  readonly #descriptor = process.stdout.fd
  /**
   * Whether the output may block, as a file does. Such output is written in another thread, and `flush` waits briefly
   * for it. A pipe or a socket is written in this thread, so that no write can arrive after the process's last line.
   */
  readonly #mayBlock = mayBlock(this.#descriptor)
  #isInOtherThread = false
  /** Bytes that the reader had no room for. They come before `#lines`. */
  #rest: Buffer = Buffer.alloc(0)
  readonly #lines: Buffer[] = []
  #isWriting = false

  constructor() {
    process.once('exit', () => this.flush())
  }

  write(line: string): void {
    this.#lines.push(Buffer.from(line))
    if (this.#isWriting) return
    this.#isWriting = true
    // Write later, so that a line logged just before an exit is still queued for `flush`. An asynchronous write that
    // has already begun could be lost at the exit.
    setImmediate(() => this.#writeNext())
  }

  #writeNext(): void {
    const bytes = this.#take()
    this.#isWriting = bytes.length > 0
    if (!this.#isWriting) return
    const written = (error: unknown, writtenBytes: number) => {
      this.#isInOtherThread = false
      if (hasCode(error, 'EAGAIN')) {
        this.#rest = bytes
        setTimeout(() => this.#writeNext(), retryMs).unref()
        return
      }
      // Keep the unwritten bytes. An error other than EAGAIN, such as a closed pipe, loses the lines and cannot be
      // logged.
      if (error === null) this.#rest = bytes.subarray(writtenBytes)
      setImmediate(() => this.#writeNext())
    }
    this.#isInOtherThread = this.#mayBlock
    if (this.#mayBlock) write(this.#descriptor, bytes, written)
    else writeNow(this.#descriptor, bytes, written)
  }

  /** Writes the last lines of a process that ends. It blocks. */
  flush(): void {
    const endMs = performance.now() + lastLinesMs
    if (this.#isInOtherThread) pause()
    for (let bytes = this.#take(); bytes.length > 0; bytes = this.#take()) {
      try {
        this.#rest = bytes.subarray(writeSync(this.#descriptor, bytes))
      } catch (error) {
        if (!hasCode(error, 'EAGAIN') || performance.now() > endMs) return
        this.#rest = bytes
        pause()
      }
    }
  }

  /** Removes and returns the bytes to write next: the rest of a partial write, or otherwise all queued lines. */
  #take(): Buffer {
    const bytes = this.#rest.length > 0 ? this.#rest : Buffer.concat(this.#lines.splice(0))
    this.#rest = Buffer.alloc(0)
    return bytes
  }
}

function mayBlock(descriptor: number): boolean {
  const stats = fstatSync(descriptor)
  return !stats.isFIFO() && !stats.isSocket()
}

function writeNow(descriptor: number, bytes: Buffer, written: (error: unknown, writtenBytes: number) => void): void {
  try {
    written(null, writeSync(descriptor, bytes))
  } catch (error) {
    written(error, 0)
  }
}

/** Blocks this thread for `retryMs`. */
function pause(): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, retryMs)
}
