// What holds for every log from cluster version 6 on. Each entry has its own seed, so a failure shrinks to a short log.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { newestVersion, since } from '../../../../src/common/cluster-version.ts'
import { unreadQueue } from '../../../../src/common/workflow.ts'
import { InvalidSnapshotError } from '../../../../src/server/base/errors.ts'
import { storeCommandProblem } from '../../../../src/server/store/command.ts'
import { jobStates } from '../../../../src/server/store/commands/job-changes.ts'
import type { Job } from '../../../../src/server/store/jobs/job.ts'
import type { Store } from '../../../../src/server/store/store.ts'
import { fc } from '../../../tools/fast-check.ts'
import { Random } from '../../../tools/random.ts'
import { DrivenStore, hourMs } from '../../../tools/store/driven-store.ts'
import { randomCommand, withOddValue } from '../../../tools/store/random-commands.ts'
import { linesOf, storeFrom, textOf } from '../../../tools/store/store-kit.ts'

const versions = fc.constantFrom(since.tables, since.shortTransactions, newestVersion, newestVersion)
const seeds = fc.array(fc.noShrink(fc.noBias(fc.nat())), { maxLength: 150, size: 'max' })

/** Checks a store after some entries. `later` has the randomness for further ones. */
function forAnyLog(check: (kit: DrivenStore, later: readonly Random[]) => Promise<void>): Promise<void> {
  const property = fc.property(versions, seeds, seeds, (version, before, after) => {
    const kit = new DrivenStore('s0')
    kit.run({ op: 'version', version })
    for (const seed of before) kit.runAny(new Random(seed))
    return check(
      kit,
      after.map((seed) => new Random(seed)),
    )
  })
  return fc.assert(property, { numRuns: Number(process.env.RUNS ?? 30) })
}

test('a copy does not change, and a store that is loaded from it continues like the original', () =>
  forAnyLog(async (kit, later) => {
    const { index, store } = kit
    const copy = store.copy()
    const before = await textOf(store)
    const results = later.map((random) => [kit.runAny(random), store.sizeBytes, store.isDue(store.now)])
    assert.deepEqual(linesOf(await textOf({ copy: () => copy })), linesOf(before))
    const loaded = await storeFrom(before, index)
    assert.deepEqual(
      kit.log.slice(index).map((entry) => [loaded.apply(entry), loaded.sizeBytes, loaded.isDue(loaded.now)]),
      results,
    )
    assert.deepEqual(linesOf(await textOf(loaded)), linesOf(await textOf(store)))
  }))

test('sweeps do all that is due, and a job that may start leads its group and has its unique key alone', () =>
  forAnyLog(async (kit, later) => {
    for (const random of later) {
      kit.runAny(random)
      // Each generation of a family may need a sweep.
      for (let sweeps = 0; sweeps < 6; sweeps++) kit.pass(0)
      assert.equal(kit.isDue, false)
      for (const { jobs, settings } of kit.store.queues.all()) {
        const open = (['waiting', 'delayed', 'running'] as const)
          .flatMap((state) => jobs.byState[state].all())
          .filter(({ details }) => !details.isAway)
        const isFirst = (job: Job) =>
          job.group === null || !open.some(({ group, sequence }) => group === job.group && sequence < job.sequence)
        const isFree = ({ id, group }: Job) =>
          !jobs.stopping.all().some((attempt) => attempt.id === id || (group !== null && attempt.group === group))
        const keys = open.flatMap(({ details }) => details.unique ?? [])
        assert.equal(new Set(keys).size, keys.length)
        assert.ok(jobs.byState.running.all().every(({ runs }) => kit.store.sessions.isOpen(runs.session ?? '')))
        if (settings.groupConcurrency > 1 || settings.groupRate !== null) continue
        const runs = (job: Job) =>
          job.group !== null && open.some((each) => each.group === job.group && each.state === 'running')
        const ready = open.filter((job) => job.state === 'waiting' && isFirst(job) && isFree(job) && !runs(job))
        const offered = [jobs.next(false)?.job, jobs.next(true)?.job, jobs.nextHeld].flatMap((job) => job ?? [])
        assert.ok(offered.every((job) => ready.includes(job)))
        assert.equal(
          Math.max(...offered.map(({ priority }) => priority)),
          Math.max(...ready.map(({ priority }) => priority)),
        )
      }
    }
  }))

