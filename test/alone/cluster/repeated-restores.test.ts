// A repeated `cluster restore` only finishes, whatever has arrived in its directory. Other restores still go back.

import assert from 'node:assert/strict'
import { resolve } from 'node:path'
import { test } from 'node:test'
import type { PlanStep } from '../../../src/cli/cluster/plan/plan.ts'
import { failingAt, founded, refuses, succeeds } from './model/founded.ts'
import type { Command, Site } from './model/site.ts'

const fromCopies = { verb: 'restore', backup: 'copies' } as const
const refresh = { verb: 'restore', backup: 'production' } as const

/** A restored cluster, whose own copy with a new write has arrived. */
async function restored(command: Command = fromCopies): Promise<Site> {
  const site = await founded()
  site.world.produce()
  await succeeds(site, command)
  site.world.write()
  site.world.copy()
  return site
}

async function onlyFinishes(site: Site, command: Command): Promise<void> {
  const { cluster } = site.world
  const { output } = await succeeds(site, command)
  assert.equal(site.world.cluster, cluster)
  assert.match(output, RegExp(`NOT gone back.*--again ${cluster}\\.`))
}

async function goesBack(site: Site, command: Command): Promise<readonly number[]> {
  assert.match((await succeeds(site, command)).changes, /begin/)
  return site.world.acknowledged
}

for (const command of [fromCopies, { verb: 'restore' }, { verb: 'restore', backup: '0' }] as const)
  test(`a repeat of ${JSON.stringify(command)} keeps the writes, and --again goes back once`, async () => {
    const site = await restored(command)
    await onlyFinishes(site, command)
    const again = { ...command, again: site.world.cluster }
    assert.deepEqual(await goesBack(site, again), [])
    site.world.write()
    site.world.copy()
    await onlyFinishes(site, again)
    await onlyFinishes(site, command)
    assert.deepEqual(await goesBack(site, { ...command, again: site.world.cluster }), [])
  })

test('--again with the id of another cluster is refused', async () => {
  await refuses(await restored(), /Cannot give up the cluster c0: the machines hold c/, { ...fromCopies, again: 'c0' })
})

test('a repeat keeps the writes when a late copy of the old cluster has arrived, which --until can reach', async () => {
  const site = await founded()
  const { acknowledged } = site.world
  await succeeds(site, fromCopies)
  site.world.copies.splice(3, 9, ...site.machine('n1').old)
  await onlyFinishes(site, fromCopies)
  await onlyFinishes(site, { ...fromCopies, backup: `${resolve('copies')}/` })
  assert.deepEqual(await goesBack(site, { ...fromCopies, until: String(acknowledged.at(-1)) }), acknowledged)
})

test('a repeat on new machines keeps the writes when a late copy arrives after an interruption', async () => {
  const site = await founded()
  const late = site.machine('n1').data ?? assert.fail()
  for (const id of ['n1', 'n2', 'n3']) site.replace(id)
  await site.run(fromCopies, failingAt('n2 release'))
  site.world.copies.push(late)
  await onlyFinishes(site, fromCopies)
  site.world.copy()
  await onlyFinishes(site, fromCopies)
})

test("a repeat keeps the writes when the files have only the new cluster's copies by now", async () => {
  for (const command of [fromCopies, { verb: 'restore', backup: '0' }] as const) {
    const site = await restored(command)
    site.world.copies.splice(0, site.world.copies.length - 1)
    await onlyFinishes(site, command)
  }
})

test("a point or a file within the new cluster's life is a new restore", async () => {
  const site = await restored()
  const { acknowledged } = site.world
  site.world.write()
  assert.deepEqual(await goesBack(site, { ...fromCopies, until: String(acknowledged.at(-1)) }), acknowledged)
  site.world.write()
  site.world.copy()
  await goesBack(site, { verb: 'restore', backup: String(site.world.copies.length - 1) })
})

test('a staging cluster is refreshed whenever production has written since the last refresh', async () => {
  const site = await founded()
  const { production } = site.world
  for (const _ of [1, 2]) {
    site.world.produce()
    assert.deepEqual(await goesBack(site, refresh), production.at(-1)?.writes)
    await onlyFinishes(site, refresh)
  }
})

test("a repeat with a late copy of other machines' earlier writes is refused, and names the --until", async () => {
  const site = await founded()
  const { production } = site.world
  for (const _ of [1, 2]) site.world.produce()
  const late = production.pop() ?? assert.fail()
  await goesBack(site, refresh)
  production.push(late)
  await refuses(site, RegExp(`has already run.* --until ${late.last.index}\\.$`), refresh)
  await goesBack(site, { ...refresh, again: site.world.cluster })
  assert.equal(founding(site).index, production[0]?.last.index)
  assert.deepEqual(await goesBack(site, { ...refresh, until: String(late.last.index) }), late.writes)
})

test('a repeat is refused if the old cluster was only cut off, and both clusters have written on', async () => {
  const site = await founded()
  const fromBucket = { verb: 'restore', backup: 'bucket' } as const
  site.world.copies.length = 0
  site.world.produce()
  await goesBack(site, fromBucket)
  site.world.produce()
  site.world.write()
  site.world.copy()
  await refuses(site, /rival histories/, fromBucket)
})

