// How often the event stream runs the health checks, and what it sends while nothing changes.

import assert from 'node:assert/strict'
import type { Readable } from 'node:stream'
import { test } from 'node:test'
import { NodeEvents } from '../../../../src/server/api/cluster/events.ts'
import { ErrorLog } from '../../../../src/server/api/http/error-log.ts'
import { FakeNode } from '../../../tools/api/fake-node.ts'
import { fullDisk } from '../../../tools/api/problems.ts'
import { apiOptions } from '../../../tools/api/running-api.ts'

function eventsOf(...given: Parameters<typeof apiOptions>): NodeEvents {
  const options = apiOptions(...given)
  return new NodeEvents({ ...options, errors: new ErrorLog(options.logger) })
}

/** Everything that the stream has now. Node 26 returns one chunk for each call. */
function textOf(stream: Readable): string {
  const chunks: string[] = []
  for (let chunk = stream.read(); chunk !== null; chunk = stream.read()) chunks.push(String(chunk))
  return chunks.join('')
}

test('the health checks run four times per second while a client is connected, and are sent only when one changes', (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] })
  let ok = true
  let made = 0
  const problems = () => {
    made++
    return ok ? [] : [fullDisk]
  }
  const node = new FakeNode()
  const events = eventsOf(node, { problems })
  t.mock.timers.tick(10_000)
  assert.equal(made, 0)
  const stream = events.open()
  assert.match(textOf(stream), /"ready":true/)
  t.mock.timers.tick(1_000)
  assert.equal(made, 5)
  assert.equal(textOf(stream), '')
  ok = false
  t.mock.timers.tick(250)
  assert.match(
    textOf(stream),
    /^event: health\ndata: {"ready":false,.*"why":"The disk of n1 is full\. Free some space\."}.*\n\n$/,
  )
  stream.destroy()
  assert.equal(node.subscribers.size, 0)
  t.mock.timers.tick(10_000)
  assert.equal(made, 6)
})

test('a comment every 15 s keeps the connection alive', (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] })
  const stream = eventsOf(new FakeNode()).open()
  textOf(stream)
  t.mock.timers.tick(14_750)
  assert.equal(textOf(stream), '')
  t.mock.timers.tick(250)
  assert.equal(textOf(stream), ':\n\n')
  t.mock.timers.tick(15_000)
  assert.equal(textOf(stream), ':\n\n')
  stream.destroy()
})

test('a client that connects later gets the current state', (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] })
  const node = new FakeNode()
  const events = eventsOf(node)
  const first = events.open()
  node.leaderView = null
  const second = events.open()
  assert.match(textOf(second), /^retry: 1000\n\nevent: leader\ndata: {"leader":null,"term":3}\n\n/)
  assert.equal(node.subscribers.size, 1)
  first.destroy()
  assert.equal(node.subscribers.size, 1)
  second.destroy()
  assert.equal(node.subscribers.size, 0)
})
