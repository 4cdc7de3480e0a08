// The check of a restored state against the header raft-length.

import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { readdirSync } from 'node:fs'
import { createServer, request as httpRequest } from 'node:http'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { type TestContext, test } from 'node:test'
import express, { type RequestHandler } from 'express'
import { freePorts } from '../../../../../scripts/harness/ports.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import type { HooksOptions, RestoredState } from '../../../../../src/js/client/hooks.ts'
import { defineMachine } from '../../../../../src/js/machine/machine.ts'
import { temporaryDirectory } from '../../../../tools/apps/temporary-directory.ts'
import { problem, scene } from '../../../../tools/client/client-kit.ts'
import { deliver, positionOf } from '../../../../tools/client/hook-kit.ts'
import { hooksOf, type Serve, type Served, served, servers } from '../../../../tools/client/hook-servers.ts'

type Read = (state: RestoredState) => Promise<Buffer>

const readAll: Read = (state) => state.bytes()
const readFirstByte: Read = async (state) => {
  let first = Buffer.alloc(0)
  for await (const part of state) {
    first = Buffer.from(part.subarray(0, 1))
    break
  }
  return first
}
const readers: readonly (readonly [read: Read, result: string])[] = [
  [readAll, 'state'],
  [(state) => buffer(Readable.from(state)), 'state'],
  [readFirstByte, 's'],
  [async () => Buffer.from('unread'), 'unread'],
]

/** An application at position 3. */
async function start(t: TestContext, serve: Serve, read: Read) {
  const seen = { calls: 0, state: Buffer.from('old') as Buffer }
  const app = await serve(t, {
    apply: () => null,
    snapshot: () => seen.state,
    restore: async (state) => {
      seen.calls++
      seen.state = await read(state)
    },
  })
  await deliver(app, 0, [3])
  return { app, seen }
}

function behind(middleware: RequestHandler): Serve {
  return (t: TestContext, options: HooksOptions) => {
    const { hooks, errors } = hooksOf(options)
    return served(t, createServer(express().put('/raft/snapshot', middleware).use('/raft', hooks)), '/raft', errors)
  }
}

function put(app: Served, length: number | string, body: Buffer | Readable) {
  const headers = { 'raft-position': '9', 'raft-length': String(length), 'content-type': 'application/octet-stream' }
  return app.send('PUT', '/snapshot', { headers, body })
}

const withLength = (text: string) => Buffer.from(text)
const inChunks = (text: string) => Readable.from([...text].map((letter) => Buffer.from(letter)))

for (const [name, serve] of servers) {
  test(`with ${name}, only a state of the announced length is restored, however the application reads it`, async (t) => {
    for (const frame of [withLength, inChunks]) {
      for (const [read, result] of readers) {
        const { app, seen } = await start(t, serve, read)
        for (const body of ['', 'stat', 'states']) {
          const { status, text } = await put(app, 5, frame(body))
          assert.equal(status, 400)
          assert.match(text, new RegExp(` ${body.length} bytes have arrived, but raft-length is 5\\.`))
        }
        for (const length of ['', 'five', '-5', '5, 5'])
          assert.match((await put(app, length, frame('state'))).text, /raft-length is not a number/)
        const unmeasured = { headers: { 'raft-position': '9' }, body: frame('state') }
        assert.match((await app.send('PUT', '/snapshot', unmeasured)).text, /raft-length is not a number/)
        assert.deepEqual([seen.calls, await positionOf(app), app.errors], [0, 3, []])
        assert.equal((await put(app, 5, frame('state'))).status, 204)
        assert.deepEqual([String(seen.state), await positionOf(app)], [result, 9])
        assert.equal((await put(app, 0, frame(''))).status, 204)
      }
    }
  })

  test(`with ${name}, the answers forbid compression`, async (t) => {
    const { app } = await start(t, serve, readAll)
    for (const { headers } of [await deliver(app, 3, [4]), await app.send('POST', '/snapshot')])
      assert.equal(headers['cache-control'], 'no-transform')
  })
}

const shortening: RequestHandler = async (request, _response, next) => {
  request.body = (await buffer(request)).subarray(0, 2)
  next()
}
const losses: readonly (readonly [what: string, middleware: RequestHandler, leftBytes: number])[] = [
  ['drops the body', (request, _response, next) => void request.resume().on('end', next), 0],
  ['decodes the body', express.text({ type: () => true }), 0],
  ['keeps a part of the body', shortening, 2],
]
for (const [what, middleware, leftBytes] of losses) {
  test(`the hooks refuse a state after a middleware that ${what}`, async (t) => {
    const { app, seen } = await start(t, behind(middleware), readAll)
    const { status, text } = await put(app, 5, withLength('state'))
    assert.equal(status, 400)
    assert.match(text, new RegExp(` ${leftBytes} bytes have arrived, but raft-length is 5\\. Mount the hooks before`))
    assert.deepEqual([seen.calls, await positionOf(app)], [0, 3])
  })
}

test('the hooks restore a state that a body parser has kept', async (t) => {
  const { app, seen } = await start(t, behind(express.raw({ type: () => true })), readAll)
  assert.equal((await put(app, 5, withLength('state'))).status, 204)
  assert.equal(String(seen.state), 'state')
})

test('a loop that stops early throws if the rest of the state never arrives', async (t) => {
  const { app, seen } = await start(t, servers[0]?.[1] as Serve, readFirstByte)
  const headers = { 'raft-position': '9', 'raft-length': 5, 'content-length': 5 }
  const request = httpRequest(`${app.url}/snapshot`, { method: 'PUT', headers }).on('error', () => {})
  request.write('sta')
  await until('restore to be called before the state is whole', () => seen.calls === 1)
  request.destroy()
  assert.deepEqual([await positionOf(app), String(seen.state)], [3, 'old'])
})

test('a large state in chunks is checked with or without a temporary directory, and leaves no file', async (t) => {
  const state = Buffer.alloc(33 * 1024 * 1024, randomBytes(1021))
  const directory = await temporaryDirectory(t)
  const { env } = process
  t.after(() => {
    process.env = env
  })
  for (const TMPDIR of [directory, join(directory, 'missing')]) {
    process.env = { ...env, TMPDIR }
    const { app, seen } = await start(t, servers[0]?.[1] as Serve, readAll)
    assert.equal((await put(app, state.length + 1, Readable.from([state]))).status, 400)
    assert.equal(seen.calls, 0)
    assert.equal((await put(app, state.length, Readable.from([state]))).status, 204)
    assert.ok(seen.state.equals(state))
    assert.deepEqual(readdirSync(directory), [])
  }
})

test('a machine of defineMachine refuses a valid snapshot of another length', async (t) => {
  const { sidecar } = await scene(t, [problem(503, 'no-leader')])
  const [port = 0] = await freePorts(1)
  const definition = defineMachine({ state: () => ({}), commands: { nothing() {} } })
  const machine = await definition.start({ port, url: sidecar.url, secret: null, onError: () => {} })
  t.after(() => machine.close())
  const [url, body] = [`http://127.0.0.1:${port}/raft`, '{"machine":1}\n']
  for (const [length, status, position] of [
    [body.length + 1, 400, 0],
    [body.length, 204, 9],
  ]) {
    const headers = { 'raft-position': '9', 'raft-length': String(length) }
    assert.equal((await fetch(`${url}/snapshot`, { method: 'PUT', headers, body })).status, status)
    assert.equal(Object(await (await fetch(`${url}/position`)).json()).position, position)
  }
})
