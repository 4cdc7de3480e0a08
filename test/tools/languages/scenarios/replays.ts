// Every run of a handler sees the same past: saved failures, the attempts of a step, and lists of children.

import assert from 'node:assert/strict'
import { createClient } from '../../../../src/js/client/client.ts'
import type { Call, Fields, Scope } from '../protocol.ts'
import { NodeProxy } from '../proxy.ts'
import { assertHas, type Scenarios, type Scene } from '../scene.ts'
import { assertHeld, hour, runStep, savedStep, suspend, suspended } from './steps.ts'

const nap = { name: 'nap', duration: 1 }

/** The work of the step fails. */
async function failStep(attempt: Scope, args: Fields, failure: Fields): Promise<Call<unknown>> {
  const step = attempt.begin('step', args)
  ;(await step.next()).end('fail', failure)
  return step
}

async function failFinally(attempt: Scope, name: string, message: string): Promise<void> {
  const step = await failStep(attempt, { name }, { message, retryIn: 'never' })
  await assert.rejects(step.value(), new RegExp(message))
}

/** An attempt whose child has failed loses its job, and asks for the children before its session has told it so. */
async function askAfterLoss(s: Scene, lose: (token: number) => Promise<unknown>): Promise<void> {
  const proxy = await NodeProxy.withDriver(s)
  const { worker, attempt } = await s.running()
  const queue = `${s.name}-children`
  const args = { name: 'parts', jobs: [{ queue, data: 1 }] }
  await s.ask(`queues/${queue}`, 'PUT', { attempts: 1 })
  await suspend(attempt, 'children', args)
  ;(await s.work({ queue }).next()).end('fail', { message: 'sold out' })
  const outdated = await worker.next()
  proxy.silences = /^\w+ \/v1\/sessions/
  await lose(Number(proxy.received.match(/(?<="id":"a","token":)\d+/g)?.at(-1)))
  await assert.rejects(outdated.call('children', args), { code: 'job-passed-on' })
}

