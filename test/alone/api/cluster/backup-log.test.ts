// Tests the route GET /v1/backups/log. Its permissions are tested in roles.test.ts.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createClient } from '../../../../src/js/client/client.ts'
import { startApi } from '../../../tools/api/running-api.ts'

const records = Buffer.from([0, 255, 10, 13])

test('the route passes the index and the wish for a majority on, and answers with the page', async (t) => {
  const { node, port, send } = await startApi(t)
  node.readLogPage = async (from, isConfirmed) => ({ records, termId: 2 ** 47, through: from + 1, isConfirmed })
  const { status, headers } = await send('GET', '/v1/backups/log?from=18105056438546')
  assert.deepEqual(
    [status, headers['content-type'], headers['raft-log-through'], headers['raft-log-confirmed']],
    [200, 'application/octet-stream', '18105056438547', 'true'],
  )
  const client = createClient({ url: `http://127.0.0.1:${port}` })
  t.after(() => client.close())
  for (const confirm of [true, false]) {
    const page = await client.downloadLog(0, { confirm })
    assert.deepEqual(page, { records, termId: 2 ** 47, through: 1, isConfirmed: confirm })
  }
})

test('a missing or wrong parameter is refused by name', async (t) => {
  const { send } = await startApi(t)
  for (const query of ['', 'from=', 'from=-1', 'from=1.5', 'from=9007199254740992', 'from=1&confirm=maybe']) {
    const { status, json } = await send('GET', `/v1/backups/log?${query}`)
    assert.equal(status, 400, query)
    assert.match(String(json.detail), query.includes('confirm') ? /confirm/ : /from/)
  }
})
