// The processes of the cluster, by name. If one ends unexpectedly, the demo ends and shows its last log lines.

import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, mkdirSync, openSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { childEnvironment } from '../../src/common/child-environment.ts'
import { killGroup } from './process-group.ts'
import type { Shutdown } from './shutdown.ts'

export interface ChildPlan {
  readonly name: string
  readonly arguments: readonly string[]
  readonly environment: Readonly<Record<string, string>>
}

interface Child {
  readonly process: ChildProcess
  readonly pid: number
  isKilled: boolean
}

const lastLines = 15

export class Children {
  readonly #directory: string
  readonly #shutdown: Shutdown
  readonly #children = new Map<string, Child>()

  /** Each child runs in its own directory below this one, with its log beside it. */
  constructor(directory: string, shutdown: Shutdown) {
    this.#directory = directory
    this.#shutdown = shutdown
  }

  start(plan: ChildPlan): void {
    const cwd = join(this.#directory, plan.name)
    mkdirSync(cwd, { recursive: true })
    const log = openSync(this.logFile(plan.name), 'a')
    const started = spawn(process.execPath, plan.arguments, {
      cwd,
      env: childEnvironment(plan.environment),
      stdio: ['ignore', log, log],
      detached: true,
    })
    closeSync(log)
    if (started.pid === undefined) throw new Error(`Cannot start ${plan.name}: ${process.execPath} could not be run`)
    const child: Child = { process: started, pid: started.pid, isKilled: false }
    this.#children.set(plan.name, child)
    this.#shutdown.watch(child.pid)
    started.once('exit', (code, signal) => {
      if (child.isKilled || this.#shutdown.leaving) return
      const end = signal === null ? `with exit code ${code}` : `by ${signal}`
      this.#shutdown.leaveWith(
        1,
        `${plan.name} ended unexpectedly, ${end}. Its last lines:\n${this.#lastLogLines(plan.name)}`,
      )
    })
  }

  /** Resolves when the process is gone. */
  async kill(name: string, signal: 'SIGKILL' | 'SIGTERM' = 'SIGKILL'): Promise<void> {
    const child = this.#children.get(name)
    if (child === undefined) throw new Error(`Cannot kill ${name}: it was never started`)
    child.isKilled = true
    const gone = once(child.process, 'exit')
    if (signal === 'SIGKILL') killGroup(child.pid)
    else child.process.kill(signal)
    await gone
    this.#shutdown.forget(child.pid)
  }

  logFile(name: string): string {
    return join(this.#directory, `${name}.log`)
  }

  #lastLogLines(name: string): string {
    const lines = readFileSync(this.logFile(name), 'utf8').trimEnd().split('\n')
    return lines
      .slice(-lastLines)
      .map((line) => `  ${line}`)
      .join('\n')
  }
}
