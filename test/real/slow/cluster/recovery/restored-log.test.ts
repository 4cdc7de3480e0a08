// The commands that a restore keeps for listeners stay useful: for a machine that joins late, and after a restart.

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { buildPreviousRelease, whyNoPreviousRelease } from '../../../../../scripts/harness/previous-release.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { succeed } from '../../../../tools/cluster/backup-operator.ts'
import { startListenerSite } from '../../../../tools/cluster/listener-site.ts'

/** The restored cluster has kept the commands b and c, which the returned dump lacks. */
async function startRestored(t: TestContext, size: number, settings = {}) {
  const site = await startListenerSite(t, size, settings)
  const dump = await site.order('a')
  await site.backUp()
  await site.order('b', 'c')
  await site.backUp()
  await site.loseMachine()
  site.load(dump)
  await site.restore(site.backups, '--listener-at', `${dump.position}`)
  await site.assertRows(['a', 'b', 'c'])
  return { site, dump }
}

test('a machine that joins after many snapshots continues from its dump, and an erasure shortens the log', async (t) => {
  const { site, dump } = await startRestored(t, 2, { SNAPSHOT_THRESHOLD: '10', MAX_LOG_ENTRIES: '5' })
  const { cluster, node } = site
  const status = () => until('a status', () => cluster.status('n1'))
  const rows = ['a', 'b', 'c']
  for (let round = 0; round < 4; round++) {
    const names = Array.from({ length: 15 }, (_, at) => `order ${round}.${at}`)
    await site.order(...names)
    rows.push(...names)
    await succeed(node, 'snapshot')
  }
  site.load(dump, 'n2')
  cluster.start('n2')
  await site.assertRows(rows, 'n2')
  for (const id of ['n1', 'n2']) assert.doesNotMatch(await site.untilAdvised(/accepts writes/, id), /log.grows/)

  const { lastIndex } = await status()
  await succeed(node, 'snapshot', '--erase')
  assert.ok((await status()).firstIndex > lastIndex)
  const { position } = await site.order(...rows.slice(0, 10))
  await until('an ordinary compaction', async () => {
    await site.order('filler')
    return (await status()).firstIndex > position
  })
})

/** Restores one backup, which keeps no commands. Only the returned dump fits it. */
async function startFromBackup(t: TestContext) {
  const site = await startListenerSite(t)
  const dump = await site.order('a')
  const backup = await site.backUp()
  await site.loseMachine()
  site.load(dump)
  await site.restore(backup)
  return { site, dump }
}

test('the dump of a restored backup still fits after a restart from a later snapshot', async (t) => {
  const { site, dump } = await startFromBackup(t)
  await site.order('b')
  await succeed(site.node, 'snapshot')
  await site.cluster.kill('n1', 'SIGTERM')
  site.load(dump)
  site.cluster.start('n1')
  await site.assertRows(['a', 'b'])
})

test('the dump of a restored backup fits a later backup, if the only command in between was skipped', async (t) => {
  const { site, dump } = await startFromBackup(t)
  // A listener at an unusable position takes no command.
  site.load({ ...dump, position: 1 })
  const { index } = JSON.parse(await succeed(site.node, 'propose', '"poison"', '--wait', 'committed', '--json'))
  await succeed(site.node, 'skip', `${index}`, '--timeout', '60s')
  const backup = await site.backUp()
  await succeed(site.node, 'restore', backup, '--replace', '--dry-run', '--listener-at', `${dump.position}`)
})

test('the previous release refuses a restored directory, and this release still delivers its commands', {
  skip: whyNoPreviousRelease(),
}, async (t) => {
  const release = await buildPreviousRelease()
  const { site, dump } = await startRestored(t, 1)
  const { cluster, node } = site
  await site.order('d')
  await succeed(node, 'snapshot')
  await cluster.kill('n1', 'SIGTERM')
  site.load(dump)
  cluster.start('n1', release.program)
  assert.equal(await cluster.exit('n1'), 65)
  await until('the reason', () => /Install the release of the other members/.test(node.log.join('')))
  cluster.start('n1')
  await cluster.serve()
  assert.deepEqual((await site.order('e')).rows, ['a', 'b', 'c', 'd', 'e'])
})
