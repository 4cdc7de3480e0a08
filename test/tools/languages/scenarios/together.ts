// `together` ends only when every branch has ended, so no branch outlives a `catch` around it.

import assert from 'node:assert/strict'
import type { Call, Fields, Scope } from '../protocol.ts'
import { assertHas, type Scenarios, type Scene } from '../scene.ts'
import { hour, runStep, savedStep, suspend, suspended } from './steps.ts'

type Steering = (branch: Scope) => Promise<unknown>

/** Steers each branch with its function, which must end it. */
export async function inBranches(s: Scene, scope: Scope, steerings: readonly Steering[], args?: Fields) {
  const calls = steerings.map((_, at) => ({ call: 'branch', args: { name: String(at) } }))
  const call: Call<unknown> = scope.begin('together', { calls, ...args })
  await Promise.all(
    steerings.map(async (steer, at) => {
      const find = () => call.scopes.find(({ given }) => given.name === String(at))
      await s.driver.until('a branch', () => find() ?? call.end)
      const branch = find()
      if (branch !== undefined) await steer(branch)
    }),
  )
  return await call.value()
}

/** The failure may be saved already. */
async function failStep(scope: Scope, name: string, failure: Fields = { retryIn: 'never' }): Promise<void> {
  const step = scope.begin('step', { name })
  const work = await step.next().catch(() => undefined)
  work?.end('fail', { message: `no ${name}`, ...failure })
  await assert.rejects(step.value(), new RegExp(`no ${name}`))
}

/** Like real code, the branch ends as soon as its call has failed. */
function passingOn(begin: Steering): Steering {
  return (branch) => {
    const call = begin(branch)
    branch.end('rethrow')
    return call
  }
}

export function failing(name: string, failure?: Fields): Steering {
  return passingOn((branch) => failStep(branch, name, failure))
}

/** The branch makes the call, and ends with its outcome. */
export function calling(call: string, args: Fields): Steering {
  return (branch) =>
    branch.call(call, args).then(
      (value) => branch.end('return', { value }),
      () => branch.end('rethrow'),
    )
}

/** The second steering begins when the first has ended. */
export function inTurn(first: Steering, second: Steering): [Steering, Steering] {
  let begin: (value: unknown) => void
  const turn = new Promise((resolve) => (begin = resolve))
  return [(branch) => first(branch).finally(() => begin(0)), (branch) => turn.then(() => second(branch))]
}

function running(name: string): Steering {
  return (branch) => runStep(branch, name, name).then(() => branch.end('return', { value: name }))
}

function soldOut(children: Fields): Steering {
  return passingOn((branch) => assert.rejects(branch.call('children', children), /sold out/))
}

const nap = { name: 'nap', duration: hour }

