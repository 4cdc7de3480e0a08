// One program on a machine. It runs unless a fault keeps it down, and is started again after a crash, as under systemd.
// Faults may overlap, so it counts their reasons.

import { type ChildProcess, type Serializable, spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { isGuardedError } from '../../../../scripts/harness/guarded-errors.ts'
import type { HistoryFile } from '../history.ts'

export interface ServiceOptions {
  readonly node: string
  readonly name: string
  readonly history: HistoryFile
  readonly log: (line: string) => void
  /** Called for each start. */
  readonly command: () => { readonly argv: readonly [string, ...string[]]; readonly env: Record<string, string> }
}

const restartAfterMs = 1000
/** A node cannot start on a full disk after its reserve was taken, too. A running node must survive that. */
const refusedStart = /(?:^raft-sidecar: |"msg":")Cannot lock the data directory .*ENOSPC/

export class Service {
  /** Exit codes that a fault explains. After one of them, the program stays down until the next `start`. */
  expectedCodes: readonly number[] = []
  crashes = 0
  readonly #options: ServiceOptions
  readonly #doomed = new WeakSet<ChildProcess>()
  #child: ChildProcess | null = null
  /** A new service is down. */
  #stops = 1
  #lastLine = ''
  #exitCode: number | null = null

  constructor(options: ServiceOptions) {
    this.#options = options
  }

  get pid(): number | null {
    return this.#child?.pid ?? null
  }

  /** Whether it has ended with one of `expectedCodes`. */
  get hasGivenUp(): boolean {
    return this.#child === null && this.#stops === 0 && this.expectedCodes.includes(this.#exitCode ?? -1)
  }

  /** Undoes one `stop`. */
  start(): void {
    this.#stops--
    this.#spawn()
  }

  async stop(signal: 'SIGKILL' | 'SIGTERM' = 'SIGKILL'): Promise<void> {
    this.#stops++
    const child = this.#child
    if (child === null) return
    this.#doomed.add(child)
    this.#signal(child, signal)
    await once(child, 'exit')
  }

  /** Returns the function that lets the process continue. */
  pause(): () => void {
    const child = this.#child
    if (child !== null) this.#signal(child, 'SIGSTOP')
    return () => {
      if (child !== null && child === this.#child) this.#signal(child, 'SIGCONT')
    }
  }

  /** A process that starts later does not get the message. */
  send(message: Serializable): void {
    this.#child?.send(message, () => {})
  }

  #signal(child: ChildProcess, signal: NodeJS.Signals): void {
    const { history, node, log } = this.#options
    history.record('signal', node, { pid: child.pid ?? 0, signal })
    log(`gets ${signal}`)
    child.kill(signal)
  }

  #spawn(): void {
    if (this.#stops > 0 || this.#child !== null) return
    const { argv, env } = this.#options.command()
    // Linux shares the processors among sessions. In one session, the cluster would starve on a busy machine.
    const child = spawn(argv[0], argv.slice(1), {
      env,
      cwd: '/',
      detached: true,
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
    })
    this.#child = child
    this.#exitCode = null
    this.#lastLine = ''
    for (const input of [child.stdout, child.stderr]) {
      if (input === null) continue
      createInterface({ input }).on('line', (line) => {
        this.#lastLine = line
        this.#options.log(line)
        if (!isGuardedError(line)) return
        const { history, node, name } = this.#options
        history.record('crash', node, { what: `The ${name} of ${node} has met a bug: ${line}` })
      })
    }
    child.once('exit', (code, signal) => this.#ended(child, code, signal))
  }

  #ended(child: ChildProcess, code: number | null, signal: NodeJS.Signals | null): void {
    const { history, node, name, log } = this.#options
    const how = `ended with ${signal ?? `exit code ${code}`}`
    this.#child = null
    this.#exitCode = code
    log(how)
    if (this.expectedCodes.includes(code ?? -1)) return
    const wasAsked = this.#doomed.has(child) && (code === 0 || signal === 'SIGKILL' || signal === 'SIGTERM')
    // The last line may still be in the pipe.
    child.once('close', () => {
      if (wasAsked || refusedStart.test(this.#lastLine)) return
      this.crashes++
      history.record('crash', node, { what: `The ${name} of ${node} ${how}. Its last line: ${this.#lastLine}` })
    })
    setTimeout(() => this.hasGivenUp || this.#spawn(), restartAfterMs)
  }
}
