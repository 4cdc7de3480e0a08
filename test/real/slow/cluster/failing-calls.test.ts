// A real node whose calls keep failing is killed, and starts again.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { test } from 'node:test'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { createClient } from '../../../../src/js/client/client.ts'

test('after a restart, a node still reports the calls that have failed before it', async (t) => {
  let answers = true
  const listener = createServer((_, response) => answers && response.writeHead(500).end())
  await once(listener.listen(0, '127.0.0.1'), 'listening')
  t.after(() => listener.close().closeAllConnections())
  const APP_WEBHOOK_URL = `http://127.0.0.1:${(listener.address() as AddressInfo).port}/`
  const cluster = await ClusterProcesses.start({ size: 1, env: () => ({ APP_WEBHOOK_URL }) })
  t.after(() => cluster.close())
  const { id, apiUrl, dataDir } = await cluster.leader()
  await createClient({ url: apiUrl, onError() {} }).propose({ any: 'command' })
  const failing = async () => (await cluster.status(id))?.members[0]?.report?.failing ?? null
  await until('the report', failing)
  await until('its save', () => readFileSync(`${dataDir}/failing-calls`, 'utf8').includes('"verdict":{'))

  // The next process gets no answer, so it has no failures of its own.
  answers = false
  await cluster.kill(id)
  cluster.start(id)
  const { members } = await until('the next process', () => cluster.status(id))
  assert.match(members[0]?.report?.failing?.deliveries ?? '', /^\(before the node restarted\) .*500/)
})
