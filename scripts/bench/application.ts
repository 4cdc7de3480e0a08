// What applications get: processes with the built client, beside as many with the Go client of etcd.

import { freePorts } from '../harness/ports.ts'
import { Cluster } from './cluster.ts'
import { buildEtcdProgram } from './etcd-program.ts'
import { loadFor, type Served, together } from './load.ts'
import { profile } from './profiles.ts'
import { Program } from './program.ts'
import type { Application, Calls } from './programs/application.ts'
import { type Measurement, measureInTurn, type Turns } from './rounds.ts'
import { inScope, type Own } from './scope.ts'
import type { Node, System } from './systems.ts'
import { commandBytes, keys, measureCalls, send } from './throughput.ts'

interface Case {
  readonly call: Calls['call']
  /** With `each`, every node has an application, which makes calls and applies all commands. etcd delivers none. */
  readonly through: 'leader' | 'follower' | 'each'
  /** Each caller has an HTTP connection instead of the client, so the floor takes part. etcd keeps its Go client. */
  readonly hasConnections?: true
}

export const applicationCases = {
  'every-node': { call: 'propose', through: 'each' },
  propose: { call: 'propose', through: 'leader' },
  follower: { call: 'propose', through: 'follower' },
  set: { call: 'set', through: 'leader' },
  'set-follower': { call: 'set', through: 'follower' },
  get: { call: 'get', through: 'leader' },
  'get-follower': { call: 'get', through: 'follower' },
  connections: { call: 'set', through: 'leader', hasConnections: true },
} satisfies Record<string, Case>

interface Subject {
  readonly name: string
  readonly cluster: Cluster
  readonly leader: Node
  /** The processes that make the calls. */
  readonly pids: readonly number[]
  /** Memory of the largest node after each measurement. */
  readonly sizesMiB: number[]
  run(callers: number, forMs: number): Promise<Served>
}

export function measureApplication(
  systems: readonly System[],
  title: keyof typeof applicationCases,
  clients: readonly number[],
  { rounds, forMs, warmUpMs }: Turns,
): Promise<Measurement[]> {
  return inScope(async (own) => {
    const subjects: Subject[] = []
    for (const system of systems) {
      const chosen: Case = applicationCases[title]
      const etcdClient = system.name === 'etcd' ? buildEtcdProgram('etcd-client') : null
      if (etcdClient !== null || system.checkout !== undefined || (system.name !== 'etcd' && chosen.hasConnections))
        subjects.push(await start(own, system, chosen, etcdClient))
    }
    for (const { run } of subjects) await run(Math.max(...clients), warmUpMs)
    const cases = new Map(clients.map((count) => [`${title} ${count}`, count]))
    const loads = await measureInTurn(
      subjects,
      cases,
      rounds,
      async ({ cluster, leader, pids, run, sizesMiB }, count) => {
        const figures = await measureCalls(cluster, leader, pids, () => run(count, forMs))
        sizesMiB.push(cluster.largestMiB('now'))
        return figures
      },
    )
    const memory = await measureInTurn(
      subjects,
      new Map([[`${title} MiB`, null]]),
      1,
      async ({ cluster, sizesMiB }) => {
        const at = (share: number) => sizesMiB[Math.round(share * (sizesMiB.length - 1))] ?? Number.NaN
        return {
          first: at(0),
          '1/4': at(0.25),
          '1/2': at(0.5),
          '3/4': at(0.75),
          last: at(1),
          peak: cluster.largestMiB('peak'),
        }
      },
    )
    for (const { cluster, pids, run } of subjects) {
      const [pid = process.pid] = pids
      const client = pid === process.pid ? {} : { client: pid }
      for (const [name, count] of cases) await profile(cluster, name, client, (forMs) => run(count, forMs))
    }
    return [...loads, ...memory]
  })
}

async function start(
  own: Own,
  system: System,
  { call, through, hasConnections }: Case,
  etcdClient: string | null,
): Promise<Subject> {
  const { name, checkout } = system
  const cluster = own(await Cluster.prepare(system))
  const startClient = async ({ apiPort }: Node) =>
    own(
      etcdClient === null
        ? await Program.start<Application>('application', [checkout ?? '', apiPort], system)
        : new Program<Application>(etcdClient, [apiPort]),
    )
  const clients: Program<Application>[] = []
  for (const node of cluster.nodes) {
    if (through === 'each' && checkout !== undefined) {
      const [port = 0] = await freePorts(1)
      const application = await startClient(node)
      await application.call('listen', port)
      clients.push(application)
      cluster.start(node, { APP_URL: `http://127.0.0.1:${port}/raft` })
    } else cluster.start(node)
  }
  if (call === 'get') await send(cluster, 'keys', keys)
  const subject = { name, cluster, leader: await cluster.leader(), sizesMiB: [] }
  if (hasConnections && name !== 'etcd') {
    const requests = cluster.requests('keys', keys, commandBytes)
    const { apiPort } = subject.leader
    return { ...subject, pids: [process.pid], run: (callers, forMs) => loadFor(apiPort, callers, requests, forMs) }
  }
  if (clients.length === 0) {
    for (const node of through === 'each' ? cluster.nodes : [await cluster[through]()])
      clients.push(await startClient(node))
  }
  return {
    ...subject,
    pids: clients.map(({ pid }) => pid),
    async run(callers, forMs) {
      const calls = { call, callers, forMs, keys, bytes: commandBytes }
      return together(await Promise.all(clients.map((client) => client.call('run', calls))))
    },
  }
}
