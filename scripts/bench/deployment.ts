// The servers of one system with three instances of an application, and what a load costs them.

import { setTimeout as pause } from 'node:timers/promises'
import { anonymousMiB, memoryMiB } from '../harness/process-usage.ts'
import { Cluster } from './cluster.ts'
import type { Pace } from './load.ts'
import { startMeter } from './meter.ts'
import { profile } from './profiles.ts'
import type { Program } from './program.ts'
import type { Functions } from './programs/serve.ts'
import type { Figures } from './rounds.ts'
import type { Own } from './scope.ts'

/** One of the compared ways to run an application. */
export interface Contender<Started> {
  readonly name: string
  start(own: Own): Promise<Started>
}

export class Deployment<Offered extends Functions> {
  readonly name: string
  readonly instances: readonly Program<Offered>[]
  /** Null on other systems than raft-sidecar. */
  readonly cluster: Cluster | null
  readonly #servers: readonly number[]

  /** The servers of another system are given as process ids. */
  constructor(name: string, instances: readonly Program<Offered>[], servers: Cluster | readonly number[]) {
    this.name = name
    this.instances = instances
    this.cluster = servers instanceof Cluster ? servers : null
    this.#servers = servers instanceof Cluster ? servers.nodes.map((node) => servers.pid(node)) : servers
  }

  largestMiB(when: 'now' | 'peak'): number {
    return Math.max(...this.#servers.map((pid) => memoryMiB(pid)[when]))
  }

  largestAnonymousMiB(): number {
    return Math.max(...this.#servers.map(anonymousMiB))
  }

  /** What one second costs while the instances are connected, but make no call. */
  async rest(forMs: number): Promise<Figures> {
    const costsOf = this.meter()
    await pause(forMs)
    return { ...costsOf(forMs / 1000), MiB: this.largestMiB('now') }
  }

  /** Does nothing on another system, or without `--profile`. */
  async profile(title: string, run: (forMs: number) => Promise<unknown>): Promise<void> {
    if (this.cluster !== null)
      await profile(this.cluster, title, { instance: this.instances[0]?.pid ?? Number.NaN }, run)
  }

  /** The returned function divides the costs since now by a number of calls. */
  protected meter(): (calls: number) => Figures {
    const readServers = startMeter(this.#servers)
    const readInstances = startMeter(this.instances.map(({ pid }) => pid))
    return (calls) => {
      const { cpuMs, wakeUps } = readServers()
      return {
        'nodes µs': (1000 * cpuMs) / calls,
        'clients µs': (1000 * readInstances().cpuMs) / calls,
        // Other servers may do their work on any thread.
        'wake-ups': this.cluster === null ? Number.NaN : wakeUps / calls,
      }
    }
  }

  /** The instances take turns, and make `perSecond` calls together. */
  protected paceOf(instance: Program<Offered>, perSecond: number, forMs: number): Pace {
    const gapMs = 1000 / perSecond
    const everyMs = gapMs * this.instances.length
    return { count: Math.ceil(forMs / everyMs), everyMs, offsetMs: gapMs * this.instances.indexOf(instance) }
  }
}
