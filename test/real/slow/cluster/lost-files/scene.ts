// Real nodes with listeners that are behind, a client that keeps writing, and the accidents that hit their files.

import assert from 'node:assert/strict'
import { appendFileSync, readdirSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { setTimeout as delay } from 'node:timers/promises'
import { request } from 'undici'
import { ClusterProcesses, type SidecarProcess } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { startServer } from '../../../../tools/delivery/test-server.ts'

/** A few writes fill a segment. */
const smallSegments = { SEGMENT_BYTES: '64KiB', MAX_COMMAND_BYTES: '8KiB' }
const padding = 'x'.repeat(2000)

export class Scene {
  readonly cluster: ClusterProcesses
  /** The acknowledged keys and commands. */
  readonly keys: string[] = []
  readonly commands: string[] = []
  readonly #listeners: Listeners
  #count = 0

  private constructor(cluster: ClusterProcesses, listeners: Listeners) {
    this.cluster = cluster
    this.#listeners = listeners
  }

  /** The listeners refuse every command until `assertCommands`. `t.after` ends everything. */
  static async start(t: Pick<TestContext, 'after'>, size: number, settings: Record<string, string> = {}) {
    const listeners: Listeners = { isOpen: false, heard: new Map() }
    const server = await startServer(({ url = '', method }, body, response) => {
      if (method === 'POST' && !listeners.isOpen) return response.writeHead(503).end()
      const heard = listeners.heard.get(url) ?? new Set()
      listeners.heard.set(url, heard)
      if (method === 'POST') for (const { command } of JSON.parse(String(body)).commands) heard.add(command)
      return response.end()
    })
    const env = (id: string) => ({ ...smallSegments, APP_WEBHOOK_URL: `${server.url}/${id}`, ...settings })
    const cluster = await ClusterProcesses.start({ size, env })
    t.after(() => Promise.all([cluster.close(), server.stop()]))
    await cluster.serve()
    return new Scene(cluster, listeners)
  }

  /** Tries one key and one command. Resolves with whether the node has acknowledged either. */
  async write({ apiUrl }: SidecarProcess, timeoutMs = 10_000): Promise<boolean> {
    const name = `w${++this.#count}`
    const [key, command] = await Promise.all([
      call('PUT', `${apiUrl}/v1/kv/${name}`, padding, timeoutMs),
      call('POST', `${apiUrl}/v1/commands`, name, timeoutMs),
    ])
    if (key !== null) this.keys.push(name)
    if (command !== null) this.commands.push(name)
    return key !== null || command !== null
  }

  /** Resolves after `count` acknowledged writes. */
  async writeSome(node: SidecarProcess, count: number): Promise<void> {
    for (let done = 0; done < count; done++) await until(`a write through ${node.id}`, () => this.write(node))
  }

  /** Keeps writing through all running nodes until `work` has ended. */
  async underLoad<T>(work: () => Promise<T>): Promise<T> {
    let isOver = false
    const load = this.cluster.sidecars.map(async (node) => {
      while (!isOver) await Promise.all([this.write(node, 2000), delay(40)])
    })
    try {
      return await work()
    } finally {
      isOver = true
      await Promise.all(load)
    }
  }

  /** Gives each node a snapshot, and segments of every kind. */
  async fill(): Promise<void> {
    await this.writeSome(await this.cluster.leader(), 70)
    for (const node of this.cluster.sidecars) await this.snapshot(node)
  }

  async snapshot({ id, apiUrl }: SidecarProcess): Promise<void> {
    await this.cluster.caughtUp(id)
    await until(`a snapshot of ${id}`, () => call('POST', `${apiUrl}/v1/snapshot`))
  }

  async restart(nodes: readonly SidecarProcess[], signal: NodeJS.Signals): Promise<void> {
    const codes = await Promise.all(nodes.map(({ id }) => this.cluster.kill(id, signal)))
    if (signal === 'SIGTERM') assert.deepEqual(new Set(codes), new Set([0]))
    for (const { id } of nodes) this.cluster.start(id)
    await this.cluster.serve()
  }

  problem({ id }: SidecarProcess, name: string) {
    return until(`${id} to show ${name}`, async () =>
      (await this.cluster.status(id))?.problems.find((problem) => problem.name === name && problem.member === null),
    )
  }

  async assertKeys(): Promise<void> {
    for (const { id, apiUrl } of this.cluster.sidecars) {
      const missing = new Set(this.keys)
      for (let after = 'w'; after;) {
        const url = `${apiUrl}/v1/kv?prefix=w&limit=1000&after=${after}`
        const { items, next } = JSON.parse(await until(`the keys of ${id}`, () => call('GET', url)))
        for (const { key } of items) missing.delete(key)
        after = next
      }
      assert.deepEqual([...missing], [], id)
    }
    assert.deepEqual(this.cluster.surprises, [])
  }

  /** Lets the listeners catch up. */
  async assertCommands(): Promise<void> {
    this.#listeners.isOpen = true
    for (const { id } of this.cluster.sidecars) {
      const heard = () => this.#listeners.heard.get(`/${id}`)
      await until(`the listener of ${id} to get every command`, () => this.commands.every((each) => heard()?.has(each)))
    }
  }
}

interface Listeners {
  isOpen: boolean
  /** The commands by the path of their listener. */
  readonly heard: Map<string, Set<string>>
}

/** Resolves with the answer, or with null after a failure. */
export async function call(method: 'GET' | 'PUT' | 'POST', url: string, value?: unknown, timeoutMs = 10_000) {
  const content = value !== undefined && {
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(value),
  }
  try {
    const { statusCode, body } = await request(url, { method, ...content, signal: AbortSignal.timeout(timeoutMs) })
    const text = await body.text()
    return statusCode < 300 ? text : null
  } catch {
    return null
  }
}

/** The paths of the files whose names end so, oldest first. */
export function filesOf({ dataDir }: SidecarProcess, ending: string): string[] {
  return readdirSync(dataDir)
    .filter((name) => name.endsWith(ending))
    .sort()
    .map((name) => join(dataDir, name))
}

/** All segments, from the oldest to the prepared one, the snapshots and the metafile. */
export function neededFiles(node: SidecarProcess): string[] {
  return ['.segment', '.snapshot', 'metafile'].flatMap((ending) => filesOf(node, ending))
}

/** A wide pattern also hits the small files, such as the listener's position. */
export function otherFiles({ dataDir }: SidecarProcess): string[] {
  return readdirSync(dataDir, { withFileTypes: true })
    .filter((file) => file.isFile() && !/segment|snapshot|metafile|\.(1|tmp)$/.test(file.name))
    .map(({ name }) => join(dataDir, name))
}

export const accidents = {
  deleted: (path: string) => rmSync(path),
  /** As logrotate does by default. */
  replaced(path: string) {
    renameSync(path, `${path}.1`)
    // The node may have put the file back already, so this must not truncate it.
    appendFileSync(path, '')
  },
}

/** The files that the log of this node reports with this event. */
export function reported({ log }: SidecarProcess, event: 'file-put-back' | 'file-lost'): string[] {
  return [...log.join('').matchAll(new RegExp(`"event":"${event}","path":"(.*?)"`, 'g'))].map(([, path]) =>
    String(path),
  )
}
