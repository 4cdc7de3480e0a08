// Steps, sleeps and children: a handler runs again from the top, and gets what earlier attempts have saved.

import assert from 'node:assert/strict'
import { until } from '../../../../scripts/harness/until.ts'
import type { Fields, Scope } from '../protocol.ts'
import { assertHas, type Scenarios, type Scene } from '../scene.ts'

export const hour = 3_600_000
export const suspended = { code: 'job-suspended' }

export async function runStep(attempt: Scope, name: string, value: unknown): Promise<void> {
  const step = attempt.begin('step', { name })
  ;(await step.next()).end('return', { value })
  assert.deepEqual(await step.value(), value)
}

/** The work fails with "no NAME". */
export async function failStep(attempt: Scope, name: string, failure?: Fields): Promise<void> {
  const step = attempt.begin('step', { name })
  ;(await step.next()).end('fail', { message: `no ${name}`, ...failure })
  await assert.rejects(step.value(), new RegExp(`no ${name}`))
}

/** A step whose work runs again never answers, so the work is noticed first. */
export async function savedStep(attempt: Scope, name: string): Promise<unknown> {
  const step = attempt.begin('step', { name })
  await assert.rejects(step.next(), /has ended/)
  return await step.value()
}

/** Makes a call that must end the attempt, and lets its error pass. */
export async function suspend(attempt: Scope, call: string, args: Fields): Promise<void> {
  await assert.rejects(attempt.call(call, args), suspended)
  attempt.end('rethrow')
}

/** Waits until the run of the job `a` has ended, and returns why the job is held. */
export async function assertHeld(s: Scene, expected: Fields): Promise<string> {
  const job = await until('the run to end', () =>
    s.job('a').then((job) => job.state !== 'running' && job.state !== 'waiting' && job),
  )
  assertHas(job, { state: 'delayed', attempts: 0 })
  assertHas(job.held, expected)
  return Object(job.held).reason
}

