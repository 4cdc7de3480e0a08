// Chosen histories for the checker of the status. `npm run sim -- --status` runs random ones.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { orInSoak } from '../../../tools/variants.ts'
import { type Plot, runPlot } from '../history.ts'

/** Returns how often the checker has demanded a problem. */
async function play(plot: Partial<Plot>, count: 'demands' | 'criticalDemands' = 'demands'): Promise<number> {
  return (await run(plot))[count]
}

async function run(plot: Partial<Plot>) {
  const usual = { seed: 1, members: 3, learners: 0, receiver: 'durable', faults: [], calmMs: 1000 } as const
  const { violation, ...result } = await new Promise<ReturnType<typeof runPlot>>((resolve) =>
    setImmediate(() => resolve(runPlot({ ...usual, ...plot }))),
  )
  assert.equal(violation, null, `${violation?.invariant}: ${violation?.message}`)
  return result
}

const plots: Readonly<Record<string, Partial<Plot>>> = {
  'applications that print a warning before their results': { seed: 3, faults: [['noisy-application', 'all']] },
  'workers that hang': { members: 1, faults: [['hanging-workers', 'all']] },
  'a node that is down': { faults: [['dead-node', 'other']] },
}
const morePlots: typeof plots = {
  'a follower whose forwarded writes vanish': { faults: [['black-hole', 'other']] },
  'failing commands on a node that also keeps crashing': {
    seed: 634_681_674,
    receiver: 'none',
    calmMs: 3000,
    faults: [
      ['noisy-application', 'other'],
      ['crashing-node', 'other'],
    ],
  },
  'a listener that is down': { receiver: 'listener', faults: [['dead-application', 'other']] },
  'an instance whose results differ': { faults: [['wrong-application', 'leader']] },
}
for (const [name, plot] of Object.entries({ ...plots, ...orInSoak({}, morePlots) }))
  test(`the status shows ${name}, and is clean after healing`, async () => {
    assert.ok((await play(plot)) > 0, 'the users have not noticed the fault')
  })

test('listeners that are down are a critical problem for callers that wait for them', async () => {
  const faults = [['dead-application', 'all']] as const
  assert.ok((await play({ seed: 2, receiver: 'listener', callersWait: true, faults }, 'criticalDemands')) > 0)
})

test('a node that keeps crashing holds no job for so long that the users notice', async () => {
  assert.equal(await play({ receiver: 'none', faults: [['crashing-node', 'leader']], calmMs: 3000 }), 0)
})

// Seed 175698160: the learner stayed with that follower, and got its snapshots in place of the commands.
test("a learner's listener misses no command when the disk of its source fills up", async () => {
  await play({
    seed: 2,
    members: 4,
    learners: 1,
    receiver: 'listener',
    faults: [['filled-disk', 'other']],
    calmMs: 3000,
  })
})

test('the warning about commands that a listener has really missed on a full disk may outlast the healing', async () => {
  const faults = [
    ['dead-application', 'leader'],
    ['filled-disk', 'leader'],
  ] as const
  const { excuses } = await run({ receiver: 'listener', faults, calmMs: 3000 })
  assert.ok(excuses.includes('listener gap'), 'the listener has missed nothing')
})

const calmMinutes = orInSoak(2, 10)
test(`${calmMinutes} minutes of load without a fault give no warning`, async () => {
  assert.equal(await play({ calmMs: calmMinutes * 60_000 }), 0)
})
