// The example for PostgreSQL loses all its machines, and comes back from a dump and a backup directory.

import assert from 'node:assert/strict'
import { mkdir, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import { newestVersion } from '../../../../../src/common/cluster-version.ts'
import { recipe, startService } from '../../../../tools/apps/recipes/comments-service.ts'
import { whyNoPostgresql } from '../../../../tools/apps/recipes/postgresql-server.ts'
import { command } from '../../../../tools/cluster/command.ts'

test('after the loss of all data, each database holds every order from before the last copy once', {
  skip: whyNoPostgresql,
}, async (t) => {
  const { cluster, instances } = await startService(t, 2)
  const [first, second = first] = instances
  await until('the newest version', async () => (await cluster.status('n1'))?.clusterVersion === newestVersion)
  const backups = join(cluster.directory, 'backups')
  await mkdir(backups)
  async function succeed(...words: string[]): Promise<void> {
    const { exitCode, out, error } = await command(first.node, ...words)
    assert.equal(exitCode, 0, out + error)
  }

  const acknowledged: string[] = []
  let isLost = false
  t.after(() => {
    isLost = true
  })
  const traffic = instances.map(async ({ node, write }) => {
    for (let count = 0; !isLost; count++) {
      const order = `${node.id}-${count}`
      if ((await until(async () => isLost || (await write(order)))) !== true) acknowledged.push(order)
    }
  })
  function moreOrders() {
    const goal = acknowledged.length + 10
    return until('more orders', () => acknowledged.length >= goal)
  }
  async function dump(name: string) {
    await moreOrders()
    const path = join(cluster.directory, name)
    await second.database.run('pg_dump', '--file', path)
    const [, position = ''] = /^COPY public\.raft .*\n1\t(\d+)\t/m.exec(await readFile(path, 'utf8')) ?? []
    await moreOrders()
    return { path, position }
  }

  const tooOld = await dump('old.sql')
  await succeed('snapshot', backups, '--keep', '48', '--with-log')
  const fitting = await dump('fitting.sql')
  await succeed('snapshot', backups, '--keep', '48', '--with-log')
  await moreOrders()
  const promised = [...acknowledged]
  await succeed('snapshot', backups, '--log-only')
  const tooNew = await dump('new.sql')

  isLost = true
  await Promise.all(traffic)
  for (const { node, application, database } of instances) {
    await Promise.all([cluster.kill(node.id), application.stop()])
    await rm(node.dataDir, { recursive: true })
    await database.query('DROP TABLE comments, raft')
  }

  for (const { position } of [tooOld, tooNew]) {
    const { exitCode, error } = await command(first.node, 'restore', backups, '--listener-at', position)
    assert.equal(exitCode, 65, error)
    assert.match(error, new RegExp(`from ${position}\\. Nothing was changed\\. .* fits if its position is between`))
  }
  await succeed('restore', backups, '--listener-at', fitting.position)
  for (const { node, database, restart } of instances) {
    await database.run('psql', '--set', 'ON_ERROR_STOP=1', '--file', fitting.path)
    await restart(recipe)
    cluster.start(node.id)
  }

  // A user repeats an order that the dump lacks. Its key is back too.
  await until(() => first.write(promised.at(-1) as string))
  await until(() => second.write('restored'))
  const [orders = [], others] = await Promise.all(instances.map(({ read }) => until(read)))
  assert.deepEqual(others, orders)
  const texts = orders.map(({ text }) => text)
  assert.equal(new Set(texts).size, texts.length)
  assert.deepEqual(texts.filter((text) => promised.includes(text)).sort(), promised.sort())
  assert.equal(texts.at(-1), 'restored')
})
