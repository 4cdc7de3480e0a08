// The example for SQLite of docs/webhooks/databases.md, with a file of 200 MB.

import assert from 'node:assert/strict'
import { copyFileSync, readFileSync, statSync } from 'node:fs'
import { DatabaseSync } from 'node:sqlite'
import { test } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import { RecipeCluster } from '../../../../tools/apps/recipes/recipe-cluster.ts'
import { fileOf, installStock, stockCommand } from '../../../../tools/apps/recipes/stock.ts'

const rows = 250_000

/** Gives each founder the database of a long life under version 1. */
function fill(cluster: RecipeCluster): void {
  const db = new DatabaseSync(fileOf(cluster, 'n1'))
  db.exec(`
    CREATE TABLE raft (position INTEGER NOT NULL, version INTEGER NOT NULL) STRICT;
    INSERT INTO raft VALUES (0, 1);
    CREATE TABLE stock (article TEXT PRIMARY KEY, count INTEGER NOT NULL) STRICT;
    WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < ${rows})
    INSERT INTO stock SELECT format('%09d', n) || hex(randomblob(175)), n FROM numbers;
  `)
  db.close()
  assert.ok(statSync(fileOf(cluster, 'n1')).size > 200e6)
  for (const id of ['n2', 'n3']) copyFileSync(fileOf(cluster, 'n1'), fileOf(cluster, id))
}

test('a database of 200 MB reaches a new machine, and is migrated under load, in less than 150 MB', async (t) => {
  const cluster = await RecipeCluster.start(t, 4, stockCommand, 3, { SNAPSHOT_THRESHOLD: '1000000' })
  const peaks: number[] = []
  async function stop(id: string): Promise<void> {
    const status = readFileSync(`/proc/${cluster.get(id).application.pid}/status`, 'utf8')
    peaks.push(Number(/^VmHWM:\s+(\d+) kB/m.exec(status)?.[1]) * 1024)
    await cluster.killApplication(id)
  }
  fill(cluster)
  await installStock(cluster, 1)
  for (const id of ['n1', 'n2', 'n3']) cluster.startApplication(id)

  let [count, isOver] = [0, false]
  const move = { article: 'bolt', by: 1, user: 'ada' }
  const load = (async () => {
    while (!isOver) {
      await cluster.client('n1').propose(move, { wait: 'committed', timeoutMs: 120_000 })
      count++
      await new Promise((resolve) => setTimeout(resolve, 20))
    }
  })()
  t.after(() => {
    isOver = true
  })
  const untilMore = (goal = count + 20) => Promise.race([load, until('more commands', () => count >= goal)])
  const ready = (id: string) =>
    until(`the instance of ${id}`, () =>
      cluster
        .client(id)
        .barrier()
        .catch(() => null),
    )

  await untilMore()
  for (const id of ['n1', 'n2', 'n3']) await ready(id)
  for (const id of ['n1', 'n2']) await cluster.client(id).snapshot({ timeoutMs: 120_000 })
  await stop('n3')
  await cluster.processes.kill('n3')
  await cluster.client('n1').removeMember('n3', { timeoutMs: 60_000 })
  cluster.processes.start('n4')
  cluster.startApplication('n4')
  await ready('n4')

  const members = ['n1', 'n2', 'n4']
  await installStock(cluster, 2)
  for (const id of members) {
    await stop(id)
    cluster.startApplication(id)
    await ready(id)
    await untilMore()
  }
  await cluster.shows('n1', 'version 2', ({ machine }) => machine?.version === 2)
  await untilMore()
  isOver = true
  await load

  assert.match(await cluster.runShell('raft-sidecar compare --timeout 60s'), /all instances are equal/)
  for (const id of members) {
    await ready(id)
    await stop(id)
    using db = new DatabaseSync(fileOf(cluster, id))
    const found = db.prepare(
      "SELECT count, changed_by, (SELECT count(*) FROM stock) AS rows FROM stock WHERE article = 'bolt'",
    )
    assert.deepEqual({ ...found.get() }, { count, changed_by: 'ada', rows: rows + 1 }, id)
  }
  t.diagnostic(`The peaks of the applications' memory, in MB: ${peaks.map((bytes) => Math.round(bytes / 1e6))}`)
  assert.ok(Math.max(...peaks) < 150e6, String(peaks))
})
