// Hooks without GET /position, over HTTP. An empty batch asks /apply for the position, and only a 409 counts.

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { until } from '../../../scripts/harness/until.ts'
import { Webhook } from '../../../src/server/delivery/http/webhook.ts'
import { realClock, startServer } from '../../tools/delivery/test-server.ts'
import { entry } from '../../tools/entries.ts'
import { watch } from '../node/watched.ts'
import { commands, Saved, setUpWith } from './kit.ts'

type Answer = readonly [status: number, body?: object]

/** Delivers the commands 2 and 3. An entry of `answers` replaces a route of correct hooks. */
async function deliver(t: TestContext, answers: Record<string, Answer>) {
  const app = { position: 0, applied: [] as number[], bodies: [] as string[], answers }
  function route(url: string, body: string): Answer {
    if (url === '/position') return [200, { position: app.position }]
    const batch: { after: number; commands: { index: number }[] } = JSON.parse(body)
    if (batch.after !== app.position) return [409, { position: app.position }]
    app.applied.push(...batch.commands.map(({ index }) => index))
    app.position = app.applied.at(-1) ?? 0
    return [204]
  }
  const server = await startServer(({ url = '' }, body, response) => {
    if (url === '/apply') app.bodies.push(body.toString())
    const [status, answer] = app.answers[url] ?? route(url, body.toString())
    response.writeHead(status).end(JSON.stringify(answer))
  })
  const hooks = new Webhook({ url: server.url, cluster: 'orders', node: 'n1', clock: realClock })
  const positionHook = new Saved(false)
  const { log, clock, delivery, start } = setUpWith(hooks, { positionHook })
  t.after(() => Promise.all([hooks.close(), server.stop()]))
  log.append(entry({ term: 3, index: 1, kind: 'noop' }), ...commands(2, 3))
  start()
  delivery.commit(3)
  const runUntil = (isDone: () => boolean) => until(String(isDone), () => clock.advance(500).then(isDone))
  return { app, delivery, positionHook, runUntil }
}

const emptyBatch = '{"cluster":"orders","node":"n1","after":1,"probe":true,"commands":[]}'

for (const status of [404, 405, 501])
  test(`hooks that answer ${status} for the position are refilled after a restart, before a barrier passes`, async (t) => {
    const { app, delivery, positionHook, runUntil } = await deliver(t, { '/position': [status] })
    await runUntil(() => delivery.appliedIndex === 3)
    assert.deepEqual([app.bodies[0], delivery.blocked, positionHook.saved], [emptyBatch, null, true])
    Object.assign(app, { position: 0, applied: [] })
    await delivery.confirm()
    assert.ok(delivery.appliedIndex < 3)
    await runUntil(() => delivery.appliedIndex === 3)
    assert.deepEqual(app.applied, [2, 3])
  })

const addHook = /to an empty batch, and has no position hook: add GET \/position/
const wrongAnswers: readonly [Answer, RegExp][] = [
  [[204], addHook],
  [[200, { results: [], position: 0 }], addHook],
  [[400], addHook],
  [[409, { position: '0' }], addHook],
  [[500], addHook],
  [[409, { position: 1 }], /has saved the "after" of an empty batch: set its position/],
  [[404], /an apply hook was not found: check the path of APP_URL/],
]

for (const [answer, advice] of wrongAnswers)
  test(`the answer ${JSON.stringify(answer)} to an empty batch stops commands and barriers until a deployment`, async (t) => {
    const { app, delivery, positionHook, runUntil } = await deliver(t, { '/position': [404], '/apply': answer })
    const confirmation = watch(delivery.confirm())
    await runUntil(() => app.bodies.length >= 3)
    assert.match(delivery.blocked ?? '', advice)
    assert.deepEqual(
      [[...new Set(app.bodies)], confirmation.state, positionHook.saved],
      [[emptyBatch], 'pending', false],
    )
    app.answers = {}
    await runUntil(() => delivery.appliedIndex === 3)
    assert.deepEqual([app.applied, confirmation.state, delivery.blocked], [[2, 3], 'resolved', null])
  })