test('when workers finish what they get, no job stays open and nothing stays of it', () =>
  forAnyLog(async (kit, later) => {
    for (const random of later) kit.runAny(random)
    for (const { id } of kit.store.sessions.all()) kit.end(id)
    kit.run({ op: 'limit-bytes', maxBytes: 1e9 })
    kit.run({ op: 'disk-full', isFull: false })
    kit.open('last')
    const inStates = (...states: readonly Job['state'][]) =>
      kit.store.queues
        .all()
        .flatMap(({ name, jobs }) =>
          states.flatMap((state) => jobs.byState[state].all().map((job) => ({ queue: name, job }))),
        )
    const names = ['q', 'r', unreadQueue]
    for (const queue of names) {
      kit.run({ op: 'configure', queue, settings: { paused: false } })
      kit.run({ op: 'work', queue, session: 'last', slots: 1 })
    }
    const open = () => inStates('waiting', 'delayed', 'running', 'blocked')
    for (let rounds = 3 * open().length + 9; rounds > 0; rounds--) {
      kit.pass(hourMs)
      for (const { queue, job } of inStates('blocked'))
        kit.transact([{ op: 'update-job', queue, id: job.id, unblock: true }])
      for (const { queue, job } of inStates('running'))
        kit.transact([{ op: 'finish', queue, id: job.id, token: job.runs.token, outcome: 'done' }])
    }
    assert.deepEqual(open(), [])
    if (kit.store.version < newestVersion) return
    for (const queue of names) kit.run({ op: 'delete-queue', queue })
    kit.end('last')
    kit.pass(hourMs)
    const { queues, families, links } = kit.store.copy().rows
    assert.deepEqual([queues, [...families], [...links], kit.store.queues.memory.bytes], [[], [], [], 0])
  }))

test('no command that a leader accepts makes the store throw, or changes in a snapshot', () =>
  forAnyLog(async (kit, later) => {
    for (const random of later) {
      const payload = Buffer.from(withOddValue(random, JSON.stringify(randomCommand(random, kit.store))))
      if (storeCommandProblem(payload, kit.store.version) !== null) continue
      kit.apply({ kind: 'store', payload })
    }
    assert.deepEqual(contentsOf(await storeFrom(await textOf(kit.store), kit.index)), contentsOf(kit.store))
  }))

test('a snapshot with an odd value is refused, or gives a store that works', () =>
  forAnyLog(async (kit, later) => {
    const { index } = kit
    const text = await textOf(kit.store)
    for (const random of later.slice(0, 30)) kit.runAny(random)
    for (const random of later.slice(0, 10)) {
      const loaded = await storeFrom(withOddValue(random, text), index).catch((error) =>
        assert.ok(error instanceof InvalidSnapshotError, error),
      )
      if (loaded === undefined) continue
      for (const entry of kit.log.slice(index)) loaded.apply(entry)
      await textOf(loaded)
    }
  }))

/** Everything that users see, without indexes. */
function contentsOf(store: Store) {
  const jobs = store.queues.all().flatMap((queue) => jobStates.flatMap((state) => queue.jobs.byState[state].all()))
  return {
    keys: [...store.list('', null)].map(({ key, valueJson }) => [key, valueJson]),
    claims: store.locks.all().map(({ lock, session, state }) => [lock, session, state]),
    jobs: jobs.map(({ id, state, json, runs }) => [id, state, json, runs.attempts, runs.session]),
    schedules: store.schedules.all(),
  }
}
