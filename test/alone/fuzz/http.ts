// Sends requests with unusual values and damaged bytes to the API of a real node. No request may be answered with 500,
// and the node must continue to store keys.

import { connect } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { Random } from '../../tools/random.ts'
import { mustStore, startNode } from './http/node.ts'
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
  for (let done = 0; done < inputs;) {
    const seeds = Array.from({ length: connectionsAtOnce }, (_, at) => seed + done + at * requestsPerConnection)
    const session = await openSession(url)
    await exchange(new URL(url), routes, session.id, seeds)
    await session.close()
    await mustStore(url, seed + done)
    done += connectionsAtOnce * requestsPerConnection
    progress(Math.min(done, inputs))
  }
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
