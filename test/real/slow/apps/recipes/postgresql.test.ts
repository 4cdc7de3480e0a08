// The example for PostgreSQL of docs/webhooks/databases.md, beside one real node.

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { Webhook } from 'standardwebhooks'
import { until } from '../../../../../scripts/harness/until.ts'
import { page, recipe, startService } from '../../../../tools/apps/recipes/comments-service.ts'
import { whyNoPostgresql } from '../../../../tools/apps/recipes/postgresql-server.ts'
import { nextSecret, printedBlocks, secret } from '../../../../tools/apps/recipes/recipe-cluster.ts'
import { command } from '../../../../tools/cluster/command.ts'

const route = /^app\.post\('\/raft\/commands'.*?^}\)$/ms.exec(recipe)?.[0] ?? assert.fail('The example has no listener')
const withLibrary = recipe.replace(route, () => printedBlocks(page, 'js')[0])

test('the recipe for PostgreSQL works', { skip: whyNoPostgresql }, async (t) => {
  const { cluster, instances } = await startService(t, 1)
  const [{ node, application, database, url, call, restart, isHealthy, write, read }] = instances
  const texts = async () => (await until(read)).map(({ text }) => text)
  const emptyDatabase = () => database.query('DELETE FROM comments; UPDATE raft SET position = 0, timestamp = NULL')

  await t.test('the commands of the page add one comment, even when they are repeated', async () => {
    const script = (printedBlocks(page, 'sh')[1] ?? assert.fail('No commands')).replaceAll('http://127.0.0.1:8080', url)
    const run = () => promisify(execFile)('bash', ['-ec', script], { env: { PATH: process.env.PATH } })
    for (const _ of [1, 2]) await until(async () => /^{"id":\d+}\[.*"Hello"/.test((await run()).stdout))
    assert.deepEqual(await texts(), ['Hello'])
  })

  await t.test('no JSON stops the listener', async () => {
    const longPage = Array.from({ length: 5000 }, (_, at) => at).join('')
    const values = [null, '\0', { page: 'home', text: {} }, { page: '\0', text: '' }, { page: longPage, text: '' }]
    const largest = { page: 'large', text: 'x'.repeat(2 ** 20 - 100) }
    const bodies = [...values, largest].map((value) => JSON.stringify(value))
    for (const body of [...bodies, '1e999', '['.repeat(500) + ']'.repeat(500)]) {
      const options = { method: 'POST', headers: { 'content-type': 'application/json' }, body }
      const response = await fetch(`${node.apiUrl}/v1/commands?wait=delivered&timeout=60s`, options)
      assert.equal(response.status, 200, await response.text())
    }
    await until(() => write("a\0b\ud83d'😀", 'odd'))
    assert.deepEqual(await texts(), ['Hello', "a\ufffdb\ufffd'😀"])
  })

  await t.test(
    'users that wait for the listener hold no connection, and a stopped database loses nothing',
    async () => {
      const before = await texts()
      const blocker = await database.connect()
      await blocker.query('BEGIN; SELECT FROM raft FOR UPDATE')
      const added = Array.from({ length: 30 }, (_, at) => `crowd-${at}`)
      const writes = added.map((text) => until(() => write(text)))
      const waiters = () => database.query("SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock'")
      await until('the listener to wait in its transaction', async () => (await waiters()).length > 0)
      // These wait until their timeout. If they held connections meanwhile, the pool would open all ten.
      assert.deepEqual(new Set(await Promise.all(added.map(read))), new Set([null]))
      const connections = await database.query("SELECT FROM pg_stat_activity WHERE backend_type = 'client backend'")
      assert.ok(connections.length < 10, `${connections.length} connections`)
      await database.stop()
      assert.equal((await call('/healthz')).status, 500)
      await database.start()
      await Promise.all([...writes, until(isHealthy)])
      assert.deepEqual((await texts()).sort(), [...before, ...added].sort())
    },
  )

  await t.test('a database that went back answers no stale read, and is refilled without a command', async () => {
    const before = await texts()
    await emptyDatabase()
    assert.deepEqual(await texts(), before)
  })

  await t.test('the listener starts and receives with the two secrets of a rotation', async () => {
    const before = await texts()
    await restart(recipe, `${nextSecret} ${secret}\n`)
    await until(() => write('rotated'))
    assert.deepEqual(await texts(), [...before, 'rotated'])
  })

  await t.test('the library of the page can replace the route, and refills the database too', async () => {
    const before = await texts()
    await restart(withLibrary)
    await emptyDatabase()
    await until(() => write('library'))
    assert.deepEqual(await texts(), [...before, 'library'])
    await restart(recipe)
    await until(isHealthy)
  })

  // From here on, the test takes the place of the node.
  await cluster.kill(node.id)

  await t.test('a signed batch takes effect once, and a repeat learns the position and its timestamp', async () => {
    await emptyDatabase()
    const [index, timestamp] = [Number.MAX_SAFE_INTEGER, '2030-01-01T08:00:00.123Z']
    const body = JSON.stringify({ after: 0, commands: [{ index, timestamp, command: { page: 'home', text: 'far' } }] })
    function deliver(key: string) {
      const now = new Date()
      const headers = {
        'webhook-id': 'batch',
        'webhook-timestamp': String(Math.floor(now.getTime() / 1000)),
        'webhook-signature': new Webhook(key).sign('batch', now, body),
      }
      return call('/raft/commands', { method: 'POST', headers, body })
    }
    assert.equal((await deliver(`whsec_${btoa('another secret')}`)).status, 401)
    const answers = await Promise.all([secret, secret, secret].map(deliver))
    const conflict = `409 ${JSON.stringify({ position: index, positionTimestamp: timestamp })}`
    assert.deepEqual(answers.map(({ status, body }) => `${status} ${body}`).sort(), ['204 ', conflict, conflict])
    assert.deepEqual(await database.query('SELECT id FROM comments'), [{ id: String(index) }])
  })

  for (const [name, program] of Object.entries({ 'plain listener': recipe, library: withLibrary }))
    await t.test(`the ${name} passes check-hooks`, async () => {
      await restart(program)
      await until(isHealthy)
      await emptyDatabase()
      const options = ['--allow-reset', '--timeout-ms', '60000', '--command', '{"page":"home","text":"number {n}"}']
      const { exitCode, out, error } = await command(
        node,
        'check-hooks',
        '--listener',
        `${url}/raft/commands`,
        ...options,
      )
      assert.equal(exitCode, 0, out + error)
      assert.match(out, / 0 failed, 0 skipped/)
    })

  assert.deepEqual([...application.surprises, ...cluster.surprises], [])
})
