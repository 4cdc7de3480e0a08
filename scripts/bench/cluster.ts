// Three nodes of one system, as processes on this machine. When the bench ends, it kills them and removes their files.

import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { appSecret } from '../harness/app-secret.ts'
import { freePorts } from '../harness/ports.ts'
import { cpuMs, memoryMiB } from '../harness/process-usage.ts'
import { until } from '../harness/until.ts'
import { accepts } from './connection.ts'
import { onCores, pin } from './cores.ts'
import { dataRoot, delayed, peerHost } from './delays.ts'
import { type Kind, type Node, perRequest, profilerEnv, type Request, type System } from './systems.ts'

export class Cluster {
  readonly system: System
  readonly nodes: readonly [Node, Node, Node]
  readonly #directory: string
  readonly #env: Readonly<Record<string, string>>
  readonly #processes = new Map<Node, ChildProcess>()
  readonly #close = () => this.close()
  /** The leader for which the nodes were last pinned. */
  #pinnedFor: Node | null = null

  private constructor(system: System, ports: readonly number[], env: Readonly<Record<string, string>>) {
    this.system = system
    this.#env = env
    this.#directory = mkdtempSync(join(dataRoot(system.delays), 'raft-sidecar-bench-'))
    const node = (number: number): Node => ({
      name: `n${number}`,
      directory: join(this.#directory, `n${number}`),
      apiPort: ports[number * 2 - 2] ?? 0,
      peerHost: peerHost(system.delays),
      peerPort: ports[number * 2 - 1] ?? 0,
    })
    this.nodes = [node(1), node(2), node(3)]
    process.once('exit', this.#close)
  }

  /**
   * Prepares the nodes without starting them. Every system gets the same additional settings, and ignores those that it
   * does not know.
   */
  static async prepare(system: System, env: Readonly<Record<string, string>> = {}): Promise<Cluster> {
    return new Cluster(system, await freePorts(6), env)
  }

  static async start(system: System): Promise<Cluster> {
    const cluster = await Cluster.prepare(system)
    for (const node of cluster.nodes) cluster.start(node)
    return cluster
  }

  start(node: Node, settings: Readonly<Record<string, string>> = {}): void {
    const { program, args, env } = this.system.launch(node, this.nodes)
    mkdirSync(node.directory, { recursive: true })
    const log = openSync(this.#logPath(node), 'a')
    this.#pinnedFor = null
    const command = delayed(this.system.delays, node.peerPort, [program, ...args])
    const child = spawn(...onCores(this.system.cores?.[this.nodes.indexOf(node)], command), {
      env: {
        PATH: process.env.PATH,
        APP_SECRET: appSecret,
        ...env,
        ...this.#env,
        ...settings,
        ...profilerEnv(this.system),
      },
      stdio: ['ignore', log, log],
    })
    closeSync(log)
    this.#processes.set(node, child)
    child.once('exit', () => {
      if (this.#processes.get(node) !== child) return
      const lines = this.logOf(node).trim().split('\n')
      throw new Error(`Node ${node.name} of ${this.system.name} stopped:\n${lines.slice(-10).join('\n')}`)
    })
  }

  /** All that the node has printed. */
  logOf(node: Node): string {
    return readFileSync(this.#logPath(node), 'utf8')
  }

  #logPath(node: Node): string {
    return join(this.#directory, `${node.name}.log`)
  }

  /** Waits until the node answers a linearizable read: it has then applied everything that was committed before. */
  async startAndCatchUp(node: Node): Promise<void> {
    this.start(node)
    const read = this.request('reads')(0, 0)
    await until(`${node.name} of ${this.name} to catch up`, () => accepts(node.apiPort, read))
  }

  /** SIGKILL is like a power cut: the node gets no time to close its files. */
  async stop(node: Node, signal: 'SIGKILL' | 'SIGTERM'): Promise<void> {
    const child = this.#processes.get(node)
    this.#processes.delete(node)
    if (child === undefined) return
    child.kill(signal)
    await once(child, 'exit')
  }

  async leader(): Promise<Node> {
    const leader = await until(`a leader of ${this.system.name}`, async () => {
      for (const node of this.#processes.keys()) if (await this.system.isLeader(node)) return node
      return null
    })
    if (leader !== this.#pinnedFor) this.#pin(leader)
    return leader
  }

  #pin(leader: Node): void {
    this.#pinnedFor = leader
    for (const [at, node] of [...new Set([leader, ...this.#processes.keys()])].entries()) {
      const cores = this.system.cores?.[at]
      if (cores !== undefined && !pin(this.pid(node), cores)) throw new Error(`Cannot pin ${node.name} to ${cores}`)
    }
  }

  async follower(): Promise<Node> {
    return this.nodes[(await this.leader()) === this.nodes[0] ? 1 : 0]
  }

  /** Waits for the work that a load left, such as snapshots. It gives up after 20 s, and the figures show the rest. */
  async settle(): Promise<void> {
    await this.leader()
    const spentMs = () => this.nodes.reduce((sum, node) => sum + cpuMs(this.pid(node)), 0)
    for (let step = 0; step < 100; step++) {
      const beforeMs = spentMs()
      await pause(200)
      if (spentMs() - beforeMs <= 10) return
    }
  }

  largestMiB(when: 'now' | 'peak'): number {
    return Math.max(...this.nodes.map((node) => memoryMiB(this.pid(node))[when]))
  }

  get name(): string {
    return this.system.name
  }

  request(kind: Kind): Request {
    const request = this.system.requests[kind]
    if (request === undefined) throw new Error(`${this.name} has no ${kind}`)
    return request
  }

  /** Requests by number, which use `keys` different keys in turn. */
  requests(kind: Kind, keys: number, bytes: number): (number: number) => string {
    const request = this.request(kind)
    const period = keys / perRequest(kind)
    return (number) => request(number % period, bytes)
  }

  pid(node: Node): number {
    const pid = this.#processes.get(node)?.pid
    if (pid === undefined) throw new Error(`Node ${node.name} of ${this.system.name} is not running`)
    return pid
  }

  close(): void {
    process.off('exit', this.#close)
    const children = [...this.#processes.values()]
    this.#processes.clear()
    for (const child of children) child.kill('SIGKILL')
    // A process may write a last file while its directory is being removed.
    rmSync(this.#directory, { recursive: true, force: true, maxRetries: 10, retryDelay: 50 })
  }
}
