// NaN, Infinity and invalid dates never reach the sidecar as null, which would mean "no limit" or "the default".

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Client } from '../../../../../src/js/client/client.ts'
import { createHooks } from '../../../../../src/js/client/hooks.ts'
import { ok, scene } from '../../../../tools/client/client-kit.ts'

type Use = (client: Client, number: number) => unknown

const finite: Readonly<Record<string, Use>> = {
  attempts: (client, attempts) => client.queue('q').configure({ attempts }),
  maxRun: (client, maxRun) => client.queue('q').configure({ maxRun }),
  priority: (client, priority) => client.queue('q').add(1, { priority }),
  delay: (client, delay) => client.queue('q').addMany([1], { delay }),
  at: (client, number) => client.queue('q').add(1, { at: new Date(number) }),
  ttl: (client, ttl) => client.kv.set('k', 1, { ttl }),
  ifMatch: (client, ifMatch) => client.kv.delete('k', { ifMatch }),
  minIndex: (client, minIndex) => client.barrier({ minIndex }),
  after: (client, after) => client.watch({ after }),
  every: (client, every) => client.schedule('s', { every, command: 1 }),
  modifiedIndex: (client, modifiedIndex) => client.transaction({ if: [{ key: 'k', modifiedIndex }], then: [] }),
  token: (client, token) => client.transaction({ then: [{ finishJob: 'a', token }] }),
}
const unlimited: Readonly<Record<string, Use>> = {
  concurrency: (client, concurrency) => client.queue('q').configure({ concurrency }),
  timeoutMs: (client, timeoutMs) => client.propose(1, { timeoutMs }),
  graceMs: (client, graceMs) => client.queue('q').work(() => {}, { graceMs }),
  wait: (client, wait) => client.lock('a', () => {}, { wait }),
  maxBodyBytes: (_, maxBodyBytes) => createHooks({ apply: () => {}, secret: null, maxBodyBytes }),
}

test('an option that is not a usable number is refused by its name, before a request is sent', async (t) => {
  const { client, sidecar } = await scene(t, [ok({})])
  async function refuses(uses: typeof finite, number: number): Promise<void> {
    for (const [name, use] of Object.entries(uses)) {
      await assert.rejects(async () => use(client, number), { name: 'TypeError', message: new RegExp(`\`${name}: `) })
    }
  }
  for (const number of [Number.NaN, Number.NEGATIVE_INFINITY]) await refuses({ ...finite, ...unlimited }, number)
  await refuses(finite, Number.POSITIVE_INFINITY)
  await assert.rejects(client.status({ timeoutMs: '30s' as never }), /`timeoutMs: '30s'`: give a finite number/)
  assert.deepEqual(sidecar.requests, [])
})

test('a function as `onFailure` is refused, and not left out', async (t) => {
  const { client, sidecar } = await scene(t, [ok({})])
  const options = { onFailure: (() => {}) as never }
  await assert.rejects(client.queue('q').add(1, options), /function as `onFailure`/)
  await assert.rejects(async () => client.queue('q').configure(options), /function as `onFailure`/)
  assert.deepEqual(sidecar.requests, [])
})

test('Infinity removes a limit, and values of the application follow the rules of JSON', async (t) => {
  const { client, sidecar } = await scene(t, [ok({})])
  const forever = Number.POSITIVE_INFINITY
  await client.queue('q').configure({ concurrency: forever }, { timeoutMs: forever })
  await client.transaction({ then: [{ set: 'k', value: Number.NaN }] })
  assert.deepEqual(
    sidecar.requests.map(({ body }) => body),
    ['{"concurrency":null}', '{"then":[{"set":"k","value":null}]}'],
  )
})
