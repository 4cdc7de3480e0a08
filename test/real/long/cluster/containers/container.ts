// What a container engine gives a program: it is process 1, has a network and /etc/hosts of its own, and may write only
// to its volume.

import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync, readFileSync } from 'node:fs'
import { until } from '../../../../../scripts/harness/until.ts'
import type { Host, Network } from '../../../faults/site/network.ts'

export interface ContainerOptions {
  readonly network: Network
  readonly host: Host
  /** A directory with the files `hosts` and `nsswitch.conf`. */
  readonly etc: string
  /** Appears at `volumePath`. */
  readonly volume: string
  readonly env: Readonly<Record<string, string>>
  /** What the files of the cgroup say. The kernel does not enforce it. */
  readonly memoryBytes?: number | undefined
}

export const volumePath = '/mnt'

const limitFiles = 'memory.max memory.high memory/memory.limit_in_bytes memory/memory.soft_limit_in_bytes'
const setUp = `
  for file in hosts nsswitch.conf; do mount -n --bind "$1/$file" /etc/$file; done
  mount -n --bind "$2" ${volumePath}
  if [ -n "$3" ]; then
    mount -n -t tmpfs tmpfs /sys/fs/cgroup
    mkdir /sys/fs/cgroup/memory
    for file in ${limitFiles}; do echo "$3" > /sys/fs/cgroup/$file; done
  fi
  mount -n -o remount,bind,ro /
  shift 3
  exec "$@"`

export class Container {
  output = ''
  /** Resolves with the exit code. */
  readonly ended: Promise<number | null>
  readonly #unshare: ChildProcess

  constructor({ network, host, etc, volume, env, memoryBytes }: ContainerOptions, ...command: readonly string[]) {
    const unshare = ['unshare', '--mount', '--cgroup', '--pid', '--fork', '--kill-child', '--mount-proc']
    const shell = ['sh', '-ec', setUp, 'sh', etc, volume, String(memoryBytes ?? '')]
    const [program, ...rest] = network.on(host, [...unshare, ...shell, ...command])
    this.#unshare = spawn(program, rest, { cwd: '/', env: { PATH: process.env.PATH, ...env } })
    for (const stream of [this.#unshare.stdout, this.#unshare.stderr]) {
      stream?.on('data', (chunk) => {
        this.output += chunk
      })
    }
    this.ended = once(this.#unshare, 'close').then(([code]) => code)
  }

  /** The pid that process 1 has outside of the container. */
  get pid(): number {
    const [pid] = childrenOf(this.#unshare.pid ?? -1)
    if (pid === undefined) throw new Error(`The container does not run:\n${this.output}`)
    return pid
  }

  async says(text: string): Promise<void> {
    await until(text, () => this.output.includes(text) || this.#unshare.exitCode !== null).catch(() => {})
    if (!this.output.includes(text)) throw new Error(`The container has not said ${text}:\n${this.output}`)
  }

  /** Kills the container, if it still runs. */
  async close(): Promise<void> {
    this.#unshare.kill('SIGKILL')
    await this.ended
  }

  async stop(signal: NodeJS.Signals): Promise<number | null> {
    process.kill(this.pid, signal)
    await until(
      `the container to end after ${signal}`,
      () => (this.#unshare.exitCode ?? this.#unshare.signalCode) !== null,
    )
    return await this.ended
  }
}

export function childrenOf(parent: number): readonly number[] {
  const pids = readdirSync('/proc').map(Number).filter(Number.isInteger)
  return pids.filter((pid) => {
    try {
      return readFileSync(`/proc/${pid}/status`, 'utf8').includes(`\nPPid:\t${parent}\n`)
    } catch {
      // The process has ended meanwhile.
      return false
    }
  })
}
