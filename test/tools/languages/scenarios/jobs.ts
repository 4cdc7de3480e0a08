// Adding, reading and changing jobs.

import assert from 'node:assert/strict'
import type { Fields } from '../protocol.ts'
import { assertHas, type Scenarios } from '../scene.ts'

const at = '2100-01-01T00:00:00.000Z'
const hour = 3_600_000

export const jobs: Scenarios = {
  async 'a job arrives with all its options'(s) {
    const id = 'a b&c/ü?%'
    const settings = { attempts: 3, minBackoff: 2000, maxBackoff: 60_000, maxRun: hour, keep: 2 * hour }
    const options = { name: 'mail', at, group: 'g', priority: -3, meta: { by: 'ada' } }
    assertHas(await s.add(id, { ...options, ...settings }, { to: [1, null] }), { id, existed: false })
    const texts = { attempts: 3, minBackoff: '2s', maxBackoff: '1m', maxRun: '1h', keep: '2h' }
    assertHas(await s.job(id), { ...options, state: 'delayed', data: { to: [1, null] }, settings: texts })
    assertHas(await s.queue('get', { id }), { id, name: 'mail', state: 'delayed', data: { to: [1, null] } })
  },

  async 'a job without options gets an id, and nothing that was not asked for'(s) {
    const { id } = await s.queue('add', { data: null })
    const plain = { name: null, group: null, unique: null, priority: 0, settings: undefined, meta: undefined }
    assertHas(await s.job(String(id)), { state: 'waiting', data: null, ...plain })
  },

  async 'a second add with the same id changes nothing'(s) {
    await s.add('a', {}, 1)
    assertHas(await s.add('a', {}, 2), { id: 'a', existed: true })
    assertHas(await s.job('a'), { data: 1 })
  },

  async 'a unique key has one waiting job, whose data replace renews'(s) {
    const add = (data: number, more?: Fields) =>
      s.queue('add', { data, options: { unique: 'u', delay: hour, ...more } })
    const { id } = await add(1)
    assertHas(await add(2), { id, existed: true })
    assertHas(await s.job(String(id)), { data: 1 })
    assertHas(await add(3, { replace: true, maxDelay: 2 * hour }), { id, existed: true })
    assertHas(await s.job(String(id)), { data: 3, state: 'delayed' })
  },

  async 'addMany keeps the order beyond one transaction, and list reads every page'(s) {
    const list = Array.from({ length: 300 }, (_, data) => data)
    const added = await s.queue<Fields[]>('addMany', { list, options: { name: 'n' } })
    const expected = added.map(({ id }, data) => ({ id, data, name: 'n' }))
    assert.equal(new Set(added.map(({ id }) => id)).size, 300)
    assertHas(await s.queue('list', { filter: { state: 'waiting' }, pageSize: 70 }), expected)
  },

  async 'list, count and cancelAll reach only the jobs that match'(s) {
    await s.add('a', { name: 'mail', group: 'g' }, 'Müller & Söhne')
    await s.add('b', { name: 'mail', delay: hour })
    await s.add('c', { name: 'fax' })
    assertHas(await s.queue('list', { filter: { search: 'müller & s' } }), [{ id: 'a' }])
    assertHas(await s.queue('list', { filter: { group: 'g' } }), [{ id: 'a' }])
    assert.equal(await s.queue('count', { filter: { name: 'mail' } }), 2)
    assertHas(await s.queue('info'), { waiting: 2, delayed: 1 })
    assert.equal(await s.queue('cancelAll', { filter: { name: 'mail' } }), 2)
    assertHas(await s.queue('list', { filter: { state: 'waiting' } }), [{ id: 'c' }])
  },

  async 'get gives null for a missing job, and the other calls name the cause'(s) {
    await s.add('a')
    assert.equal(await s.queue('get', { id: 'missing' }), null)
    await assert.rejects(s.queue('result', { id: 'missing' }), { code: 'job-not-found' })
    await assert.rejects(s.queue('update', { id: 'missing', priority: 1 }), { code: 'job-not-found' })
    await assert.rejects(s.call('add', { queue: 'not a queue', data: 1 }), { code: 'invalid-parameter' })
  },

  async 'update changes only what is given, and a delay of 0 makes the job due'(s) {
    await s.add('a', { delay: hour, priority: 5 })
    await s.queue('update', { id: 'a', data: 'new' })
    assertHas(await s.job('a'), { state: 'delayed', data: 'new', priority: 5 })
    await s.queue('update', { id: 'a', delay: 0, priority: 0 })
    assertHas(await s.jobWhen('a', 'waiting'), { data: 'new', priority: 0 })
  },

  async 'result waits for the end, and tells a pending, a cancelled and a failed job apart'(s) {
    const { worker, attempt } = await s.running()
    const result = s.queue('result', { id: 'a' })
    await assert.rejects(s.queue('result', { id: 'a', timeout: 3000 }), { code: 'job-pending' })
    await s.add('b')
    await s.queue('remove', { id: 'b' })
    await assert.rejects(s.queue('result', { id: 'b' }), { code: 'job-cancelled' })
    attempt.end('return', { value: { paid: true } })
    assert.deepEqual(await result, { paid: true })
    assertHas(await s.queue('get', { id: 'a' }), { state: 'done', result: { paid: true }, attempts: 1 })
    await s.add('c')
    ;(await worker.next()).end('fail', { message: 'no such account', retryIn: 'never' })
    await assert.rejects(s.queue('result', { id: 'c' }), { code: 'job-failed', message: /no such account/ })
  },

  async 'retry and retryAll give failed jobs their attempts again'(s) {
    const { worker, attempt } = await s.running({ onFailure: { queue: `${s.name}-dead` } })
    attempt.end('fail', { message: 'first', retryIn: 'never' })
    await s.jobWhen('a', 'failed')
    assert.match(String((await s.queue('get', { id: 'a' })).error), /first/)
    await s.queue('retry', { id: 'a' })
    ;(await worker.next()).end('fail', { message: 'second', retryIn: 'never' })
    await assert.rejects(s.queue('result', { id: 'a' }), { message: /second/ })
    assertHas(await s.queue('retryAll', { filter: { hasFailureJob: false } }), { count: 0 })
    assertHas(await s.queue('retryAll', { filter: { retryRisk: false } }), { count: 0 })
    assertHas(await s.queue('retryAll', { filter: { retryRisk: true } }), { count: 1, withFailureJob: 1 })
    ;(await worker.next()).end('return')
    assert.equal(await s.queue('result', { id: 'a' }), null)
  },

  async 'a job expires by its own time or by that of its queue, and result says so'(s) {
    await s.add('a', { expires: 1 })
    await assert.rejects(s.queue('result', { id: 'a' }), { code: 'job-cancelled', message: /expired before/ })
    await s.add('b')
    await s.queue('configure', { settings: { expires: 1 } })
    await assert.rejects(s.queue('result', { id: 'b' }), { code: 'job-cancelled', message: /expired before/ })
    assertHas(await s.job('b'), { state: 'cancelled', expired: true })
  },

  async 'a job that fails for good adds the job that its own onFailure names, or that of its queue'(s) {
    await s.queue('configure', { settings: { onFailure: { queue: s.name, name: 'of-queue' } } })
    const { worker, attempt } = await s.running({ onFailure: { queue: s.name, name: 'own' } })
    attempt.end('fail', { message: 'no such account', retryIn: 'never' })
    ;(await worker.next()).end('return')
    await s.add('b', { name: 'mail' }, { to: 1 })
    ;(await worker.next()).end('fail', { message: 'no such account', retryIn: 'never' })
    ;(await worker.next()).end('return')
    const [own] = await s.queue<Fields[]>('list', { filter: { name: 'own' } })
    const [ofQueue] = await s.queue<Fields[]>('list', { filter: { name: 'of-queue' } })
    assertHas(own?.data, { queue: s.name, id: 'a', error: (await s.job('a')).error })
    assertHas(ofQueue?.data, { queue: s.name, id: 'b', name: 'mail', data: { to: 1 } })
  },

  async 'configure changes only the settings that it names'(s) {
    const settings = {
      attempts: 4,
      minBackoff: 1500,
      maxBackoff: 60_000,
      maxRun: 2 * hour,
      concurrency: 2,
      paused: true,
    }
    await s.queue('configure', { settings })
    const before = (await s.ask(`queues/${s.name}`)).settings as Fields
    assertHas(before, { ...settings, minBackoff: '1500ms', maxBackoff: '1m', maxRun: '2h' })
    await s.queue('configure', { settings: { paused: false } })
    assert.deepEqual((await s.ask(`queues/${s.name}`)).settings, { ...before, paused: false })
  },

  async 'the events of a queue follow a job from its add to its end'(s) {
    const events = s.driver.begin('events', { queue: s.name })
    await events.item('synced')
    ;(await s.running()).attempt.end('return')
    await events.item('drained')
    assertHas(
      events.items,
      ['synced', 'added', 'started', 'done', 'drained'].map((type) => ({ type })),
    )
  },

  async 'large integers and long texts pass through data, results and keys unchanged'(s) {
    const value = { id: 2n ** 63n - 1n, low: -(2n ** 53n) - 1n, half: 0.5, text: 'ü\u2028\r\n😀<'.repeat(10_000) }
    await s.add('a', {}, value)
    const attempt = await s.work().next()
    assertHas(attempt.given, { data: value })
    attempt.end('return', { value })
    assert.deepEqual(await s.queue('result', { id: 'a' }), value)
    assertHas(await s.job('a'), { data: value, result: value })
    await s.call('setKey', { key: s.name, value })
    assertHas(await s.call('getKey', { key: s.name }), { value })
  },
}
