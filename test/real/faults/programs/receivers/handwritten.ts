// An application that counts its commands without a library, and has the habits of a PHP site behind nginx. Its pages
// and its hooks share a small pool of workers. It keeps the one rule that it must: it compares `after` under its lock.

import type { IncomingMessage, ServerResponse } from 'node:http'
import { text } from 'node:stream/consumers'
import { setTimeout as pause } from 'node:timers/promises'
import { createClient } from '../../../../../src/js/client/client.ts'
import { clientOptions, newId, propose, random, setup } from '../calls.ts'
import { batchTimeoutMs, unreadableCommand, usualTimeoutMs } from '../settings.ts'
import { Counter } from './counter.ts'
import { behaviour, behaviourChange, deliveryOf, hangOrFail, type PostedBatch, type Routes } from './server.ts'

const workers = 4
const visitors = 6
const rareVisitEveryMs = 2000
const snapshotBytes = 4096

const line: (() => void)[] = []
let requests = 0

async function inPool(work: () => Promise<unknown>): Promise<void> {
  if (++requests > workers) await new Promise<void>((resolve) => line.push(resolve))
  try {
    await work()
  } finally {
    requests--
    line.shift()?.()
  }
}

export function handwritten(): Routes {
  const counter = new Counter()
  const raft = createClient(clientOptions)
  const showPage = () => inPool(() => propose(raft, newId(), { timeoutMs: usualTimeoutMs }))
  async function visit(): Promise<never> {
    while (true) {
      while (behaviour.type !== 'crowded') await behaviourChange()
      await showPage()
      await pause(10)
    }
  }
  for (let i = 0; i < visitors; i++) void visit()
  setInterval(() => behaviour.type === 'warns' && behaviour.hasVisitors && showPage(), rareVisitEveryMs)
  return {
    async handle(request, response) {
      // The proxy keeps the body, so a worker runs the request even after the node has given up.
      const body = await text(request)
      await inPool(() => route(counter, { request, body }, response.setHeader('server', 'nginx')))
    },
    position: () => counter.position,
  }
}

async function route(
  counter: Counter,
  { request, body }: { readonly request: IncomingMessage; readonly body: string },
  response: ServerResponse,
): Promise<unknown> {
  const { position, value } = counter
  switch (`${request.method} ${request.url}`) {
    case 'POST /raft/apply':
      return await apply(counter, JSON.parse(body), response)
    case 'GET /raft/position':
      return response.end(
        JSON.stringify({ position, machine: { version: setup.version, deterministic: true, digest: true } }),
      )
    case 'GET /raft/digest':
      return response.end(JSON.stringify({ position, digest: String(value) }))
    case 'POST /raft/snapshot': {
      const mark = String(request.headers['raft-end'])
      const whole = `${String(value).padStart(snapshotBytes)}${mark}`
      response.writeHead(200, { 'raft-position': position, 'raft-end': mark })
      return response.end(behaviour.type === 'cuts-snapshots' ? whole.slice(0, snapshotBytes / 2) : whole)
    }
    case 'PUT /raft/snapshot':
      counter.restore(Number(request.headers['raft-position']), Number(body))
      return response.writeHead(204).end()
    default:
      return response.writeHead(404).end()
  }
}

async function apply(counter: Counter, { after, commands }: PostedBatch, response: ServerResponse): Promise<unknown> {
  if (commands.some(({ command }) => command === unreadableCommand)) throw new Error('The body cannot be decoded')
  // The node sends the commands again meanwhile, and either request may get the lock first.
  if (behaviour.type === 'late') await pause(random.pick([0, 1000, batchTimeoutMs + random.between(0, 1500)]))
  await hangOrFail()
  if (after !== counter.position) return response.writeHead(409).end(JSON.stringify({ position: counter.position }))
  const results = commands.map((posted) => counter.apply(deliveryOf(posted)))
  const warns = behaviour.type === 'warns' && commands.some(({ schedule }) => schedule === undefined)
  const warning = warns ? '<b>Deprecated</b>: a dynamic property in apply.php on line 7\n' : ''
  return response.end(`${warning}${JSON.stringify({ results })}`)
}
