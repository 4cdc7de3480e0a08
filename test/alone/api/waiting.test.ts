// The API of a node that has not found its cluster yet.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { until } from '../../../scripts/harness/until.ts'
import { createWaitingApi } from '../../../src/server/api/waiting.ts'
import { openEvents } from '../../tools/api/event-source.ts'
import { portOf } from '../../tools/api/running-api.ts'

test('a node without a cluster says why it waits, and does not make an EventSource give up', async (t) => {
  const listen = { host: '127.0.0.1', port: 0 }
  const options = { listen, statusListen: null, openFileLimit: () => 1_024 }
  const api = createWaitingApi(options, () => 'This node waits for n2.')
  t.after(() => api.close())
  const port = portOf((await api.listen()).api)
  const response = await fetch(`http://127.0.0.1:${port}/v1/kv`)
  assert.equal(response.status, 503)
  assert.match(await response.text(), /"detail":"This node waits for n2\."/)
  assert.equal((await fetch(`http://127.0.0.1:${port}/livez?verbose`, { method: 'OPTIONS' })).status, 200)
  const stream = await openEvents(t, port, '/v1/kv')
  assert.equal(stream.response.statusCode, 200)
  await until('the stream ends', stream.ended)
  assert.equal(stream.text(), 'retry: 1000\n\n')
})