test('a repeat is refused once the machine with the record is lost, until --again decides', async () => {
  for (const command of [fromCopies, { verb: 'restore' }, { verb: 'restore', backup: '0' }] as const) {
    const site = await restored(command)
    site.replace('n1')
    await succeeds(site)
    await refuses(site, /Cannot tell whether this restore has already run/, command)
    await goesBack(site, { ...command, again: site.world.cluster })
  }
})

test('a record of release 0.10 is recognised by its digest, and its repeat with other files is refused', async () => {
  const site = await founded()
  await succeeds(site, fromCopies)
  site.world.copies.length = 3
  const n1 = site.machine('n1')
  const { choice = '' } = n1.data?.origin ?? {}
  n1.data = n1.data && { ...n1.data, origin: { choice, gone: [] } }
  await onlyFinishes(site, fromCopies)
  site.world.copy()
  await refuses(site, /Cannot tell whether/, fromCopies)
})

/** The entry at which the running cluster began, and the flags that its restore got. */
function founding({ world }: Site) {
  const { choice = '', restored } =
    world.machines.find(({ data, isGone }) => data?.origin && !isGone)?.data?.origin ?? {}
  const [, , , listenerAt, paused] = JSON.parse(choice)
  return { index: restored?.last.index, listenerAt, paused }
}

for (const plain of [fromCopies, { verb: 'restore' }, { verb: 'restore', backup: '0' }] as const) {
  const name = JSON.stringify(plain)

  for (const paused of [true, false])
    test(`a repeat of ${name} that leaves out --listener-at or --${paused ? '' : 'no-'}paused keeps the writes`, async () => {
      const site = await restored({ ...plain, listenerAt: 0, paused })
      for (const flags of [{}, { listenerAt: 0 }, { paused }]) await onlyFinishes(site, { ...plain, ...flags })
    })

  test(`${name} tells the machine whether to pause, and pauses unless it has --no-paused`, async () => {
    for (const flags of [{}, { paused: true }, { paused: false }]) {
      const site = await founded()
      const sent: unknown[] = []
      const skips = ({ action }: PlanStep) => {
        if (action.type === 'begin' && action.source.kind === 'restore') sent.push(action.source.paused)
        return false
      }
      await site.run({ ...plain, ...flags }, { skips })
      assert.deepEqual([sent, founding(site).paused], [[flags.paused !== false], flags.paused !== false])
    }
  })

  test(`${name} with other flags and --again returns to the recorded entry, once`, async () => {
    const site = await restored(plain)
    const { index } = founding(site)
    for (const flags of [{ listenerAt: 2 }, { listenerAt: 1 }, { paused: false }, {}]) {
      const again = { ...plain, ...flags, again: site.world.cluster }
      assert.deepEqual(await goesBack(site, again), [])
      assert.deepEqual(founding(site), { index, listenerAt: null, paused: true, ...flags })
      site.world.write()
      site.world.copy()
      for (const repeat of [again, { ...plain, again: again.again }, { ...plain, ...flags }, plain])
        await onlyFinishes(site, repeat)
      await refuses(site, /Cannot give up the cluster/, { ...again, listenerAt: 3 })
    }
  })

  test(`${name} with another --listener-at and --again goes back once, wherever it is interrupted`, async () => {
    for (const step of ['n2 hold', 'n3 set-aside', 'n1 begin', 'n1 release', 'n2 release']) {
      const site = await restored({ ...plain, listenerAt: 2 })
      const first = founding(site)
      const again = { ...plain, listenerAt: 1, again: site.world.cluster }
      assert.equal((await site.run(again, failingAt(step))).end, 'failed')
      if (step.endsWith('release')) await onlyFinishes(site, again)
      else await goesBack(site, again)
      assert.deepEqual(founding(site), { ...first, listenerAt: 1 })
    }
  })

  test(`${name} with an added or changed flag is a new restore without --again`, async () => {
    const site = await restored(plain)
    for (const flags of [{ listenerAt: 0 }, { listenerAt: 1 }, { paused: false }])
      await goesBack(site, { ...plain, ...flags })
  })
}

test('another --listener-at with --again returns to the recorded entry on new machines, despite a late copy', async () => {
  const site = await founded()
  const late = site.machine('n1').data ?? assert.fail()
  for (const id of ['n1', 'n2', 'n3']) site.replace(id)
  await goesBack(site, fromCopies)
  const first = founding(site)
  site.world.copies.push(late)
  await goesBack(site, { ...fromCopies, listenerAt: 1, again: site.world.cluster })
  assert.deepEqual(founding(site), { ...first, listenerAt: 1 })
})

test('a staging cluster is also refreshed by a command that leaves out --no-paused, and pauses', async () => {
  const site = await restored({ ...refresh, paused: false })
  site.world.produce()
  assert.deepEqual(await goesBack(site, refresh), site.world.production.at(-1)?.writes)
  assert.equal(founding(site).paused, true)
})
