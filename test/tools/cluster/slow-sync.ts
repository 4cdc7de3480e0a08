// Makes the disk syncs of one running process slow: strace delays every fdatasync. Tests are skipped where strace
// cannot attach to a process.

import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'

/** Checks that strace can attach to a process. */
const probe = `
sleep 0.3 &
strace -qq --output=/dev/null --follow-forks --trace=fdatasync --inject=fdatasync:delay_exit=1 --attach=$!
`

/** Reason to skip a test, or false when syncs can be delayed. */
export function whyNoSlowSync(): string | false {
  const { status, stderr } = spawnSync('sh', ['-c', probe], { encoding: 'utf8' })
  return status === 0 ? false : `strace cannot delay a sync here: ${stderr.trim() || `status ${status}`}`
}

export class SlowSync {
  readonly #strace: ChildProcess

  private constructor(strace: ChildProcess) {
    this.#strace = strace
  }

  /** Resolves when every new sync takes `delayMs` longer. */
  static of(pid: number, delayMs: number): Promise<SlowSync> {
    return SlowSync.#attach(pid, `delay_exit=${delayMs}ms`)
  }

  /** Resolves when every new fdatasync fails instead. */
  static failing(pid: number): Promise<SlowSync> {
    return SlowSync.#attach(pid, 'error=EIO')
  }

  static async #attach(pid: number, fault: string): Promise<SlowSync> {
    const inject = `--inject=fdatasync:${fault}`
    const options = ['--output=/dev/null', '--follow-forks', '--trace=fdatasync', inject, `--attach=${pid}`]
    const strace = spawn('strace', options, { stdio: ['ignore', 'ignore', 'pipe'] })
    await new Promise<void>((resolve, reject) => {
      let said = ''
      strace.stderr.on('data', (chunk: Buffer) => {
        said += chunk.toString()
        if (said.includes(' attached')) resolve()
      })
      strace.once('close', () => reject(new Error(`strace ended: ${said}`)))
      strace.once('error', reject)
    })
    return new SlowSync(strace)
  }

  /** Ends the delay. Syncs in progress return immediately. */
  async end(): Promise<void> {
    if (this.#strace.exitCode !== null || this.#strace.signalCode !== null) return
    const ended = once(this.#strace, 'exit')
    this.#strace.kill('SIGTERM')
    await ended
  }
}
