// The order of `cluster restore` and `cluster recover`, their repeats, and the losses that they announce.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { PlanStep } from '../../../src/cli/cluster/plan/plan.ts'
import { failingAt, founded, refuses, succeeds } from './model/founded.ts'
import { fatalZone } from './model/machine.ts'
import type { Command, Site } from './model/site.ts'

const restore = { verb: 'restore' } as const
const recover = { verb: 'recover' } as const

test('a restore holds all nodes and empties the others first, and its repeat keeps later writes', async () => {
  const site = await founded()
  assert.match(
    (await succeeds(site, restore)).changes,
    /^n1 hold, n2 hold, n3 hold, n2 set-aside, n3 set-aside, n1 begin/,
  )
  site.world.write()
  assert.deepEqual((await succeeds(site, restore)).steps, [])
})

test('a repeated restore says that the old cluster has run on', async () => {
  const site = await founded()
  await site.run(restore, failingAt('set-aside'))
  await refuses(site, /is held by/)
  for (const machine of site.world.machines) machine.reboot()
  site.world.write()
  assert.match((await succeeds(site, restore)).output, /has run on since your first try/)
})

test('a restore announces the loss of writes that only old directories hold', async () => {
  const site = await founded()
  await site.run(restore, failingAt('begin'))
  site.machine('n1').loseDisk()
  assert.match((await succeeds(site, restore)).output, /LOSES/)
})

test('a repeated restore takes over the correction of a setting with which the nodes did not start', async () => {
  const site = await founded()
  site.draft.settings.ZONE = fatalZone
  assert.equal((await site.run(restore)).end, 'failed')
  site.draft.settings.ZONE = 'a'
  await succeeds(site, restore)
})

test('an undo brings the writes back, and warns of those that the present cluster has inherited', async () => {
  const site = await founded()
  const { acknowledged } = site.world
  await succeeds(site, restore)
  site.world.write()
  await succeeds(site, { ...recover, from: 'n1' })
  assert.match(
    (await succeeds(site, { ...recover, from: `n2/${site.machine('n2').old[0]?.name}` })).output,
    /Earlier writes/,
  )
  assert.deepEqual(site.world.acknowledged, acknowledged)
})

/** Runs the command, and returns whether it has told its source to begin paused. */
async function pauses(site: Site, command: Command): Promise<boolean | undefined> {
  let isUndo: boolean | undefined
  site.mistake = {
    plans(plan) {
      for (const { action } of plan.stages.flat())
        if (action.type === 'begin' && action.source.kind === 'recover') isUndo = action.source.isUndo
      return plan
    },
  }
  await succeeds(site, command)
  return isUndo
}

test('an undo begins paused, also from current files that the restore has not reached', async () => {
  const site = await founded()
  await succeeds(site, restore)
  assert.equal(await pauses(site, { ...recover, from: `n2/${site.machine('n2').old[0]?.name}` }), true)
  site.giveUp('n3')
  await succeeds(site, { ...restore, gone: ['n3'] })
  site.machine('n3').reboot()
  assert.equal(await pauses(site, { ...recover, from: 'n3' }), true)
})

test('a recovery of the present cluster pauses nothing, even if an interruption has set its source aside', async () => {
  const site = await founded(5)
  const gone = ['n1', 'n4', 'n5']
  site.world.laggard = site.machine('n2')
  site.world.write()
  for (const id of gone) site.giveUp(id)
  await site.run({ ...recover, from: 'n2', gone }, failingAt('begin'))
  assert.equal(site.machine('n3').data, null, 'only an old directory has the longest log')
  assert.equal(await pauses(site, { ...recover, gone }), false)
  const named = await founded()
  for (const id of ['n2', 'n3']) named.giveUp(id)
  assert.equal(await pauses(named, { ...recover, from: 'n1', gone: ['n2', 'n3'] }), false)
})

