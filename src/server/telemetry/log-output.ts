// Writes the log to standard output. A reader that has stopped reading, such as a hung journald, blocks neither the
// event loop nor the end of the process. Pino's own destination would wait for that reader indefinitely at the exit.

import { fstatSync, write, writeSync } from 'node:fs'
import { hasCode } from '../base/errors.ts'

/** How long a process that ends waits for the reader of its last lines. */
const lastLinesMs = 1000
const retryMs = 50

export class LogOutput {
  /** Using `process.stdout` makes a pipe or a socket non-blocking. An exit would wait for a blocked write. */
  readonly #descriptor = process.stdout.fd
  /**
   * A write in another thread could arrive after the last line of the process. So a pipe or a socket, which never
   * blocks, is written in this thread. A file may block, and gets a moment at the exit instead.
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
    // The line before an exit stays in the queue, because the exit could not repeat a write that is in progress.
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
      // Any other error, such as a closed pipe, loses these lines. There is no place to report it.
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

function pause(): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, retryMs)
}
