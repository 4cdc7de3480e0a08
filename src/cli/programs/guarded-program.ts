// A program that runs under a lock, for a job, or under `dev`. It leads its own Unix session, which identifies its
// children. It has ended only when all of them have.

import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync, readFileSync } from 'node:fs'
import { constants } from 'node:os'
import type { Writable } from 'node:stream'
import { setTimeout as delay } from 'node:timers/promises'
import { messageOf } from '../../server/base/errors.ts'
import { cannotRun } from './find-program.ts'
import type { Guard } from './guard.ts'

export interface ProgramOptions {
  /** With `pipe`, the program can also write to its file descriptor 3. */
  readonly streams: 'inherit' | 'pipe'
  /** Additions to the environment. */
  readonly variables: Readonly<Record<string, string>>
  /** Ends the program with SIGTERM, and `killAfterMs` later with SIGKILL. */
  readonly signal: AbortSignal
  readonly killAfterMs: number
  /** After the signal, its children get that time too, even if a shell around them exits at once. */
  readonly childrenGetGrace?: boolean
  /** Replaces the environment of this process. */
  readonly env?: Readonly<Record<string, string>>
  readonly cwd?: string
}

export interface ProgramExit {
  /** As in a shell: 128 plus the number of the signal, if one has ended the program. */
  readonly exitCode: number
  readonly signal: NodeJS.Signals | null
}

/** The program begins only when the guard knows its pid. Otherwise it could survive a SIGKILL in between. */
const gate = `read -r _ <&3 || exit
while [ "$1" != -- ]; do export "$1"; shift; done
shift
exec "$@"`
/** Times from the exit of the program to the signals for its children. One such as `tee` ends before the first. */
const orphanTermMs = 1000
const orphanKillMs = 5000
const pollMs = 25

export class GuardedProgram {
  readonly child: ChildProcess
  readonly ended: Promise<ProgramExit>
  /** Undefined after the end, because another process may get the number. */
  #pid: number | undefined
  #isKilled = false

  constructor(guard: Guard, command: readonly string[], options: ProgramOptions) {
    const { streams, variables, signal, env, cwd } = options
    signal.throwIfAborted()
    const assignments = Object.entries(variables).map(([name, value]) => `${name}=${value}`)
    const script = streams === 'pipe' ? gate : `${gate} 3<&-`
    this.child = spawn('/bin/sh', ['-c', script, 'raft-sidecar', ...assignments, '--', ...command], {
      stdio: [streams, streams, streams, 'pipe'],
      detached: true,
      env,
      cwd,
    })
    this.#pid = this.child.pid
    this.ended = this.#run(guard, command[0] ?? '', options)
  }

  /** Sends the signal to the program and its children, as a terminal does. */
  kill(signal: NodeJS.Signals): void {
    const pid = this.#pid
    if (pid === undefined) return
    this.#isKilled ||= signal === 'SIGKILL'
    // The search for further groups takes a while on a large machine.
    signalGroup(pid, signal)
    for (const group of groupsOf(pid)) if (group !== pid) signalGroup(group, signal)
  }

  async #run(guard: Guard, name: string, options: ProgramOptions): Promise<ProgramExit> {
    const { signal, killAfterMs, childrenGetGrace } = options
    const pid = this.#pid
    if (pid === undefined) throw cannotRun(name, messageOf((await once(this.child, 'error'))[0]))
    const timers: NodeJS.Timeout[] = []
    const killLater = (sent: NodeJS.Signals, afterMs: number) => timers.push(setTimeout(() => this.kill(sent), afterMs))
    const stop = () => {
      killLater('SIGKILL', killAfterMs)
      this.kill('SIGTERM')
    }
    signal.addEventListener('abort', stop)
    const isGuarded = guard.add(pid)
    const opener = this.child.stdio[3] as Writable
    opener.on('error', () => {}).end(isGuarded ? '\n' : '')

    const [code, endedBy] = (await once(this.child, 'exit')) as [number, null] | [null, NodeJS.Signals]
    if (!(childrenGetGrace && signal.aborted)) {
      killLater('SIGTERM', orphanTermMs)
      killLater('SIGKILL', orphanKillMs)
    }
    while (groupsOf(pid).size > 0) {
      if (this.#isKilled) this.kill('SIGKILL')
      await delay(pollMs)
    }
    // The search misses a child whose parent forks and exits during it.
    signalGroup(pid, 'SIGKILL')

    this.#pid = undefined
    guard.delete(pid)
    signal.removeEventListener('abort', stop)
    for (const timer of timers) clearTimeout(timer)
    if (!isGuarded) throw cannotRun(name, 'its guard could not be started. Check the limit on processes')
    return { exitCode: endedBy === null ? code : 128 + constants.signals[endedBy], signal: endedBy }
  }
}

/**
 * The process groups of a Unix session that have a living process. Programs such as `timeout` begin their own group.
 * Zombies do not count, because the first process of a container may never collect them.
 */
function groupsOf(leader: number): ReadonlySet<number> {
  if (process.platform !== 'linux') return new Set(signalGroup(leader, 0) ? [leader] : [])
  const groups = new Set<number>()
  for (const pid of readdirSync('/proc').filter((name) => /^\d+$/.test(name))) {
    try {
      const stat = readFileSync(`/proc/${pid}/stat`, 'utf8')
      const [state, , group, session] = stat.slice(stat.lastIndexOf(')') + 2).split(' ', 4)
      if (Number(session) === leader && state !== 'Z') groups.add(Number(group))
    } catch {
      // The process has ended meanwhile.
    }
  }
  return groups
}

/** Returns whether a process got the signal. */
function signalGroup(group: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(-group, signal)
  } catch {
    return false
  }
}
