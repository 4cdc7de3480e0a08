// The systems that the bench compares: how a node of each starts, and how it accepts the same requests. All of them use
// HTTP.

import { spawnSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { compiledPath } from '../build/compile.ts'
import { accepts, ask, http } from './connection.ts'
import type { Delays } from './delays.ts'

export interface Node {
  readonly name: string
  readonly directory: string
  readonly apiPort: number
  /** The address on which the node listens for its peers. */
  readonly peerHost: string
  readonly peerPort: number
}

/**
 * Kinds of requests. `commands` go to the application (0.3 writes a key for each), `reads` are linearizable, and a
 * request of `batches` holds a hundred commands. A system that lacks a kind is left out when this kind is measured.
 */
export type Kind = 'commands' | 'keys' | 'reads' | 'batches' | 'snapshot'

/**
 * Returns the text of a request that writes or reads the key of this number. `bytes` is the size of what is written.
 */
export type Request = (key: number, bytes: number) => string

export interface System {
  readonly name: string
  /** Directory of raft-sidecar with its built client. Other systems have none. */
  readonly checkout?: string
  /** Cores of the leader and of each follower. By default, the nodes are not pinned. */
  readonly cores?: readonly string[] | undefined
  /** By default, the nodes have plain loopback and the real disk. */
  readonly delays?: Delays | undefined
  /** Directory for CPU profiles. By default, none are taken. */
  readonly profiles?: string | undefined
  /** How to start one of the nodes. */
  launch(node: Node, nodes: readonly Node[]): { program: string; args: readonly string[]; env: Record<string, string> }
  isLeader(node: Node): Promise<boolean>
  readonly requests: Partial<Readonly<Record<Kind, Request>>>
}

const batchSize = 100

export function perRequest(kind: Kind): number {
  return kind === 'batches' ? batchSize : 1
}

/** raft-sidecar, as `npm run build` left it in `directory`. */
export function sidecar(name: string, directory: string): System {
  // The nodes start without the launcher of the packages, but get its setting for the memory.
  const launcher = join(directory, 'scripts/package/launcher.sh')
  const hasOneArena = existsSync(launcher) && readFileSync(launcher, 'utf8').includes('MALLOC_ARENA_MAX')
  return {
    name,
    checkout: directory,
    launch: (node, nodes) => ({
      program: process.execPath,
      args: [join(directory, 'dist/main.js'), 'run'],
      env: {
        NODE_ID: node.name,
        MEMBERS: nodes.map(({ name, peerPort }) => `${name}=127.0.0.1:${peerPort}`).join(','),
        DATA_DIR: node.directory,
        API_LISTEN: `127.0.0.1:${node.apiPort}`,
        PEER_LISTEN: `${node.peerHost}:${node.peerPort}`,
        LOG_LEVEL: 'warn',
        ...(hasOneArena && { MALLOC_ARENA_MAX: '1' }),
      },
    }),
    isLeader: ({ apiPort }) => accepts(apiPort, http('GET', '/health/leader')),
    requests: {
      commands: (key, bytes) => http('POST', '/v1/commands', command(key, bytes)),
      keys: (key, bytes) => http('PUT', `/v1/kv/k${key}`, `"${'x'.repeat(bytes - 2)}"`),
      reads: (key) => http('GET', `/v1/kv/k${key}`),
      batches: (key, bytes) => {
        const lines = Array.from({ length: batchSize }, (_, line) => command(key * batchSize + line, bytes))
        return http('POST', '/v1/commands/batch', lines.join('\n'), 'application/x-ndjson')
      },
      snapshot: () => http('POST', '/v1/snapshot'),
    },
  }
}

function command(key: number, bytes: number): string {
  const head = `{"op":"set","key":"k${key}","value":"`
  return `${head}${'x'.repeat(bytes - head.length - 2)}"}`
}

const save: Request = (key, bytes) => http('POST', '/', command(key, bytes))

/** The least work that replicated writes take in Node: see floor.ts. The first node leads. */
export const floor: System = {
  name: 'floor',
  launch: (node, nodes) => {
    const [leader, ...followers] = nodes
    const ports = node === leader ? [node.apiPort, ...followers.map(({ peerPort }) => peerPort)] : [node.peerPort]
    const role = node === leader ? 'leader' : 'follower'
    return {
      program: process.execPath,
      args: [compiledPath('scripts/bench/floor.ts'), role, ...ports.map(String)],
      env: { FLOOR_FILE: join(node.directory, 'log') },
    }
  },
  isLeader: ({ apiPort }) => accepts(apiPort, http('POST', '/', 'x')),
  requests: {
    commands: save,
    keys: save,
    batches: (_key, bytes) => http('POST', '/', 'x'.repeat(bytes * batchSize)),
  },
}

/**
 * Null when etcd is not installed. Its JSON gateway accepts the same load as the others. With gRPC, etcd would need
 * less CPU time.
 */
export function installedEtcd(): System | null {
  if (etcdVersion() === null) return null
  const item: Request = (key, bytes) => `{"key":"${base64(key)}","value":"${'eHh4'.repeat(bytes / 3)}"}`
  const put: Request = (key, bytes) => http('POST', '/v3/kv/put', item(key, bytes))
  return {
    name: 'etcd',
    launch: (node, nodes) => {
      const [api, peer] = [`http://127.0.0.1:${node.apiPort}`, `http://127.0.0.1:${node.peerPort}`]
      return {
        program: 'etcd',
        args: [],
        env: {
          ETCD_NAME: node.name,
          ETCD_DATA_DIR: node.directory,
          ETCD_LISTEN_CLIENT_URLS: api,
          ETCD_ADVERTISE_CLIENT_URLS: api,
          ETCD_LISTEN_PEER_URLS: `http://${node.peerHost}:${node.peerPort}`,
          ETCD_INITIAL_ADVERTISE_PEER_URLS: peer,
          ETCD_INITIAL_CLUSTER: nodes.map(({ name, peerPort }) => `${name}=http://127.0.0.1:${peerPort}`).join(','),
          ETCD_LOGGER: 'zap',
          ETCD_LOG_LEVEL: 'error',
        },
      }
    },
    isLeader: async ({ apiPort }) => {
      const status = http('POST', '/v3/maintenance/status', '{}')
      if (!(await accepts(apiPort, status))) return false
      return /"member_id":"(\d+)".*"leader":"\1"/.test(await ask(apiPort, status))
    },
    requests: {
      commands: put,
      keys: put,
      reads: (key) => http('POST', '/v3/kv/range', `{"key":"${base64(key)}"}`),
      batches: (key, bytes) => {
        const putLine = (_: unknown, line: number) => `{"requestPut":${item(key * batchSize + line, bytes)}}`
        const puts = Array.from({ length: batchSize }, putLine)
        return http('POST', '/v3/kv/txn', `{"success":[${puts.join(',')}]}`)
      },
    },
  }
}

/** Null when etcd is not installed. */
export function etcdVersion(): string | null {
  const { error, stdout } = spawnSync('etcd', ['--version'], { encoding: 'utf8' })
  return error === undefined ? (/\d\S+/.exec(stdout)?.[0] ?? 'unknown') : null
}

function base64(key: number): string {
  return Buffer.from(`k${key}`).toString('base64')
}

/** Loads the profiler into a process, if the system has a directory for profiles. */
export function profilerEnv(system: System | undefined): Record<string, string> {
  if (system?.profiles === undefined) return {}
  const profiler = join(import.meta.dirname, 'programs/profiler.cjs')
  return { NODE_OPTIONS: `--require ${JSON.stringify(profiler)}`, BENCH_PROFILES: system.profiles }
}
