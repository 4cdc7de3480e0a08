// Three real nodes, each with the recipe's listener and its own PostgreSQL server, serve users through faults.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import { type Instance, recipe, startService } from '../../../../tools/apps/recipes/comments-service.ts'
import { whyNoPostgresql } from '../../../../tools/apps/recipes/postgresql-server.ts'
import { command } from '../../../../tools/cluster/command.ts'
import { commandsOf } from '../../../systemd/manual.ts'
import { Users } from './comments-users.ts'

const deadRelease = recipe.replace("from 'pg'", "from 'a-missing-package'")
const failingRelease = recipe.replace('INSERT INTO comments', 'INSERT INTO missing_table')

/**
 * Follows the section "Deploy", with its options for `status`. `afterRestart` runs before that check.
 * Returns where the deployment halted and what it printed, or null.
 */
async function deploy(instances: readonly Instance[], release: string, afterRestart = async () => {}) {
  const commands = commandsOf('Deploy')
  const options = /raft-sidecar status --instance orders (.*)$/m.exec(commands)?.[1] ?? assert.fail(commands)
  // A broken release would use up the whole default of a minute.
  const args = options.replace('--wait', release === recipe ? '--wait 3m' : '--wait 5s').split(' ')
  for (const { node, restart } of instances) {
    await command(node, 'transfer')
    await restart(release)
    await afterRestart()
    const { exitCode, out, error } = await command(node, 'status', ...args)
    if (exitCode !== 0) return `${node.id} exited with ${exitCode}: ${out}${error}`.replace(/\s+/g, ' ')
  }
  return null
}

test('three listeners with PostgreSQL serve users through a killed leader, a stopped database and broken releases', {
  skip: whyNoPostgresql,
}, async (t) => {
  const { cluster, instances } = await startService(t, 3)
  const [first, ...rest] = instances
  const without = (absent: Instance) => instances.filter((instance) => instance !== absent)
  const leader = async () => instances[cluster.sidecars.indexOf(await cluster.leader())] as Instance
  const users = new Users(instances)
  t.after(() => users.stop())
  await users.servedBy(instances)

  const killed = await leader()
  await cluster.kill(killed.node.id)
  await users.servedBy(without(killed))
  cluster.start(killed.node.id)
  await users.servedBy(instances)

  const stopped = await leader()
  await stopped.database.stop()
  await until('a leader that has a database', async () => (await leader()) !== stopped)
  await users.servedBy(without(stopped))
  await stopped.database.start()
  await users.servedBy(instances)
  assert.deepEqual(
    instances.flatMap(({ application }) => application.surprises),
    [],
  )

  // This release passes its health check, so only a command can show the fault.
  const halted = await deploy(instances, failingRelease, async () => {
    await until(first.isHealthy)
    await users.servedBy(rest)
    await until('a failed delivery', async () => (await cluster.status('n1'))?.diagnosis?.includes('missing_table'))
  })
  assert.match(String(halted), /^n1 exited with 1: .*missing_table/)
  assert.equal(await deploy([first], recipe), null)
  await users.servedBy(instances)

  assert.match(String(await deploy(instances, deadRelease)), /^n1 exited with 1/)
  await users.servedBy(rest)
  assert.equal(await deploy(instances, recipe), null)
  await users.servedBy(instances)

  t.diagnostic(await users.finish())
  for (const sql of ['SELECT * FROM comments ORDER BY id', 'SELECT * FROM raft']) {
    for (const { database } of rest) assert.deepEqual(await database.query(sql), await first.database.query(sql))
  }

  // Without users, only APP_HEALTH can show the fault.
  assert.match(String(await deploy(instances, deadRelease)), /^n1 exited with 1/)
  assert.deepEqual(cluster.surprises, [])
})
