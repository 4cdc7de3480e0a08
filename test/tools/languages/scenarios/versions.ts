// A job keeps its version, and is held when its handler leaves the path of earlier runs.

import assert from 'node:assert/strict'
import type { Call, Fields, Scope } from '../protocol.ts'
import { assertHas, type Scenarios, type Scene } from '../scene.ts'
import { assertHeld, hour, runStep, savedStep, suspend, suspended } from './steps.ts'

const nap = { name: 'nap', duration: hour }

/** Runs the job `a`, which has one attempt, through the step and into a sleep. */
async function asleepAfter(s: Scene, step: string): Promise<Call> {
  const { worker, attempt } = await s.running({ attempts: 1 })
  await runStep(attempt, step, 1)
  await suspend(attempt, 'sleep', nap)
  await s.jobWhen('a', 'delayed')
  return worker
}

async function deploy(s: Scene, options: Fields): Promise<Call> {
  await s.queue('stop')
  await s.hasSlots(0)
  return s.work(options)
}

/** Ends the sleep or the hold. */
async function wake(s: Scene, worker: Call): Promise<Scope> {
  await s.queue('update', { id: 'a', delay: 0 })
  return await worker.next()
}

/** Returns a run that has just got the error of its failed child, and a function that repeats the call. */
async function afterFailedChild(s: Scene) {
  const { worker, attempt } = await s.running()
  const queue = `${s.name}-children`
  const parts = { name: 'parts', jobs: [{ queue, data: 1 }] }
  await suspend(attempt, 'children', parts)
  const children = s.work({ queue })
  ;(await children.next()).end('fail', { message: 'sold out', retryIn: 'never' })
  const getFailure = (run: Scope) => assert.rejects(run.call('children', parts), { failed: [0] })
  const run = await worker.next()
  await getFailure(run)
  return { worker, children, parts, run, getFailure }
}

/** Ships the order, and then adds a step before that. `replay` repeats the calls that the run has made so far. */
async function assertGuarded(s: Scene, worker: Call, run: Scope, replay: (run: Scope) => Promise<unknown>) {
  await runStep(run, 'ship', 1)
  await suspend(run, 'sleep', { name: 'nap', duration: 1 })
  const next = await worker.next()
  await replay(next)
  await assert.rejects(savedStep(next, 'check-stock'), suspended)
  next.end('rethrow')
  await assertHeld(s, { step: 'check-stock' })
}

