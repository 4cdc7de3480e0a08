// A job keeps its version, and is held when its handler leaves the path of earlier runs.

import assert from 'node:assert/strict'
import { until } from '../../../scripts/harness/until.ts'
import type { Call, Fields, Scope } from '../protocol.ts'
import { assertHas, type Scenarios, type Scene } from '../scene.ts'
import { hour, runStep, savedStep, suspend, suspended } from './steps.ts'

const nap = { name: 'nap', duration: hour }

/** Runs the job `a`, which has one attempt, through the step and into a sleep. */
async function asleepAfter(s: Scene, step: string, options: Fields): Promise<Call> {
  const { worker, attempt } = await s.running({ attempts: 1 }, options)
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

async function assertHeld(s: Scene, expected: Fields): Promise<void> {
  const job = await until('the run to end', () =>
    s.job('a').then((job) => job.state !== 'running' && job.state !== 'waiting' && job),
  )
  assertHas(job, { state: 'delayed', attempts: 0 })
  assertHas(job.held, expected)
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

  async 'a job that has begun without a version has version 1'(s) {
    await asleepAfter(s, 'ship', {})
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
    const second = await wake(s, await asleepAfter(s, 'ship', { version: 1 }))
    await assert.rejects(savedStep(second, 'check-stock'), suspended)
    await assert.rejects(savedStep(second, 'refund'), suspended)
    second.end('return')
    await assertHeld(s, { step: 'ship', forNewerWorker: false })
    assertHas(await s.ask(`queues/${s.name}`), { held: 1 })
    await driver.until('the report', () => driver.reports.find((text) => /is held.*ship/s.test(text)))
  },

  async 'a release that asks what is saved repairs a forgotten version'(s) {
    const second = await wake(s, await asleepAfter(s, 'check-stock', { version: 1 }))
    await suspend(second, 'children', { name: 'parts', jobs: [{ queue: `${s.name}-children`, data: 1 }] })
    await assertHeld(s, { step: 'check-stock' })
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

  async 'with a version, a run that lacks a wait cannot return, fail finally or begin another wait'(s) {
    const worker = await asleepAfter(s, 'ship', { version: 1 })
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
      await assertHeld(s, { step: 'nap' })
    }
  },

  async 'with a version, a run may skip nested steps, and the fallback for an error that is not saved'(s) {
    const { worker, attempt } = await s.running({}, { version: 1 })
    const outer = attempt.begin('step', { name: 'checkout' })
    const work = await outer.next()
    await runStep(work, 'charge', 1)
    work.end('return')
    await outer.value()
    const label = attempt.begin('step', { name: 'label' })
    ;(await label.next()).end('fail', { message: 'no paper' })
    await assert.rejects(label.value())
    await runStep(attempt, 'fallback', 1)
    await suspend(attempt, 'sleep', { name: 'nap', duration: 1 })
    const second = await worker.next()
    await savedStep(second, 'checkout')
    await runStep(second, 'label', 1)
    second.end('return')
    await s.jobWhen('a', 'done')
  },

  async 'with a version, another list of children holds the job'(s) {
    const { worker, attempt } = await s.running({}, { version: 1 })
    const queue = `${s.name}-children`
    await suspend(attempt, 'children', { name: 'parts', jobs: [{ queue, data: 1 }] })
    ;(await s.work({ queue }).next()).end('return')
    await suspend(await worker.next(), 'children', { name: 'parts', jobs: [{ queue, data: 2 }] })
    await assertHeld(s, { step: 'parts' })
  },

  async 'typescript, python: with a version, a mistyped duration holds the job, although the handler catches it'(s) {
    const { attempt } = await s.running({}, { version: 1 })
    await runStep(attempt, 'ship', 1)
    await assert.rejects(attempt.call('sleep', { name: 'nap', duration: '3 dayz' }), suspended)
    await assert.rejects(savedStep(attempt, 'refund'), suspended)
    attempt.end('return')
    await assertHeld(s, { step: 'nap' })
  },

  async 'with a version, a step that runs beside a mistaken call is saved before the hold'(s) {
    const driver = await s.start()
    const { worker, attempt } = await s.running({}, { version: 1 })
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

  async 'without a version, a step that is passed by is reported, and the job continues'(s) {
    const second = await wake(s, await asleepAfter(s, 'gift-wrap', {}))
    second.end('return')
    await s.jobWhen('a', 'done')
    await s.driver.until('the warning', () => s.driver.reports.find((text) => /passed by.*gift-wrap/s.test(text)))
  },

  async 'without a version, a mistaken call is reported, although the handler catches it'(s) {
    const { attempt } = await s.running()
    await runStep(attempt, 'engrave', 1)
    await assert.rejects(savedStep(attempt, 'engrave'), /engrave/)
    attempt.end('return')
    await s.jobWhen('a', 'done')
    await s.driver.until('the report', () => s.driver.reports.find((text) => /engrave/.test(text)))
  },
}