export const steps: Scenarios = {
  async 'a later attempt gets the results of finished steps, and runs the failed one again'(s) {
    const { worker, attempt } = await s.running()
    await runStep(attempt, 'charge', { id: 2n ** 60n + 1n })
    await runStep(attempt, 'nothing', null)
    const failing = attempt.begin('step', { name: 'send' })
    ;(await failing.next()).end('fail', { message: 'the mail server is down', retryIn: 1 })
    await assert.rejects(failing.value(), /the mail server is down/)
    attempt.end('rethrow')
    const second = await worker.next()
    assert.deepEqual(await savedStep(second, 'charge'), { id: 2n ** 60n + 1n })
    assert.equal(await savedStep(second, 'nothing'), null)
    await runStep(second, 'send', 'sent')
    second.end('return')
    assertHas(await s.jobWhen('a', 'done'), { attempts: 2 })
  },

  async 'steps are stored in one form, so a worker in another language can continue the job'(s) {
    const { attempt } = await s.running({
      meta: { 'step:old': { result: [1] }, 'step:nap': { until: '2020-01-01T00:00:00.000Z' } },
    })
    assert.deepEqual(await savedStep(attempt, 'old'), [1])
    await attempt.call('sleep', { name: 'nap', duration: hour })
    await runStep(attempt, 'new', 2)
    assertHas(Object((await s.job('a')).meta)['step:new'], { n: 1, result: 2 })
  },

  async 'the changes of a step take effect when the step is saved, even if the job fails'(s) {
    const { attempt } = await s.running()
    const step = attempt.begin('step', { name: 'charge' })
    const work = await step.next()
    await work.call('onFinish', { changes: [{ set: s.name, value: 1 }] })
    assertHas(await s.key(s.name), { code: 'key-not-found' })
    work.end('return')
    await step.value()
    attempt.end('fail', { message: 'hopeless', retryIn: 'never' })
    await s.jobWhen('a', 'failed')
    assertHas(await s.key(s.name), { value: 1 })
  },

  async 'a result that cannot be stored fails its job once, and a retry counts as risky'(s) {
    const worker = s.work()
    const ids: string[] = []
    for (const [cause, outcome, changes] of [
      ['invalid', { invalid: true }, []],
      ['huge', { value: 'x'.repeat(1_500_000) }, []],
      ['impossible', {}, [{ addJob: 'not a queue', data: 1 }]],
    ] as const)
      for (const end of ['job', 'rethrow', 'throw'] as const) {
        const id = `${cause}-${end}`
        await s.add(id)
        const attempt = await worker.next()
        const step = end === 'job' ? undefined : attempt.begin('step', { name: 'draw' })
        const work = (await step?.next()) ?? attempt
        if (changes.length > 0) await work.call('onFinish', { changes })
        work.end('return', outcome)
        if (step !== undefined) await assert.rejects(step.value(), /draw/)
        if (end !== 'job') attempt.end(end, { message: 'another error' })
        const job = await s.jobWhen(id, 'failed')
        assertHas(job, { id, attempts: 1 })
        assert.match(String(job.error), /has succeeded/, id)
        ids.push(id)
      }
    const risky = await s.queue<Fields[]>('list', { filter: { state: 'failed', retryRisk: true } })
    assert.deepEqual(risky.map(({ id }) => id).sort(), ids.sort())
  },

  async 'a sleep frees the slot and the group, spends no attempt, and is over in the next run'(s) {
    const { worker, attempt } = await s.running({ group: 'g', attempts: 1 })
    await s.add('b', { group: 'g' })
    await assert.rejects(attempt.call('sleep', { name: 'nap', duration: hour }), suspended)
    attempt.end('rethrow')
    const other = await worker.next()
    assertHas(other.given, { id: 'b' })
    other.end('return')
    assertHas(await s.job('a'), { state: 'delayed', attempts: 0 })
    await s.queue('update', { id: 'a', delay: 0 })
    const woken = await worker.next()
    await woken.call('sleep', { name: 'nap', duration: hour })
    woken.end('return', { value: 'rested' })
    assert.equal(await s.queue('result', { id: 'a' }), 'rested')
  },

  async 'a handler that swallows the end of its attempt still sleeps'(s) {
    const { attempt } = await s.running()
    await assert.rejects(attempt.call('sleep', { name: 'nap', duration: hour }), suspended)
    assert.equal(await attempt.call('aborted'), 'job-suspended')
    attempt.end('return', { value: 'too early' })
    assertHas(await s.jobWhen('a', 'delayed'), { attempts: 0 })
  },

  async 'a parent waits for its children, and gets their results in order'(s) {
    const { worker, attempt } = await s.running()
    const queue = `${s.name}-children`
    const args = { name: 'parts', jobs: [1, 2, 3].map((data) => ({ queue, data })) }
    assert.deepEqual(await attempt.call('children', { name: 'none', jobs: [] }), [])
    await assert.rejects(attempt.call('children', args), suspended)
    attempt.end('rethrow')
    assertHas(await s.jobWhen('a', 'blocked'), { openChildren: 3, attempts: 0 })
    const children = s.work({ queue, slots: 3 })
    const running = [await children.next(), await children.next(), await children.next()]
    for (const child of running.reverse()) child.end('return', { value: Number(child.given.data) * 10 })
    assert.deepEqual(await (await worker.next()).call('children', args), [10, 20, 30])
    assert.equal(children.scopes.length, 3)
  },

  async 'a failed child fails its parent at once, and a retry runs only that child again'(s) {
    const { worker, attempt } = await s.running()
    const queue = `${s.name}-children`
    const args = { name: 'parts', jobs: [0, 1].map((data) => ({ queue, data })) }
    const children = s.work({ queue })
    await assert.rejects(attempt.call('children', args), suspended)
    attempt.end('rethrow')
    ;(await children.next()).end('return', { value: 'first' })
    ;(await children.next()).end('fail', { message: 'the file is damaged', retryIn: 'never' })
    const second = await worker.next()
    await assert.rejects(second.call('children', args), { failed: [1], message: /the file is damaged/ })
    second.end('rethrow')
    assertHas(await s.jobWhen('a', 'failed'), { attempts: 1 })
    await s.queue('retry', { id: 'a' })
    const again = await children.next()
    assertHas(again.given, { data: 1 })
    again.end('return', { value: 'second' })
    // The retry has undone the outcome of the children, and only a wait fixes the new one.
    await suspend(await worker.next(), 'children', args)
    assert.deepEqual(await (await worker.next()).call('children', args), ['first', 'second'])
  },
}
