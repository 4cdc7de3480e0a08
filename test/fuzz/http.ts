// Sends requests with unusual values and damaged bytes to the API of a real node. No request may be answered with 500,
// and the node must continue to store keys.

import { rmSync } from 'node:fs'
import { mkdtemp } from 'node:fs/promises'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { freePorts } from '../../scripts/harness/ports.ts'
import { until } from '../../scripts/harness/until.ts'
import { runSidecar } from '../../src/sidecar/sidecar.ts'
import { Random } from '../random.ts'
import { requestBytes, routesOf } from './http/request.ts'
import type { FuzzOptions } from './target.ts'

export const name = 'http'

const requestsPerConnection = 10
const connectionsAtOnce = 50
/**
 * After this many polls without an answer, the fuzzer closes the connections, because some requests may never be
 * answered.
 */
const silentPolls = 10
const pollMs = 20

export async function run({ inputs, seed, progress }: FuzzOptions): Promise<void> {
  const url = await startNode()
  const routes = routesOf((await (await fetch(`${url}/openapi.json`)).json()) as Parameters<typeof routesOf>[0])
  for (let done = 0; done < inputs; ) {
    const seeds = Array.from({ length: connectionsAtOnce }, (_, at) => seed + done + at * requestsPerConnection)
    const session = await openSession(url)
    await exchange(new URL(url), routes, session.id, seeds)
    await session.close()
    await mustStore(url, seed + done)
    done += connectionsAtOnce * requestsPerConnection
    progress(Math.min(done, inputs))
  }
}

/** Starts the node in this process, so that the process ends if the node does. */
async function startNode(): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'raft-sidecar-fuzz-'))
  process.once('exit', () => rmSync(directory, { recursive: true, force: true }))
  const [peerPort, apiPort] = await freePorts(2)
  Object.assign(process.env, {
    NODE_ID: 'n1',
    MEMBERS: `n1=127.0.0.1:${peerPort}`,
    API_LISTEN: `127.0.0.1:${apiPort}`,
    DATA_DIR: directory,
    SEGMENT_BYTES: '1MiB',
    DISK_RESERVE_BYTES: '0',
    MAX_COMMAND_BYTES: '64KiB',
    SNAPSHOT_THRESHOLD: '1000',
    MAX_LOG_ENTRIES: '1000',
    LOG_LEVEL: 'error',
  })
  await runSidecar()
  return `http://127.0.0.1:${apiPort}`
}

/** A session that requests can name, so that they get locks and jobs. */
async function openSession(url: string) {
  const reader = (await fetch(`${url}/v1/sessions?timeout=60s`, { method: 'POST' })).body?.getReader()
  const text = Buffer.from((await reader?.read())?.value ?? []).toString()
  const id = /"id":"(\w+)"/.exec(text)?.[1]
  if (id === undefined) throw new Error(`The node opens no session: ${text}`)
  return { id, close: () => reader?.cancel() }
}

/** Sends requests on a connection for each seed, and reads until no answer comes on any of them. */
async function exchange(
  { hostname, port }: URL,
  routes: readonly string[],
  session: string,
  seeds: readonly number[],
): Promise<void> {
  let silence = 0
  const talks = seeds.map((seed) => {
    const random = new Random(seed)
    const socket = connect(Number(port), hostname)
    const talk = { seed, socket, answers: '' }
    socket.on('error', () => {})
    socket.on('data', (chunk) => {
      talk.answers += chunk.toString('latin1')
      silence = 0
    })
    for (let left = requestsPerConnection; left > 0; left--)
      socket.write(requestBytes(random, routes, session, left === 1))
    return talk
  })
  // The node shares this event loop, so elapsed time alone does not prove that no answer will come.
  while (silence++ < silentPolls && talks.some(({ socket }) => !socket.closed)) await sleep(pollMs)
  for (const { socket } of talks) socket.destroy()
  const defect = talks.find(({ answers }) => answers.includes('HTTP/1.1 500 '))
  if (defect === undefined) return
  // The node writes its log asynchronously, and the log explains the error.
  await sleep(1000)
  throw new Error(`A request was answered with 500 (--inputs ${requestsPerConnection} --seed ${defect.seed})`)
}

async function mustStore(url: string, value: number): Promise<void> {
  await until('the node to store a key', async () => {
    const path = `${url}/v1/kv/fuzz-control`
    const init = { method: 'PUT', headers: { 'content-type': 'application/json' }, body: String(value) }
    if (!(await fetch(path, init)).ok) return false
    const item = (await (await fetch(path)).json()) as { readonly value: unknown }
    return item.value === value
  })
}
