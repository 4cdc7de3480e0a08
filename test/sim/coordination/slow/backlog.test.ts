// A backlog of families fills a small store while no worker runs. It must then drain within the reserve, although
// nodes and workers crash, and nodes continue from snapshots. `SEED=1 RUNS=100 npm test -- sim/coordination` runs more.

import assert from 'node:assert/strict'
import type { TransactionChange } from '../../../../src/server/store/commands/transaction.ts'
import { soakTest } from '../../../tools/variants.ts'
import { backlogSituations } from '../../model/findings.ts'
import { calmProfile, Scene } from '../../scene.ts'
import type { Random } from '../../world/random.ts'
import { Applications } from '../applications.ts'
import { Beliefs } from '../beliefs.ts'
import { groupNames, isApplied, isRefused, queueNames, Stage, storeCommand } from '../stage.ts'
import { isReadByParent, waitsForMessage, workflowJson } from '../workflow-producer.ts'

/** A family grows by less than an eighth of this. */
const maxStoreBytes = 64_000
const entriesPerSnapshot = 30
const drainWithinMs = 300_000

soakTest('random backlogs of families drain within the bound, in spite of crashes', async () => {
  const from = Number(process.env.SEED ?? 1)
  const reached = new Set<string>()
  for (let seed = from; seed < from + Number(process.env.RUNS ?? 1); seed++) {
    const calm = calmProfile(3)
    const profile = {
      ...calm,
      seed,
      raft: { ...calm.raft, maxLogEntries: 0 },
      snapshots: { ...calm.snapshots, threshold: entriesPerSnapshot },
      limits: { ...calm.limits, maxStoreBytes },
    }
    const situations = await Scene.play(profile, drain).catch((cause) => {
      throw new Error(`The backlog fails. To repeat it, set SEED=${seed} RUNS=1`, { cause })
    })
    for (const situation of situations) reached.add(situation)
  }
  if (process.env.RUNS !== undefined) return
  for (const situation of [...backlogSituations, 'family became the lead', 'message ended its wait'])
    assert.ok(reached.has(situation), situation)
})

/** Returns the situations that the history has reached. */
function drain(scene: Scene): readonly string[] {
  const { world, members, invariants } = scene
  const { model } = invariants
  const random = world.random('backlog')
  const stage = new Stage(world, members, invariants)
  // All handlers succeed, so nothing stays of a job.
  stage.isHealed = true
  scene.until('the cluster has its limit', () => model.maxBytes === maxStoreBytes)
  const added = fill(scene, stage, random)
  let peakBytes = 0
  scene.watchers.push({
    committed: () => {
      peakBytes = Math.max(peakBytes, model.sizeBytes)
    },
  })
  const beliefs = new Beliefs(stage)
  scene.watchers.push(beliefs)
  const applications = new Applications(stage, beliefs)
  void applications.supervise()
  void interfere(stage, random)
  void crash(stage, applications, random)
  scene.until('a backlog drains', () => queueNames.every((name) => model.queue(name).open.length === 0), drainWithinMs)
  assert.ok(peakBytes <= 1.25 * maxStoreBytes, `The store took ${peakBytes} bytes`)
  const done = queueNames.flatMap((name) => model.queue(name).ended).filter(({ end }) => end?.outcome === 'done')
  assert.equal(done.filter(({ json }) => json.startsWith('"workflow')).length, added)
  assert.ok(invariants.snapshots.installed > 0, 'No node has installed a snapshot')
  return Object.keys(world.situations)
}

/** Adds workflows until the store refuses one. Returns their number. */
function fill(scene: Scene, stage: Stage, random: Random): number {
  const leader = scene.untilManaged()
  for (let added = 0; ; added++) {
    const add: TransactionChange = {
      op: 'add',
      queue: random.pick(queueNames),
      json: workflowJson(stage, random, '.'.repeat(1500)),
      group: random.pick([undefined, undefined, ...groupNames]),
    }
    const [answer] = scene.result(
      stage.propose(leader, [storeCommand({ op: 'transactions', list: [{ changes: [add] }] })]),
    )
    assert.ok(isApplied(answer))
    if (isRefused(answer, 'store-full')) return added
  }
}

/** Sends messages to jobs that wait for them, and deletes children whose parents have read them. */
async function interfere(stage: Stage, random: Random): Promise<void> {
  const { model } = stage
  for (;;) {
    await stage.sleep(random.exponential(1000))
    const jobs = random.shuffled(queueNames.flatMap((name) => [...model.queue(name).jobs.values()]))
    const job = jobs.find((one) => waitsForMessage(one) || isReadByParent(model, one))
    if (job === undefined) continue
    const { queue, id } = job
    const change: TransactionChange = waitsForMessage(job)
      ? { op: 'send', queue, id, name: 'paid', json: '1' }
      : { op: 'delete-job', queue, id }
    await stage.propose(random.pick(stage.members), [
      storeCommand({ op: 'transactions', list: [{ changes: [change] }] }),
    ])
  }
}

async function crash(stage: Stage, applications: Applications, random: Random): Promise<void> {
  for (let count = 0; count < 6; count++) {
    await stage.sleep(random.between(500, 5000))
    if (random.chance(0.3)) random.shuffled(applications.all)[0]?.owner.die()
    const member = random.pick(stage.members)
    member.crash()
    // The others compact their logs meanwhile.
    const awayUntil = stage.invariants.commitIndex + 3 * entriesPerSnapshot
    for (let waits = 0; waits < 20 && stage.invariants.commitIndex < awayUntil; waits++) await stage.sleep(250)
    member.start()
  }
}