export const versions: Scenarios = {
  async 'a version that is not a positive integer is refused'(s) {
    await assert.rejects(s.work({ version: -1 }).next(), /has ended with .*version/i)
  },

  async 'a job has its version before its first work, and keeps it until it starts over'(s) {
    const { attempt } = await s.running({ minBackoff: hour }, { version: 2 })
    const step = attempt.begin('step', { name: 'charge' })
    const work = await step.next()
    assertHas(await s.job('a'), { workflowVersion: 2 })
    work.end('fail', { message: 'the bank is down' })
    await assert.rejects(step.value())
    attempt.end('rethrow')
    await s.jobWhen('a', 'delayed')
    const worker = await deploy(s, { version: 3 })
    const second = await wake(s, worker)
    assertHas(second.given, { version: 2 })
    second.end('fail', { message: 'wrong card', retryIn: 'never' })
    await s.jobWhen('a', 'failed')
    assertHas(await s.ask(`queues/${s.name}`), { oldestVersion: 2 })
    await s.queue('update', { id: 'a', data: 'another card' })
    await s.queue('retry', { id: 'a' })
    assertHas((await worker.next()).given, { version: 3 })
  },

  async 'a job keeps the default version 1 under a worker with a higher one'(s) {
    await asleepAfter(s, 'ship')
    assertHas((await wake(s, await deploy(s, { version: 2 }))).given, { version: 1 })
  },

  async 'a first sleep saves the version, and older workers give the job back to a newer one'(s) {
    const older = await s.start()
    const { attempt } = await s.running({ attempts: 1 }, { version: 2 })
    await suspend(attempt, 'sleep', nap)
    await s.jobWhen('a', 'delayed')
    for (const version of [1, undefined]) {
      const worker = await deploy(s, { version, slots: 9 })
      await s.queue('update', { id: 'a', delay: 0 })
      await assertHeld(s, { forNewerWorker: true })
      assert.deepEqual([worker.scopes, older.reports], [[], []])
    }
    await s.start()
    const newer = s.work({ version: 2 })
    await s.hasSlots(10)
    assertHas((await wake(s, newer)).given, { version: 2 })
  },

  async 'a new step without a new version holds the job, and starts no undo'(s) {
    const driver = await s.start()
    const second = await wake(s, await asleepAfter(s, 'ship'))
    await assert.rejects(savedStep(second, 'check-stock'), suspended)
    await assert.rejects(savedStep(second, 'refund'), suspended)
    second.end('return')
    await assertHeld(s, { step: 'check-stock', forNewerWorker: false })
    assertHas(await s.ask(`queues/${s.name}`), { held: 1 })
    await driver.until('the report', () => driver.reports.find((text) => /is held.*check-stock.*ship/s.test(text)))
  },

  async 'a release that asks what is saved repairs a forgotten version'(s) {
    const second = await wake(s, await asleepAfter(s, 'check-stock'))
    await suspend(second, 'children', { name: 'parts', jobs: [{ queue: `${s.name}-children`, data: 1 }] })
    await assertHeld(s, { step: 'parts' })
    assert.ok(!(await s.call('count', { queue: `${s.name}-children`, filter: {} })))
    const third = await wake(s, await deploy(s, { version: 2 }))
    for (const [name, isSaved] of Object.entries({ 'check-stock': true, nap: true, parts: false }))
      assert.equal(await third.call('saved', { name }), isSaved, name)
    await savedStep(third, 'check-stock')
    await third.call('sleep', nap)
    await runStep(third, 'ship', 2)
    third.end('return')
    assertHas(await s.jobWhen('a', 'done'), { held: null, attempts: 1 })
  },

  async 'a run that lacks a wait cannot return, fail finally or begin another wait'(s) {
    const worker = await asleepAfter(s, 'ship')
    const ends: ((run: Scope) => unknown)[] = [
      (run) => run.end('return'),
      (run) => run.end('fail', { message: 'a new rule', retryIn: 'never' }),
      (run) => run.end('throw', { message: 'a bug in the last attempt' }),
      (run) => suspend(run, 'waitFor', { name: 'paid', timeout: hour }),
    ]
    for (const end of ends) {
      const run = await wake(s, worker)
      await savedStep(run, 'ship')
      await end(run)
      await assertHeld(s, { step: end === ends.at(-1) ? 'paid' : 'nap' })
    }
  },

  async 'a run may skip nested steps'(s) {
    const { worker, attempt } = await s.running()
    const outer = attempt.begin('step', { name: 'checkout' })
    const work = await outer.next()
    await runStep(work, 'charge', 1)
    work.end('return')
    await outer.value()
    await suspend(attempt, 'sleep', { name: 'nap', duration: 1 })
    const second = await worker.next()
    await savedStep(second, 'checkout')
    await second.call('sleep', { name: 'nap', duration: 1 })
    second.end('return')
    await s.jobWhen('a', 'done')
  },

  async 'another list of children holds the job'(s) {
    const { worker, attempt } = await s.running()
    const queue = `${s.name}-children`
    await suspend(attempt, 'children', { name: 'parts', jobs: [{ queue, data: 1 }] })
    ;(await s.work({ queue }).next()).end('return')
    await suspend(await worker.next(), 'children', { name: 'parts', jobs: [{ queue, data: 2 }] })
    await assertHeld(s, { step: 'parts' })
  },

  async 'a raised version ends the hold for another list, and the job keeps the children that it has'(s) {
    const { attempt } = await s.running({ attempts: 1 })
    const queue = `${s.name}-children`
    const listOf = (...data: number[]) => ({ name: 'parts', jobs: data.map((data) => ({ queue, data })) })
    await suspend(attempt, 'children', listOf(1, 2))
    await s.jobWhen('a', 'blocked')
    const worker = await deploy(s, { version: 2 })
    const children = s.work({ queue })
    for (const value of [10, 20]) (await children.next()).end('return', { value })
    for (const list of [listOf(3, 4), listOf(), listOf(3), listOf(3, 4, 5)]) {
      const run = await worker.next()
      assert.deepEqual(await run.call('children', list), [10, 20])
      await suspend(run, 'snooze', { duration: 1 })
    }
    assert.equal(children.scopes.length, 2)
  },

  async 'the order of keys in the data of a child does not count'(s) {
    const { worker, attempt } = await s.running()
    const queue = `${s.name}-children`
    await suspend(attempt, 'children', { name: 'parts', jobs: [{ queue, data: { a: 1, b: [{ c: 2, d: 3 }] } }] })
    ;(await s.work({ queue }).next()).end('return', { value: 7 })
    const jobs = [{ queue, data: { b: [{ d: 3, c: 2 }], a: 1 } }]
    assert.deepEqual(await (await worker.next()).call('children', { name: 'parts', jobs }), [7])
  },

  async 'typescript, python: a mistyped duration holds the job, although the handler catches it'(s) {
    const { attempt } = await s.running()
    await runStep(attempt, 'ship', 1)
    await assert.rejects(attempt.call('sleep', { name: 'nap', duration: '3 dayz' }), suspended)
    await assert.rejects(savedStep(attempt, 'refund'), suspended)
    attempt.end('return')
    await assertHeld(s, { step: 'nap' })
  },

  async 'a step that runs beside a mistaken call is saved before the hold'(s) {
    const driver = await s.start()
    const { worker, attempt } = await s.running()
    const both = attempt.begin('together', { calls: ['a', 'b'].map((name) => ({ call: 'branch', args: { name } })) })
    const [one, other] = [await both.next(), await both.next()]
    const charge = one.begin('step', { name: 'charge' })
    const work = await charge.next()
    const mistake = other.begin('step', { name: 'charge' })
    other.end('rethrow')
    await driver.until('the hold', () => mistake.end ?? driver.reports.find((text) => /is held/.test(text)))
    work.end('return', { value: 990 })
    one.end('return')
    await assert.rejects(both.value(), suspended)
    attempt.end('rethrow')
    await assertHeld(s, { step: 'charge' })
    assert.equal(await savedStep(await wake(s, worker), 'charge'), 990)
  },

  async 'a work that has made a wrong call does not run again until the job has new data'(s) {
    const { worker, attempt } = await s.running()
    const charge = attempt.begin('step', { name: 'charge' })
    await suspend(await charge.next(), 'step', { name: 'charge' })
    await assert.rejects(charge.value(), suspended)
    attempt.end('rethrow')
    await assertHeld(s, { step: 'charge' })
    await s.queue('update', { id: 'a', delay: 0 })
    await assertHeld(s, { step: 'charge' })
    assert.equal(worker.scopes.length, 1)
    await s.queue('update', { id: 'a', data: 'corrected', keepSteps: true, delay: 0 })
    assertHas((await worker.next()).given, { data: 'corrected' })
  },

  async 'a job keeps to its path after a caught failure of children'(s) {
    const { worker, run, getFailure } = await afterFailedChild(s)
    await assertGuarded(s, worker, run, getFailure)
  },

  async 'a retry runs failed children again, unless a later step relies on their failure'(s) {
    const { worker, children, parts, run, getFailure } = await afterFailedChild(s)
    run.end('rethrow')
    await s.jobWhen('a', 'failed')
    await s.queue('retry', { id: 'a' })
    ;(await children.next()).end('fail', { message: 'still sold out', retryIn: 'never' })
    await suspend(await worker.next(), 'children', parts)
    const second = await worker.next()
    await getFailure(second)
    await runStep(second, 'refund', 1)
    second.end('rethrow')
    assert.match(String((await s.jobWhen('a', 'failed')).error), /later steps rely on its failure/)
    await s.queue('retry', { id: 'a' })
    await getFailure(await worker.next())
    assert.equal(children.scopes.length, 2)
  },

  async 'a job keeps to its path after an error of an inner step that is not saved'(s) {
    const { worker, attempt } = await s.running()
    const quote = attempt.begin('step', { name: 'quote' })
    const work = await quote.next()
    const cache = work.begin('step', { name: 'cache' })
    ;(await cache.next()).end('fail', { message: 'a miss' })
    await assert.rejects(cache.value(), /a miss/)
    work.end('return')
    await quote.value()
    await assertGuarded(s, worker, attempt, (run) => savedStep(run, 'quote'))
  },

  async 'a renamed step holds the job, and does not charge again'(s) {
    const second = await wake(s, await asleepAfter(s, 'charge'))
    await assert.rejects(savedStep(second, 'pay'), suspended)
    second.end('rethrow')
    assert.match(await assertHeld(s, { step: 'pay' }), /without calling "charge"/)
  },

  async 'a job without steps saves no version, even if it snoozes and reports progress'(s) {
    const { worker, attempt } = await s.running()
    await attempt.call('progress', { value: 1 })
    await suspend(attempt, 'snooze', { duration: 1 })
    assertHas((await worker.next()).given, { version: 1 })
    const { meta, workflowVersion } = await s.job('a')
    assert.deepEqual([Object(meta)['path!'], workflowVersion], [undefined, undefined])
  },
}
