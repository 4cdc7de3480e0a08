// The table and the relay of docs/jobs/outbox.md, with a real PostgreSQL.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ClusterProcesses } from '../../../../../scripts/harness/processes.ts'
import { createClient } from '../../../../../src/js/client/client.ts'
import { exactJson } from '../../../../../src/js/client/hooks.ts'
import { startPostgresql, whyNoPostgresql } from '../../../../tools/apps/recipes/postgresql-server.ts'
import { printedBlocks } from '../../../../tools/apps/recipes/recipe-cluster.ts'

const page = 'docs/jobs/outbox.md'

test('the relay adds one job for each row, also after a crash and beside another relay', {
  skip: whyNoPostgresql,
}, async (t) => {
  const database = await startPostgresql(t)
  const cluster = await ClusterProcesses.start({ size: 1 })
  t.after(() => cluster.close())
  const raft = createClient({ url: `http://127.0.0.1:${(await cluster.leader()).apiPort}` })
  t.after(() => raft.close())
  const [source] = /^async function relay.*?^}/ms.exec(printedBlocks(page, 'js')[0]) ?? []
  const relay = (pool: object) =>
    new Function('pool', 'raft', 'exactJson', `return (${source})()`)(pool, raft, exactJson)
  await database.query('CREATE TABLE orders (id int)')
  await database.query(printedBlocks(page, 'sql')[0])
  await database.query("INSERT INTO outbox (queue, data) SELECT 'mails', to_jsonb(n) FROM generate_series(1, 250) n")
  const [{ id }] = await database.query("SELECT id FROM outbox WHERE queue = 'receipts'")
  const large = `INSERT INTO outbox (queue, data) VALUES ('large', '{"order": 1234567890123456789}') RETURNING id`
  const [{ id: largeId }] = await database.query(large)

  const pools = [await database.connect(), await database.connect()]
  const query = (sql: string) => (sql.startsWith('DELETE') ? Promise.reject(new Error('crashed')) : pools[0].query(sql))
  await assert.rejects(relay({ query }), /crashed/)
  await Promise.all(pools.map(relay))

  assert.deepEqual(await database.query('SELECT * FROM outbox'), [])
  assert.deepEqual([await raft.queue('receipts').count(), await raft.queue('mails').count()], [1, 250])
  assert.deepEqual((await raft.queue('receipts').get(id))?.data, { order: 7 })
  assert.deepEqual((await raft.queue('large').get(largeId))?.data, { order: 1234567890123456789n })
})