export const together: Scenarios = {
  async 'together returns the results in the order of its branches, also nested, in a step, and for none'(s) {
    const driver = await s.start()
    const { attempt } = await s.running()
    const [second, first] = inTurn(running('b'), running('a'))
    const nested: Steering = async (branch) =>
      branch.end('return', { value: await inBranches(s, branch, [first, second]) })
    assert.deepEqual(await inBranches(s, attempt, [nested, running('c')]), [['a', 'b'], 'c'])
    assert.deepEqual(await inBranches(s, attempt, []), [])
    const outer = attempt.begin('step', { name: 'outer' })
    const work = await outer.next()
    work.end('return', { value: await inBranches(s, work, [running('d'), running('e')]) })
    assert.deepEqual(await outer.value(), ['d', 'e'])
    attempt.end('return')
    await s.jobWhen('a', 'done')
    assert.deepEqual(driver.reports, [])
  },

  async 'together keeps a failure until a waiting branch has ended, and then gives that of its first branch'(s) {
    const { worker, attempt } = await s.running({ attempts: 1 })
    const [failed, asleep] = inTurn(failing('invoice'), calling('sleep', nap))
    await assert.rejects(inBranches(s, attempt, [asleep, failed]), suspended)
    await assert.rejects(savedStep(attempt, 'refund'), suspended)
    attempt.end('rethrow')
    await s.jobWhen('a', 'delayed')
    await s.queue('update', { id: 'a', delay: 0 })
    const second = await worker.next()
    const late: Steering = (branch) => branch.call('sleep', nap).then(() => failing('parcel')(branch))
    await assert.rejects(inBranches(s, second, [late, failing('invoice')]), /no parcel/)
    await runStep(second, 'refund', 1)
  },

  async 'a retry runs the failed steps of together again, although another branch has continued'(s) {
    const { worker, attempt } = await s.running()
    const nested = passingOn((branch) =>
      assert.rejects(inBranches(s, branch, [failing('invoice'), failing('mail')]), /no invoice/),
    )
    await assert.rejects(inBranches(s, attempt, inTurn(nested, running('label'))), /no invoice/)
    attempt.end('rethrow')
    assert.doesNotMatch(String((await s.jobWhen('a', 'failed')).error), /rely/)
    await s.queue('retry', { id: 'a' })
    const second = await worker.next()
    const [label, again] = inTurn(calling('step', { name: 'label' }), async (branch) =>
      branch.end('return', { value: await inBranches(s, branch, [running('invoice'), running('mail')]) }),
    )
    assert.deepEqual(await inBranches(s, second, [again, label]), [['invoice', 'mail'], 'label'])
  },

  async 'a retry does not undo a failure on which its own branch, or a step after together, relies'(s) {
    const worker = s.work()
    for (const id of ['inside', 'after']) {
      await s.add(id)
      const run = await worker.next()
      const steer: Steering = async (branch) => {
        await failStep(branch, 'parcel')
        if (id === 'inside') await runStep(branch, 'refund', 1)
        branch.end('rethrow')
      }
      await assert.rejects(inBranches(s, run, [steer, running('label')]), /no parcel/)
      if (id === 'after') await runStep(run, 'refund', 1)
      run.end('rethrow')
      assert.match(String((await s.jobWhen(id, 'failed')).error), /later steps rely on its failure/)
    }
  },

  async 'a retry undoes no failure of together if another branch has compensated, also nested or with its own error'(
    s,
  ) {
    const worker = s.work()
    for (const id of ['rethrown', 'own', 'nested']) {
      const refunding: Steering = async (branch) => {
        await failStep(branch, 'invoice')
        await runStep(branch, 'refund', 1)
        if (id === 'own') branch.end('fail', { message: 'refunded' })
        else branch.end('rethrow')
      }
      const nested = passingOn((branch) =>
        assert.rejects(inBranches(s, branch, inTurn(failing('mail'), refunding)), /no mail/),
      )
      await s.add(id)
      const run = await worker.next()
      await assert.rejects(inBranches(s, run, inTurn(failing('ship'), id === 'nested' ? nested : refunding)), /no ship/)
      run.end('rethrow')
      assert.match(String((await s.jobWhen(id, 'failed')).error), /"ship" again, because another branch has failed/)
      await s.queue('retry', { id })
      const second = await worker.next()
      for (const name of ['ship', 'invoice', ...(id === 'nested' ? ['mail'] : [])])
        assert.equal(await second.call('saved', { name }), true, `${id}: ${name}`)
      second.end('return')
    }
  },

  async 'a retry does not run failed children again if another branch has compensated'(s) {
    const { worker, attempt } = await s.running()
    const queue = `${s.name}-children`
    const parts = { name: 'parts', jobs: [{ queue, data: 1 }] }
    await suspend(attempt, 'children', parts)
    ;(await s.work({ queue }).next()).end('fail', { message: 'sold out', retryIn: 'never' })
    const run = await worker.next()
    const refunding: Steering = async (branch) => {
      await failStep(branch, 'invoice')
      await runStep(branch, 'refund', 1)
      branch.end('rethrow')
    }
    await assert.rejects(inBranches(s, run, inTurn(soldOut(parts), refunding)), /sold out/)
    run.end('rethrow')
    assert.match(String((await s.jobWhen('a', 'failed')).error), /"parts" again, because another branch has failed/)
    await s.queue('retry', { id: 'a' })
    const last = await worker.next()
    await assert.rejects(last.call('children', parts), { failed: [0] })
    await failStep(last, 'invoice')
    await savedStep(last, 'refund')
    last.end('return')
    await s.jobWhen('a', 'done')
    assertHas(await s.queue('list', { queue, filter: {} }), [{ isFailureUsed: true }])
  },

  async 'an error that is not saved ends together and the attempt, although the handler catches it'(s) {
    const { worker, attempt } = await s.running({ attempts: 2, minBackoff: 0 })
    // The running step keeps the wait of the other branch from ending the attempt.
    const unsaved = async (run: Scope) => {
      let work: Scope
      const steerings = inTurn(
        async (branch) => {
          work = await branch.begin('step', { name: 'label' }).next()
          branch.end('rethrow')
        },
        async (branch) => {
          branch.begin('sleep', nap)
          branch.end('rethrow')
          work.end('fail', { message: 'no paper' })
        },
      )
      await assert.rejects(inBranches(s, run, steerings), /no paper/)
    }
    await unsaved(attempt)
    await assert.rejects(savedStep(attempt, 'refund'))
    attempt.end('return')
    const second = await worker.next()
    await unsaved(second)
    second.end('return')
    assertHas(await s.jobWhen('a', 'failed'), { attempts: 2, failedStep: 'label' })
  },

  async 'an error that is not saved fails the work that has called together, but not its job'(s) {
    const { attempt } = await s.running()
    const outer = attempt.begin('step', { name: 'outer', attempts: 1 })
    const work = await outer.next()
    await assert.rejects(inBranches(s, work, [failing('label', {})]), /no label/)
    work.end('return')
    await assert.rejects(outer.value(), /no label/)
    await runStep(attempt, 'refund', 1)
    attempt.end('return')
    await s.jobWhen('a', 'done')
  },

  async 'a step that is added to a branch holds the job, and the hold names it'(s) {
    const driver = await s.start()
    const events = driver.begin('events', { queue: s.name })
    await events.item('synced')
    const { worker, attempt } = await s.running()
    await assert.rejects(inBranches(s, attempt, inTurn(running('ship'), calling('sleep', nap))), suspended)
    attempt.end('rethrow')
    await s.jobWhen('a', 'delayed')
    await s.queue('update', { id: 'a', delay: 0 })
    const second = await worker.next()
    await assert.rejects(inBranches(s, second, [calling('step', { name: 'check' }), calling('sleep', nap)]), suspended)
    await suspend(second, 'step', { name: 'refund' })
    assertHas((await s.jobWhen('a', 'delayed')).held, { step: 'check' })
    const advice = await driver.until('the report', () => driver.reports.find((text) => /is held/.test(text)))
    assert.match(advice, /cancel the job\. Cancelling undoes no finished step, and .*messages.*read/i)
    const held = await driver.until('the event', () => events.items.map(({ data }) => Object(data).held).find(Boolean))
    assertHas(held, { step: 'check' })
    await s.add('b', { delay: hour })
    assertHas(await s.queue('list', { filter: { held: true } }), [{ id: 'a' }])
    assertHas(await s.queue('list', { filter: { held: false } }), [{ id: 'b' }])
  },

  async 'one retry runs the failed children of all branches again'(s) {
    const queue = `${s.name}-children`
    const children = s.work({ queue })
    const list = (name: string) => ({ name, jobs: [{ queue, data: name }] })
    const { worker, attempt } = await s.running()
    // The steering of a branch could come too late for a wait, so the first runs add the lists one after the other.
    await suspend(attempt, 'children', list('x'))
    ;(await children.next()).end('fail', { message: 'sold out', retryIn: 'never' })
    const second = await worker.next()
    await assert.rejects(second.call('children', list('x')), /sold out/)
    await suspend(second, 'children', list('y'))
    ;(await children.next()).end('fail', { message: 'sold out', retryIn: 'never' })
    const third = await worker.next()
    const branches = inTurn(soldOut(list('x')), soldOut(list('y')))
    await assert.rejects(inBranches(s, third, branches), /sold out/)
    third.end('rethrow')
    await s.jobWhen('a', 'failed')
    await s.queue('stop')
    await s.hasSlots(0)
    await s.queue('retry', { id: 'a' })
    for (const data of ['x', 'y']) {
      const child = await children.next()
      assertHas(child.given, { data })
      child.end('return')
    }
    await s.jobWhen('a', 'waiting')
  },

  async 'an older job that lacks a child is held if the list has another order'(s) {
    const queue = `${s.name}-children`
    const pay = (...all: string[]) => ({ name: 'pay', jobs: all.map((data) => ({ queue, data })) })
    const { worker, attempt } = await s.running()
    await suspend(attempt, 'children', pay('A', 'B'))
    await s.jobWhen('a', 'blocked')
    const [first] = (await s.ask(`jobs/${s.name}/a/children`)).children as Fields[]
    await s.queue('remove', { queue, id: first?.id })
    const children = s.work({ queue })
    ;(await children.next()).end('return')
    const second = await worker.next()
    await assert.rejects(second.call('children', pay('A', 'B')), { failed: [0] })
    second.end('rethrow')
    await s.jobWhen('a', 'failed')
    await s.queue('stop')
    await s.hasSlots(0)
    const newer = s.work({ version: 2 })
    await s.queue('retry', { id: 'a' })
    await suspend(await newer.next(), 'children', pay('B', 'A'))
    const { held } = await s.jobWhen('a', 'delayed')
    assert.match(String(Object(held).reason), /another order.* missing/)
    await s.queue('update', { id: 'a', delay: 0 })
    await suspend(await newer.next(), 'children', pay('A', 'B'))
    assertHas((await children.next()).given, { data: 'A' })
  },
}
