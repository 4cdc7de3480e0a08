// A call for many jobs keeps its deadline, although one attempt may take all of its time.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { test } from 'node:test'
import { createClient } from '../../../../../src/js/client/client.ts'

test('a repeated attempt asks only for the time that is left', async (t) => {
  const timeoutsMs: number[] = []
  const server = createServer((request, response) => {
    const timeout = new URL(request.url ?? '', 'http://localhost').searchParams.get('timeout')
    const isFirst = timeoutsMs.push(Number.parseInt(timeout ?? '', 10)) === 1
    const problem = { status: 503, code: 'no-leader', outcome: 'not_applied', detail: 'No leader is known.' }
    response.writeHead(isFirst ? 503 : 200, { 'content-type': `application/${isFirst ? 'problem+' : ''}json` })
    setTimeout(() => response.end(JSON.stringify(isFirst ? problem : { count: 0 })), 20)
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const raft = createClient({ url: `http://127.0.0.1:${(server.address() as AddressInfo).port}` })
  t.after(async () => {
    await raft.close()
    server.close().closeAllConnections()
  })
  await raft.queue('mails').retryAll()
  const [first, second = Number.NaN] = timeoutsMs
  assert.equal(first, 30_000)
  assert.ok(second < 30_000, `${timeoutsMs}`)
})