test('a recovery continues the longest log, and a gone machine may return with its old data', async () => {
  const site = await founded(5)
  const gone = ['n1', 'n4', 'n5']
  site.world.laggard = site.machine('n2')
  site.world.write()
  for (const id of gone) site.giveUp(id)
  assert.match(
    (await succeeds(site, { ...recover, gone })).output,
    /n3: RECOVER.*reached only n1 or n4 or n5.*SWITCH OFF/s,
  )
  site.replace('n4')
  site.replace('n5')
  site.machine('n1').reboot()
  assert.match(site.status(), /The data on n1 is from before.*cluster apply/)
  assert.match((await succeeds(site)).changes, /^n1 set-aside/)
})

test('a needless recovery does not wait for a node that was removed', async () => {
  const site = await founded()
  site.draft.entry('n3').isRemoved = true
  await succeeds(site)
  site.machine('n3').reboot()
  site.draft.entry('n3').isRemoved = false
  assert.deepEqual((await succeeds(site, recover)).steps, [])
})

test('without a majority, the status advises a plain recovery before it lists what an undo would bring back', async () => {
  const site = await founded()
  await succeeds(site, restore)
  assert.doesNotMatch(site.status(), /--gone|missing machines/)
  for (const id of ['n1', 'n2']) site.giveUp(id)
  assert.match(site.status(), /NO WRITES.*cluster recover --gone n1,n2\n.*Only to UNDO.*--from n3\/old-/s)
})

test('`apply` does not advise releasing the nodes once a restore has emptied some', async () => {
  const site = await founded()
  await site.run(restore, failingAt('set-aside'))
  await refuses(site, /--release/)
  await site.run(restore, failingAt('begin'))
  await refuses(site, /finish it first/)
})

test('the plan of a restore appears once, and only its count is corrected after the nodes have stopped', async () => {
  const site = await founded()
  const { world } = site
  const { output, questions } = await site.run(
    { ...restore, backup: 'copies' },
    {
      betweenStages() {
        // Another machine ends up with the longest log.
        world.laggard = site.machine('n1')
        world.write()
      },
    },
  )
  assert.equal(questions, 1)
  assert.deepEqual(output.match(/^(Plan|Further|Keeps|LOSES|Loses|A detail|The nodes have stopped)/gm), [
    ...['Plan', 'Keeps', 'LOSES'],
    'The nodes have stopped',
  ])
  assert.match(output, /^LOSES every write after 2030-\S+ \(entry \d+\): at least 1 /m)
})

test('a restore asks again if, after the nodes have stopped, it would lose the writes of another cluster', async () => {
  const site = await founded()
  let plans = 0
  site.mistake = { plans: (plan) => ({ ...plan, ...(plan.loss && { loss: { ...plan.loss, scope: `${plans++}` } }) }) }
  assert.equal((await site.run(restore)).questions, 2)
})

test('a dry run says that it has sent no backup, and --verbose adds the details', async () => {
  const site = await founded()
  const dryRun = { ...restore, backup: 'copies', dryRun: true }
  assert.match((await succeeds(site, { ...dryRun, verbose: true })).output, /A detail.*whether n1 can load it\./s)
  const beyond = { ...dryRun, until: String(site.world.acknowledged.at(-1)) }
  assert.match((await succeeds(site, beyond)).output, /or has the log up to \d+/)
  assert.match((await succeeds(site, { ...beyond, dryRun: false })).changes, /begin/)
})

test('a new cluster begins above the files that are not sent', async () => {
  const site = await founded()
  for (const _ of [1, 2]) site.world.produce()
  const [first, last] = site.world.production.map((each) => each.last.index)
  let above = 0
  const skips = ({ action }: PlanStep) => {
    if (action.type === 'begin') above = action.above.index
    return false
  }
  await site.run({ ...restore, backup: 'production', until: String(first) }, { skips })
  assert.equal(above, last)
})

test('a plan that sets up a new machine says what its afterBackup needs', async () => {
  const site = await founded()
  const needs = /new machine \(n2\) needs .*allow-copies\.sh.*rclone's configuration/
  site.replace('n2')
  assert.doesNotMatch((await succeeds(site, { dryRun: true })).output, needs)
  site.draft.afterBackup = '#!copy'
  for (const command of [restore, {}]) assert.match((await succeeds(site, { ...command, dryRun: true })).output, needs)
  await succeeds(site)
  assert.doesNotMatch((await succeeds(site, restore)).output, /allow-copies/)
})
