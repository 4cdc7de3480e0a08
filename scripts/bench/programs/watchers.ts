// Many watches of one prefix. They read everything, but only the last one counts its events: parsing all streams would
// take the processors from the nodes. The argument is the port of the node.

import { connect, type Socket } from 'node:net'
import { until } from '../../harness/until.ts'
import { ask, http } from '../connection.ts'
import { serve } from './serve.ts'

const port = Number(process.argv[2])
const buffer = Buffer.alloc(256 * 1024)
/** Longer than the last event of a stream, so that it holds the last id. */
const tailBytes = 200
const watches: { socket: Socket; tail: string }[] = []
let counts = { changes: 0, resets: 0 }
let unparsed = ''
let isSynced = false

function countEvents(text: string): void {
  const events = (unparsed + text).split('\n\n')
  unparsed = events.pop() ?? ''
  for (const event of events) {
    if (event.includes('event: set')) counts.changes += Number(isSynced)
    else if (event.includes('event: synced')) isSynced = true
    else if (event.includes('event: reset')) {
      isSynced = false
      counts.resets++
    }
  }
}

function watch(prefix: string, isCounted: boolean): void {
  const callback = (length: number) => {
    if (isCounted) countEvents(buffer.toString('latin1', 0, length))
    own.tail = own.tail.slice(-tailBytes) + buffer.toString('latin1', Math.max(0, length - tailBytes), length)
    return true
  }
  const own = { socket: connect({ port, host: '127.0.0.1', onread: { buffer, callback } }), tail: '' }
  own.socket.on('end', () => {
    throw new Error(`The node ended a watch: ${own.tail}`)
  })
  own.socket.write(`GET /v1/kv?prefix=${prefix} HTTP/1.1\r\nhost: 127.0.0.1\r\naccept: text/event-stream\r\n\r\n`)
  watches.push(own)
}

function reach(index: number): Promise<boolean> {
  const hasReached = (tail: string) => Number.parseInt(tail.slice(tail.lastIndexOf('id: ') + 4), 10) >= index
  return until(`all watches to reach index ${index}`, () => watches.every(({ tail }) => hasReached(tail)))
}

const functions = {
  async open({ prefix, count }: { prefix: string; count: number }) {
    for (let number = 1; number <= count; number++) {
      watch(prefix, number === count)
      // More connections at once would overflow the backlog of the listener.
      if (number % 250 === 0 || number === count) await reach(0)
    }
    counts = { changes: 0, resets: 0 }
  },

  /** Writes a last key, and closes the watches when all of them have it. */
  async close(prefix: string) {
    const beganMs = performance.now()
    const answer = await ask(port, http('PUT', `/v1/kv/${prefix}last`, '1'))
    await reach(Number(/raft-index: (\d+)/.exec(answer)?.[1]))
    const lagMs = performance.now() - beganMs
    for (const { socket } of watches.splice(0)) socket.destroy()
    return { ...counts, lagMs }
  },
}
export type Watchers = typeof functions

await serve(functions)
