// Starts actor-process.ts, and collects its reports.

import assert from 'node:assert/strict'
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { compiledPath } from '../../../../scripts/build/compile.ts'
import { until } from '../../../../scripts/harness/until.ts'
import type { Order, Part, Report } from './actor-messages.ts'

export class Actor {
  readonly #child: ChildProcess
  readonly #closed: Promise<unknown>
  readonly #reports: Report[] = []
  #errors = ''
  #hasCrashed = false

  constructor(sidecarUrl: string, part: Part) {
    const program = compiledPath('test/tools/cluster/scenarios/actor-process.ts')
    this.#child = fork(program, [sidecarUrl, JSON.stringify(part)], {
      execArgv: [],
      env: {},
      stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
    })
    this.#child.on('message', (report: Report) => this.#reports.push(report))
    this.#child.stderr?.on('data', (chunk: Buffer) => {
      this.#errors = `${this.#errors}${chunk}`.slice(-4000)
    })
    this.#closed = once(this.#child, 'close').then(() => {
      this.#hasCrashed = !this.#child.killed
    })
  }

  order(order: Order): void {
    this.assertNoCrash()
    this.#child.send(order)
  }

  all<Type extends Report['type']>(type: Type): Report<Type>[] {
    return this.#reports.filter((report) => report.type === type) as Report<Type>[]
  }

  /** Waits for the first report of this type, or for a later one. */
  said<Type extends Report['type']>(type: Type, position = 0): Promise<Report<Type>> {
    return until(`a process of the application to report "${type}"`, () => {
      this.assertNoCrash()
      return this.all(type)[position]
    })
  }

  /** Resolves at the moment of the next report. */
  async speaks(): Promise<void> {
    await once(this.#child, 'message')
  }

  assertNoCrash(): void {
    assert(!this.#hasCrashed, `A process of the application ended:\n${this.#errors}`)
  }

  /** Sends the signal, and waits for the end of the process. */
  async kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    this.#child.kill(signal)
    await this.#closed
  }
}