export const replays: Scenarios = {
  async 'a step repeats its work without spending attempts of the job, and a retry resets its count'(s) {
    const { worker, attempt } = await s.running({ attempts: 1 })
    const ship = { name: 'ship', attempts: 2, minBackoff: hour, maxBackoff: 2 * hour }
    await assert.rejects((await failStep(attempt, ship, { message: 'no truck' })).value(), suspended)
    attempt.end('rethrow')
    const paused = await s.jobWhen('a', 'delayed')
    const [wait] = paused.waits as Fields[]
    assertHas(paused, { attempts: 0 })
    assertHas(wait, { kind: 'backoff', name: 'ship' })
    assert.equal(Date.parse(String(wait?.until)) - Date.parse(String(wait?.startedAt)), hour)
    await s.queue('update', { id: 'a', delay: 0 })
    const second = await worker.next()
    await assert.rejects((await failStep(second, ship, { message: 'no driver' })).value(), /no driver/)
    second.end('rethrow')
    const failed = await s.jobWhen('a', 'failed')
    assertHas(failed, { failedStep: 'ship' })
    assertHas(failed.timeline, [{ name: 'ship', state: 'failed', attempts: 2 }])

    await s.queue('retry', { id: 'a' })
    const third = await worker.next()
    await assert.rejects((await failStep(third, ship, { message: 'no fuel', retryIn: 1 })).value(), suspended)
    third.end('rethrow')
    const last = (await worker.next()).begin('step', ship)
    ;(await last.next()).end('return', { value: 'shipped' })
    assert.equal(await last.value(), 'shipped')
    assertHas((await s.job('a')).timeline, [{ name: 'ship', state: 'done', attempts: 2 }])
  },

  async 'a handler that catches the backoff of a step runs no later step'(s) {
    const { attempt } = await s.running()
    const step = await failStep(attempt, { name: 'ship', attempts: 2, minBackoff: hour }, { message: 'no truck' })
    await assert.rejects(step.value(), suspended)
    await assert.rejects(savedStep(attempt, 'refund'), suspended)
    attempt.end('return')
    assertHas((await s.jobWhen('a', 'delayed')).timeline, [{ name: 'ship', state: 'retrying' }])
  },

  async 'a caught final failure comes again in every run, even after a retry'(s) {
    const { worker, attempt } = await s.running()
    await failFinally(attempt, 'card', 'declined')
    await runStep(attempt, 'wallet', 'paid')
    await suspend(attempt, 'sleep', nap)
    const second = await worker.next()
    await assert.rejects(savedStep(second, 'card'), /declined/)
    assert.equal(await savedStep(second, 'wallet'), 'paid')
    await second.call('sleep', nap)
    second.end('rethrow')
    const job = await s.jobWhen('a', 'failed')
    assertHas(job, { attempts: 1, failedStep: 'card' })
    assert.match(String(job.error), /declined/)
    await s.queue('retry', { id: 'a' })
    await assert.rejects(savedStep(await worker.next(), 'card'), /declined/)
  },

  async 'an error that is not saved names its step'(s) {
    const { attempt } = await s.running({ attempts: 1 })
    await assert.rejects((await failStep(attempt, { name: 'label' }, { message: 'no paper' })).value(), /no paper/)
    attempt.end('rethrow')
    assertHas(await s.jobWhen('a', 'failed'), { failedStep: 'label' })
  },

  async 'typescript, go: a backoff of a step without attempts holds the job'(s) {
    const { attempt } = await s.running()
    await suspend(attempt, 'step', { name: 'ship', minBackoff: 1 })
    assert.match(await assertHeld(s, { step: 'ship' }), /ship.*attempt/)
  },

  async 'a name that is used twice holds the job, although the handler catches it'(s) {
    const { attempt } = await s.running()
    await runStep(attempt, 'paid', 1)
    await assert.rejects(attempt.call('waitFor', { name: 'paid', timeout: hour }), suspended)
    await assert.rejects(savedStep(attempt, 'refund'), suspended)
    attempt.end('return')
    assert.match(await assertHeld(s, { step: 'paid' }), /paid/)
  },

  async 'another list of children with the same length is refused'(s) {
    const { worker, attempt } = await s.running()
    const queue = `${s.name}-children`
    const listOf = (...data: string[]) => ({ name: 'parts', jobs: data.map((data) => ({ queue, data })) })
    await suspend(attempt, 'children', listOf('one', 'two'))
    const children = s.work({ queue })
    for (const value of [1, 2]) (await children.next()).end('return', { value })
    await suspend(await worker.next(), 'children', listOf('two', 'one'))
    assert.match(await assertHeld(s, { step: 'parts' }), /parts.*earlier/s)
  },

  async 'the outcome of children stays when a failed child is retried later'(s) {
    const { worker, attempt } = await s.running()
    const queue = `${s.name}-children`
    const args = { name: 'parts', jobs: [{ queue, data: 1 }] }
    await suspend(attempt, 'children', args)
    const children = s.work({ queue })
    const child = await children.next()
    child.end('fail', { message: 'sold out', retryIn: 'never' })
    const second = await worker.next()
    await assert.rejects(second.call('children', args), { failed: [0] })
    await s.call('retry', { queue, id: child.given.id })
    ;(await children.next()).end('return', { value: 'reserved' })
    await s.call('result', { queue, id: child.given.id })
    await suspend(second, 'sleep', nap)
    await assert.rejects((await worker.next()).call('children', args), { failed: [0], message: /sold out/ })
  },

  async 'an outdated attempt does not take the empty list of an ended job for successful children'(s) {
    await askAfterLoss(s, (token) =>
      s.ask('transactions', 'POST', { then: [{ finishJob: 'a', queue: s.name, token }] }),
    )
  },

  async 'an outdated attempt does not take the open children of a retried job for failed ones'(s) {
    await askAfterLoss(s, async (token) => {
      const failure = { error: 'a child has failed', retryIn: 'never', failedStep: 'parts' }
      await s.ask('transactions', 'POST', { then: [{ finishJob: 'a', queue: s.name, token, ...failure }] })
      await s.ask(`jobs/${s.name}/a/retry`, 'POST')
    })
  },

  async 'an outdated attempt is aborted when it asks for the children of a deleted job'(s) {
    await askAfterLoss(s, async () => {
      await s.ask(`jobs/${s.name}/a`, 'DELETE')
      await s.ask(`jobs/${s.name}/a`, 'DELETE')
    })
  },

  async 'a step does not take the record of a sleep for its own'(s) {
    const { worker, attempt } = await s.running({ meta: { 'step:was-sleep': { until: '2020-01-01T00:00:00.000Z' } } })
    await runStep(attempt, 'was-sleep', 2)
    await suspend(attempt, 'snooze', { duration: 1 })
    assert.equal(await savedStep(await worker.next(), 'was-sleep'), 2)
    const entries = Object.keys(Object((await s.job('a')).meta)).sort()
    assert.deepEqual(entries, ['path!', 'step:was-sleep', 'step:was-sleep~step'])
  },

  async 'a sleep does not take the record of a step for its own'(s) {
    const { worker, attempt } = await s.running({ meta: { 'step:was-step': { result: 1 } } })
    const sleep = { name: 'was-step', duration: 1 }
    await suspend(attempt, 'sleep', sleep)
    await (await worker.next()).call('sleep', sleep)
    const entries = Object.keys(Object((await s.job('a')).meta)).sort()
    assert.deepEqual(entries, ['path!', 'step:was-step', 'step:was-step~sleep'])
  },

  async 'new data keeps or repeats the finished steps, as the update says'(s) {
    const { worker, attempt } = await s.running({ attempts: 1 })
    async function correct(failing: Scope, update: Fields): Promise<Scope> {
      failing.end('fail', { message: 'wrong address' })
      await s.jobWhen('a', 'failed')
      await s.queue('update', { id: 'a', ...update })
      await s.queue('retry', { id: 'a' })
      const next = await worker.next()
      assertHas(next.given, { data: update.data })
      return next
    }
    await runStep(attempt, 'charge', 1)
    const second = await correct(attempt, { data: 'corrected', keepSteps: true })
    assert.equal(await savedStep(second, 'charge'), 1)
    await runStep(await correct(second, { data: 'another order', keepSteps: false }), 'charge', 2)
  },

  async 'a workflow passes to a worker in TypeScript and back, and sees the same past'(s) {
    const { attempt } = await s.running({ attempts: 1 })
    const queue = `${s.name}-children`
    const mine = { name: 'mine', jobs: [{ queue, data: { b: 1, a: 'ü' } }] }
    const theirs = { name: 'theirs', jobs: [{ queue, data: { d: 2, c: '<' } }] }
    await runStep(attempt, 'charge', { cents: 990 })
    await failFinally(attempt, 'card', 'declined')
    await suspend(attempt, 'children', mine)
    await s.jobWhen('a', 'blocked')
    await s.queue('stop')

    const raft = createClient({ url: s.url })
    s.t.after(() => raft.close())
    let seen: unknown[] = []
    raft.queue(queue).work(() => 'part')
    const other = raft.queue(s.name).work(async (_, { step, children, waitFor }) => {
      const again = () => assert.fail('The work ran again')
      seen = [await step('charge', again), await step('card', again).catch(({ message }) => /declined/.test(message))]
      seen.push(await children(mine.name, mine.jobs), await children(theirs.name, theirs.jobs))
      await step('ship', () => Promise.reject(new Error('no truck')), { attempts: 1 }).catch(() => {})
      await waitFor('paid', { timeout: hour })
    })
    await s.jobWhen('a', 'delayed')
    await other.stop()
    assert.deepEqual(seen, [{ cents: 990 }, true, ['part'], ['part']])

    await s.queue('send', { id: 'a', name: 'paid', value: 7 })
    const last = await s.work().next()
    assert.deepEqual(await savedStep(last, 'charge'), { cents: 990 })
    await assert.rejects(savedStep(last, 'card'), /declined/)
    for (const list of [mine, theirs]) assert.deepEqual(await last.call('children', list), ['part'])
    await assert.rejects(savedStep(last, 'ship'), /no truck/)
    assertHas(await last.call('waitFor', { name: 'paid', timeout: hour }), { value: 7 })
    await runStep(last, 'close', 1)
    const meta: Record<string, Fields> = Object((await s.job('a')).meta)
    const outcomes = ['step:charge', 'step!card', 'kids!mine', 'kids!theirs', 'step!ship', 'wait!paid', 'step:close']
    assert.deepEqual(
      outcomes.map((entry) => meta[entry]?.n),
      [1, 2, 3, 4, 5, 6, 7],
    )
  },
}
