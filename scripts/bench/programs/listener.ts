// An application as the manual shows it: it listens with createListener, or proposes with a key on each command. Its
// arguments are the checkout and the port of its sidecar. etcd-watcher.go offers the same functions.

import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { createListener } from '../../../src/js/listener/listener.ts'
import { until } from '../../harness/until.ts'
import { builtClient, requireFrom, serve } from './serve.ts'

/** Commands with the numbers from `first` on, each of `bytes` as JSON. */
export interface Commands {
  readonly first: number
  readonly count: number
  readonly bytes: number
}

/** The callers stop after `forMs`, or after `count` commands. */
export interface Proposals extends Commands {
  readonly callers: number
  readonly forMs: number
}

interface Sent {
  /** When each command was proposed, in the order of their numbers. */
  readonly sentMs: number[]
  /** Why a put of etcd failed. Our client retries, so a failed proposal ends the benchmark. */
  readonly failure?: string
}

const [checkout = '', port] = process.argv.slice(2)
const idLength = 12
const emptyBytes = JSON.stringify({ id: '', text: '' }).length + idLength
const arrivals = new Map<number, { readonly atMs: number; readonly bytes: number }>()
const raft = builtClient(checkout, Number(port))

/** All processes of a machine share this clock. */
function nowMs(): number {
  return Number(process.hrtime.bigint()) / 1e6
}

const functions = {
  async listen(listenerPort: number) {
    const built = requireFrom<{ createListener: typeof createListener }>(checkout, 'raft-sidecar/listener')
    const listener = built.createListener<{ id: string; text: string }>({
      secret: process.env.APP_SECRET,
      each({ command: { id, text }, key }) {
        assert.ok(key !== undefined, 'A command has no idempotency key')
        if (!arrivals.has(Number(id))) arrivals.set(Number(id), { atMs: nowMs(), bytes: emptyBytes + text.length })
      },
      missed() {
        console.error('A listener has missed commands')
        process.exit(1)
      },
    })
    await once(createServer(listener).listen(listenerPort, '127.0.0.1'), 'listening')
  },

  async propose({ first, count, bytes, callers, forMs }: Proposals): Promise<Sent> {
    const text = 'x'.repeat(bytes - emptyBytes)
    const sentMs: number[] = []
    const endMs = nowMs() + forMs
    async function call() {
      do {
        const id = String(first + sentMs.length).padStart(idLength, '0')
        sentMs.push(nowMs())
        await raft.propose({ id, text }, { key: randomUUID() })
      } while (sentMs.length < count && nowMs() < endMs)
    }
    await Promise.all(Array.from({ length: callers }, call))
    return { sentMs }
  },

  /** Waits for each of the commands, and returns when it arrived. */
  async heard({ first, count, bytes }: Commands): Promise<number[]> {
    const heardMs: number[] = []
    for (let number = first; number < first + count; number++) {
      const arrival = arrivals.get(number) ?? (await until(`command ${number} to arrive`, () => arrivals.get(number)))
      assert.equal(arrival.bytes, bytes, `Command ${number} has arrived with ${arrival.bytes} of ${bytes} bytes`)
      heardMs.push(arrival.atMs)
    }
    arrivals.clear()
    return heardMs
  },

  /** A node compacts its log without being asked. */
  async compact(_: null) {},
}
export type Listener = typeof functions

await serve(functions)
