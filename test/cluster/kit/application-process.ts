// One process of the application in application/. Its state survives SIGKILL.

import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { compiledPath } from '../../../scripts/build/compile.ts'
import type { ApplicationState } from '../application/main.ts'

export interface ApplicationOptions {
  readonly name: string
  readonly port: number
  readonly sidecarUrl: string
  /** Path of the file that holds the application's state. */
  readonly journal: string
  readonly applyDelayMs?: number
}

export class ApplicationProcess {
  readonly name: string
  readonly url: string
  readonly port: number
  readonly journal: string
  /** The last 200 chunks of output. */
  readonly log: string[] = []
  /** Exits that the test did not cause. */
  readonly surprises: string[] = []
  readonly #arguments: readonly string[]
  #child: ChildProcess | null = null

  constructor({ name, port, sidecarUrl, journal, applyDelayMs = 0 }: ApplicationOptions) {
    this.name = name
    this.port = port
    this.journal = journal
    this.url = `http://127.0.0.1:${port}`
    const main = compiledPath('test/cluster/application/main.ts')
    const flags = { name, port, sidecar: sidecarUrl, journal, 'apply-delay-ms': applyDelayMs }
    const given = Object.entries(flags).flatMap(([flag, value]) => [`--${flag}`, String(value)])
    this.#arguments = [main, ...given]
  }

  get isRunning(): boolean {
    return this.#child !== null
  }

  start(): void {
    if (this.#child !== null) throw new Error(`The application ${this.name} is already running`)
    const child = spawn(process.execPath, this.#arguments, { stdio: ['ignore', 'pipe', 'pipe'] })
    this.#child = child
    for (const stream of [child.stdout, child.stderr]) {
      stream.on('data', (chunk: Buffer) => {
        this.log.push(chunk.toString())
        if (this.log.length > 200) this.log.shift()
      })
    }
    child.once('exit', (code, signal) => {
      if (this.#child !== child) return
      this.#child = null
      this.surprises.push(`the application ${this.name} ended with ${signal ?? `exit code ${code}`}`)
    })
  }

  async kill(): Promise<void> {
    const child = this.#child
    if (child === null) return
    this.#child = null
    const exited = once(child, 'exit')
    child.kill('SIGKILL')
    await exited
  }

  /** Returns null when the application does not answer. */
  async state(): Promise<ApplicationState | null> {
    try {
      const response = await fetch(`${this.url}/state`, { signal: AbortSignal.timeout(5_000) })
      return (await response.json()) as ApplicationState
    } catch {
      return null
    }
  }
}
