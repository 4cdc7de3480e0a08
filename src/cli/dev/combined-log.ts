// One log for all processes of `dev`. Each line begins with the name of its process.

import { once } from 'node:events'
import { createInterface } from 'node:readline'
import type { Readable } from 'node:stream'
import { atMost } from '../../common/timeout.ts'
import type { CliEnvironment } from '../environment.ts'
import type { GuardedProgram } from '../programs/guarded-program.ts'

/** A daemon that has left the program's session may keep its output open. */
const lastLinesMs = 1000

export class CombinedLog {
  readonly #environment: CliEnvironment
  readonly #isForProgram: boolean

  /** When a program reads the output, the log goes to standard error, and lacks what needs no attention. */
  constructor(environment: CliEnvironment, isForProgram: boolean) {
    this.#environment = environment
    this.#isForProgram = isForProgram
  }

  /** Returns a promise when the reader is slow. */
  write(name: string, text: string): void | Promise<void> {
    const line = `${name.padEnd(4)} | ${text}\n`
    return this.#isForProgram ? this.#environment.stderr(line) : this.#environment.stdout(line)
  }

  inform(name: string, text: string): void | Promise<void> {
    if (!this.#isForProgram) return this.write(name, text)
  }
}

/** Passes on each line of the program's output. Resolves after its end and its last line. */
export async function followOutput(program: GuardedProgram, onLine: (line: string) => void | Promise<void>) {
  const { stdout, stderr, stdio } = program.child
  const closed = [stdout, stderr].map((input) => {
    const lines = createInterface({ input: input as Readable, crlfDelay: Number.POSITIVE_INFINITY })
    let isWaiting = false
    lines.on('line', (line) => {
      const written = onLine(line)
      if (written === undefined || isWaiting) return
      isWaiting = true
      input?.pause()
      void written.then(() => {
        isWaiting = false
        input?.resume()
      })
    })
    return once(lines, 'close')
  })
  const ending = await program.ended
  await atMost(lastLinesMs, Promise.all(closed))
  for (const stream of stdio) stream?.destroy()
  return ending
}
