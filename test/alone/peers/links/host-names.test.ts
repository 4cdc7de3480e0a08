// Which address a node dials while the name server fails.

import assert from 'node:assert/strict'
import type { LookupFunction } from 'node:net'
import { test } from 'node:test'
import type { Caches } from '../../../../src/server/node/ports.ts'
import { HostNames } from '../../../../src/server/peers/links/host-names.ts'
import { Journal } from '../../../../src/server/peers/links/journal.ts'

/** A name server whose `answer` is an address, the code of an error, or null for silence. */
function scene() {
  const server = { answer: '10.0.0.2' as string | null, saves: [] as (object | null)[], warnings: [] as string[] }
  const lookup: LookupFunction = (_name, _options, callback) => {
    const { answer } = server
    if (answer?.startsWith('E')) callback(Object.assign(new Error(answer), { code: answer }), [])
    else if (answer !== null) callback(null, [{ address: answer, family: 4 }])
  }
  const caches: Caches = {
    found: () => server.saves.at(-1) ?? null,
    save: async (_name, value) => void server.saves.push(value),
    settled: async () => {},
  }
  const logger = { info() {}, warn: (_fields: object, sentence: string) => server.warnings.push(sentence) }
  return { server, start: () => new HostNames(lookup, new Journal(logger), caches) }
}

function find(names: HostNames): Promise<unknown> {
  return new Promise((resolve) => names.lookup('n2.test', {}, (error, address) => resolve(error?.code ?? address)))
}

test('the last address serves while the name server fails or is silent, also after a restart', async (t) => {
  const { server, start } = scene()
  const first = start()
  for (const _ of [1, 2]) assert.equal(await find(first), '10.0.0.2')
  await first.close()
  assert.equal(server.saves.length, 1)
  const names = start()
  server.answer = 'EAI_AGAIN'
  for (const _ of [1, 2]) assert.equal(await find(names), '10.0.0.2')
  assert.equal(server.warnings.length, 1)
  assert.equal(names.failureOf('n2.test:4000'), 'n2.test does not resolve (EAI_AGAIN)')
  server.answer = null
  t.mock.timers.enable({ apis: ['setTimeout'] })
  const found = find(names)
  t.mock.timers.tick(300)
  assert.equal(await found, '10.0.0.2')
  server.answer = '10.0.0.9'
  assert.equal(await find(names), '10.0.0.9')
  assert.equal(names.failureOf('n2.test:4000'), null)
})

test('a name that the name server does not know loses its address', async () => {
  const { server, start } = scene()
  const names = start()
  await find(names)
  server.answer = 'ENOTFOUND'
  assert.equal(await find(names), 'ENOTFOUND')
  await names.close()
  server.answer = 'EAI_AGAIN'
  assert.equal(await find(start()), 'EAI_AGAIN')
})

test('a node that has stopped saves no late answer', async () => {
  const { server, start } = scene()
  const names = start()
  await names.close()
  await find(names)
  await new Promise(setImmediate)
  assert.deepEqual(server.saves, [])
})
