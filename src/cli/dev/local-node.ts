// One node of `dev`: a process of `raft-sidecar run`, which starts again after it was killed.

import { setTimeout as delay } from 'node:timers/promises'
import { childEnvironment } from '../../common/child-environment.ts'
import { programFile } from '../../common/package.ts'
import { type Client, createClient } from '../../js/client/client.ts'
import { exitCodes } from '../../server/base/errors.ts'
import { cliExitCodes } from '../exit-codes.ts'
import { CliFailure } from '../failure.ts'
import { parseInput } from '../input.ts'
import type { Guard } from '../programs/guard.ts'
import { GuardedProgram } from '../programs/guarded-program.ts'
import { printable } from '../terminal.ts'
import { type CombinedLog, followOutput } from './combined-log.ts'
import type { PlannedNode } from './plan.ts'

/** How long a killed node stays down. It is longer than an election, so that another node takes over. */
const downMs = 3000
const pollMs = 10
const startMs = 5000

export class LocalNode {
  readonly id: string
  /**
   * Called when the application's result for a replayed command differs from its earlier result. Returns true if `dev`
   * has handled that, so the node's log line is not printed.
   */
  onChangedReplay = (): boolean => false
  readonly #place: PlannedNode
  readonly #log: CombinedLog
  readonly #isVerbose: boolean
  readonly #client: Client
  #program: GuardedProgram | null = null
  /** Whether the node has logged that it has started. Before that, another program may be answering at its port. */
  #isListening = false
  /** Delayed warnings that the application refuses connections, keyed by their log event's name without its suffix. */
  readonly #heldBack = new Map<string, string>()

  constructor(place: PlannedNode, log: CombinedLog, isVerbose: boolean) {
    this.id = place.id
    this.#place = place
    this.#log = log
    this.#isVerbose = isVerbose
    this.#client = createClient({ url: place.url, retryUnreachable: false, onError: () => {} })
  }

  /**
   * Runs the node's process, and restarts it after each kill, until the signal aborts. Rejects if the node fails. `cwd`
   * must not hold a file `.env`.
   */
  async run(guard: Guard, cwd: string, signal: AbortSignal): Promise<void> {
    const env = childEnvironment(this.#place.settings)
    // Stop the node with SIGKILL, which loses no data. A handover of leadership is useless, because all nodes stop.
    const kill = () => this.kill()
    signal.addEventListener('abort', kill)
    try {
      while (!signal.aborted) {
        const options = { streams: 'pipe', variables: {}, signal, killAfterMs: 0, env, cwd } as const
        this.#program = new GuardedProgram(guard, [process.execPath, programFile, 'run'], options)
        const ending = await followOutput(this.#program, (line) => (signal.aborted ? undefined : this.#show(line)))
        this.#isListening = false
        if (signal.aborted) return
        if (ending.exitCode !== cliExitCodes.ok && ending.signal !== 'SIGKILL') {
          const advice = ending.exitCode === exitCodes.configuration ? '. If they ask for APP_URL, add --hooks' : ''
          const message = `${this.id} has ended with exit code ${ending.exitCode}. Its last lines above say why${advice}`
          throw new CliFailure(cliExitCodes.refused, 'node-failed', message)
        }
        await this.#log.inform('dev', `${this.id} is down, and starts again in ${downMs / 1000} s`)
        await delay(downMs, null, { signal }).catch(() => {})
      }
    } finally {
      await this.#client.close()
    }
  }

  kill(): void {
    this.#isListening = false
    this.#program?.kill('SIGKILL')
  }

  /** Resolves when the node accepts writes, or when the signal aborts. */
  async ready(signal: AbortSignal): Promise<void> {
    while (!signal.aborted && !(await this.#acceptsWrites(signal))) await delay(pollMs)
  }

  async isLeader(): Promise<boolean> {
    return this.#isListening && (await this.#client.isLeader().catch(() => false))
  }

  /**
   * Whether the node knows a leader and a cluster version. In a new cluster, writes wait until the leader has written
   * the version.
   */
  async #acceptsWrites(signal: AbortSignal): Promise<boolean> {
    const status = this.#isListening ? await this.#client.status({ signal }).catch(() => null) : null
    return status !== null && status.leader !== null && status.clusterVersion > 0
  }

  /** Handles one line of the node's log: notes a start, and prints the line if it matters or --verbose is set. */
  #show(line: string): void | Promise<void> {
    const { level, event, role, peer, outcome, stack, msg } = Object(parseInput(line))
    if (typeof msg !== 'string') return this.#log.write(this.id, printable(line))
    if (event === 'started') this.#isListening = true
    if (outcome === 'replay-differs' && this.onChangedReplay()) return
    const frames = typeof stack === 'string' ? stack.replace(/^.*/, '') : ''
    const text = printable(level === 'info' ? msg : `${level}: ${msg}${frames}`)
    if (this.#isVerbose) return this.#log.write(this.id, text)
    // Each start and each kill causes a dozen lines about connections, which would hide those of the application.
    if (event === 'peer' || peer !== undefined) return
    const activity = String(event).replace(/-\w+$/, '')
    if (level === 'warn' && msg.includes('ECONNREFUSED')) return this.#holdBack(activity, text)
    if (String(event).endsWith('-resumed') && this.#heldBack.delete(activity)) return
    if (level !== 'info') return this.#log.write(this.id, text)
    if ((event === 'role' && role === 'leader') || String(event).endsWith('-resumed'))
      return this.#log.inform(this.id, text)
  }

  /**
   * Delays a warning that the application refuses connections, and drops it if the application answers in time. The
   * application always starts after its node.
   */
  #holdBack(activity: string, text: string): void {
    this.#heldBack.set(activity, text)
    void delay(startMs, null, { ref: false }).then(() => {
      if (this.#heldBack.get(activity) === text && this.#heldBack.delete(activity))
        return this.#log.write(this.id, text)
    })
  }
}
