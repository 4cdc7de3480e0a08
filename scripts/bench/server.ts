// A server of another system, as a process with a temporary directory. Neither outlives the benchmark.

import { spawn } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { until } from '../harness/until.ts'
import { onCores } from './cores.ts'
import { type Delays, dataRoot, delayed } from './delays.ts'

interface Launch {
  readonly command: readonly string[]
  readonly cores?: string | undefined
  readonly delays?: Delays | undefined
  /** The port whose connections get the delays. */
  readonly peerPort?: number
  /** The server inherits only PATH, so that no setting of the user leads it to a real cluster. */
  readonly env?: (directory: string) => Readonly<Record<string, string>>
  /** Texts by file name, which are written into the directory first. */
  readonly files?: Readonly<Record<string, string>>
}

export class Server {
  /** The working directory and the home of the process. */
  readonly directory: string
  readonly #name: string
  readonly #child
  readonly #close = () => this.close()
  #output = ''
  #hasStopped = false

  constructor(name: string, { command, cores, delays, peerPort = 0, env, files = {} }: Launch) {
    const directory = mkdtempSync(join(dataRoot(delays), 'raft-sidecar-bench-'))
    this.directory = directory
    for (const [file, text] of Object.entries(files)) writeFileSync(join(directory, file), text, { mode: 0o600 })
    this.#name = name
    this.#child = spawn(...onCores(cores, delayed(delays, peerPort, command)), {
      cwd: directory,
      env: { PATH: process.env.PATH, HOME: directory, ...env?.(directory) },
    })
    process.once('exit', this.#close)
    this.#child.once('close', () => {
      this.#hasStopped = true
    })
    for (const stream of [this.#child.stdout, this.#child.stderr]) {
      stream.on('data', (text) => {
        this.#output += text
      })
    }
  }

  get pid(): number {
    return this.#child.pid ?? Number.NaN
  }

  /** Rejects with the server's output if the server stops first, or takes too long. */
  async untilReady(isReady: (output: string) => boolean | Promise<boolean>): Promise<void> {
    await until(`${this.#name} to start`, () => {
      if (this.#hasStopped) throw new Error(`${this.#name} stopped`)
      return isReady(this.#output)
    }).catch((error: Error) => {
      throw new Error(`${error.message}:\n${this.#output}`)
    })
  }

  close(): void {
    process.off('exit', this.#close)
    this.#child.kill('SIGKILL')
    rmSync(this.directory, { recursive: true, force: true, maxRetries: 10, retryDelay: 50 })
  }
}
