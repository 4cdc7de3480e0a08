// An operator follows the advice about a dump that does not fit, and takes every position from the message. Afterwards,
// each acknowledged command is in the database once, or in a dump that the advice has said to keep.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { succeed } from '../../../../tools/cluster/backup-operator.ts'
import { type Dump, startListenerSite } from '../../../../tools/cluster/listener-site.ts'

function fittingIn(message: string): { first: number; last: number } {
  const [, first, last] = /fits if its position is (?:between (\d+) and )?(\d+)/.exec(message) ?? assert.fail(message)
  return { first: Number(first ?? last), last: Number(last) }
}

/** The oldest of these dumps that the message promises to fit. */
function chooseDump(message: string, dumps: readonly Dump[]): Dump {
  const { first, last } = fittingIn(message)
  return dumps.find(({ position }) => first <= position && position <= last) ?? assert.fail(message)
}

test('a dump that is too old is replaced by a later one, or by the database of a working member', async (t) => {
  const site = await startListenerSite(t, 2)
  const dumps = [await site.order('a'), await site.order('b')]
  const old = dumps[0] as Dump
  await site.backUp()
  dumps.push(await site.order('c'), await site.order('d'))
  await succeed(site.node, 'snapshot', site.backups, '--log-only')
  await site.loseMachine()

  const refusal = await site.refusalOf(site.backups, '--listener-at', `${old.position}`)
  assert.match(refusal, /is too old, or from another history\. Keep that dump\..* Load a later dump\./)
  const later = chooseDump(refusal, dumps)
  site.load(later)
  await site.restore(site.backups, '--listener-at', `${later.position}`)
  await site.assertRows(['a', 'b', 'c', 'd'])

  site.load(old, 'n2')
  site.cluster.start('n2')
  const advice = await site.untilAdvised(/is too old.* Load a copy of the database of n1, or a later dump\./, 'n2')
  assert.match(advice, /or a later dump\. As a last resort, a restore with --listener-at/)
  site.load(site.dump('n1'), 'n2')
  await site.order('e')
  for (const id of ['n1', 'n2']) await site.assertRows(['a', 'b', 'c', 'd', 'e'], id)
})

test('a repeated restore makes the only dump fit, and the saved listing has the commands that it loses', async (t) => {
  const site = await startListenerSite(t)
  await site.backUp()
  const old = await site.order('a')
  await site.order('b')
  await site.backUp()
  await site.loseMachine()
  site.load(old)
  await site.restore(site.backups)
  for (const name of ['c', 'd']) await succeed(site.node, 'propose', `"${name}"`, '--wait', 'committed')

  const advice = await site.untilAdvised(/is too old, or from another history/)
  assert.doesNotMatch(advice, /a copy of/)
  const [, position = ''] = /--listener-at (\d+) may fit, but it LOSES every write/.exec(advice) ?? assert.fail(advice)
  const listing = await succeed(site.node, 'commands', '--no-follow', '--after', `${fittingIn(advice).last}`, '--json')
  await site.restore(site.backups, '--replace', '--listener-at', position)
  await site.assertRows(['a', 'b'])
  for (const line of listing.trim().split('\n')) {
    const { command, key } = JSON.parse(line)
    await succeed(site.node, 'propose', JSON.stringify(command), '--key', key)
  }
  await site.assertRows(['a', 'b', 'c', 'd'])
})

test('a dump that is newer than the restored log keeps the commands that only it has', async (t) => {
  const site = await startListenerSite(t)
  await site.order('a')
  await site.backUp()
  const newer = await site.order('b', 'c')
  await site.loseMachine()

  const refusal = await site.refusalOf(site.backups, '--listener-at', `${newer.position}`)
  assert.match(
    refusal,
    /may be the only copy of some commands\. Keep that dump\..* To keep them, see "If no dump fits"/,
  )
  assert.doesNotMatch(refusal, /earlier dump/)
  site.load(newer)
  await site.restore(site.backups)
  await succeed(site.node, 'propose', '"d"', '--wait', 'committed')
  const advice = await site.untilAdvised(/is newer than the restored log, or from another history/)
  assert.match(advice, /keep a dump of that database\..* To keep them, see "If no dump fits"/)
  site.load({ ...newer, position: fittingIn(advice).last, positionTimestamp: null })
  await site.assertRows(['a', 'b', 'c', 'd'])
})

test('a dump from a history that was given up is kept, and a dump from this history takes its place', async (t) => {
  const site = await startListenerSite(t)
  await site.backUp()
  const before = await site.order('a')
  const givenUp = await site.order('wrong', 'b')
  await site.restore(site.backups, '--replace', '--until', `${before.position}`, '--listener-at', '0')
  site.load(before)
  await site.order('c')
  await site.cluster.kill('n1', 'SIGTERM')
  await succeed(site.node, 'recover', site.node.dataDir, '--replace', '--accept-loss')
  site.load(givenUp)
  site.cluster.start('n1')

  const advice = await site.untilAdvised(/Its database is from another history/)
  assert.match(advice, /keep a dump of that database\..* To give those commands up, load a dump from this history\./)
  const { first, last } = fittingIn(advice)
  assert.ok(first < givenUp.position && givenUp.position < last)
  assert.deepEqual(site.dump().rows, ['a', 'wrong', 'b'])
  site.load(chooseDump(advice, [before]))
  await site.assertRows(['a', 'c'])
})
