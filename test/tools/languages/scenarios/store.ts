// Keys, watches, transactions, schedules and commands.

import assert from 'node:assert/strict'
import { ExampleApp } from '../../apps/example-app.ts'
import type { Fields } from '../protocol.ts'
import { NodeProxy } from '../proxy.ts'
import { assertHas, type Scenarios } from '../scene.ts'

const conditionFailed = { code: 'condition-failed' }

export const store: Scenarios = {
  async 'a key is written, read and deleted, and a stored null differs from a missing key'(s) {
    const key = `${s.name}/../ü b?%+#`
    assert.equal(await s.call('getKey', { key }), null)
    const { modifiedIndex } = await s.call('setKey', { key, value: null })
    assertHas(await s.call('getKey', { key }), { value: null, modifiedIndex })
    assertHas(await s.key(key), { key, modifiedIndex })
    await s.call('deleteKey', { key })
    assert.equal(await s.call('getKey', { key }), null)
  },

  async 'a write whose condition does not hold changes nothing'(s) {
    const key = s.name
    const { modifiedIndex: ifMatch } = await s.call('setKey', { key, value: 1, ifNoneMatch: true })
    await assert.rejects(s.call('setKey', { key, value: 2, ifNoneMatch: true }), conditionFailed)
    await s.call('setKey', { key, value: 3, ifMatch })
    await assert.rejects(s.call('setKey', { key, value: 4, ifMatch }), conditionFailed)
    await assert.rejects(s.call('deleteKey', { key, ifMatch }), conditionFailed)
    assertHas(await s.key(key), { value: 3 })
  },

  async 'a list has the keys of its prefix from every page, and deletePrefix deletes only these'(s) {
    const prefix = `${s.name}/a&`
    const items = [1, 2, 3, 4, 5].map((value) => ({ key: `${prefix}${value} +`, value }))
    await Promise.all([...items, { key: `${s.name}/b`, value: 0 }].map((item) => s.call('setKey', item)))
    assertHas(await s.call('listKeys', { prefix, pageSize: 2 }), items)
    await s.call('deletePrefix', { prefix })
    assertHas(await s.call('listKeys', { prefix: `${s.name}/` }), [{ key: `${s.name}/b` }])
  },

  async 'a read is repeated after the node has had no room for its answer'(s) {
    const proxy = await NodeProxy.withDriver(s)
    const item = { key: s.name, value: 1 }
    await s.call('setKey', item)
    const body = JSON.stringify({ code: 'too-many-streams', detail: 'Try again later' })
    const reads = [['getKey', { key: s.name }, item] as const, ['listKeys', { prefix: s.name }, [item]] as const]
    for (const [name, given, expected] of reads) {
      const refused = proxy.answer({ request: /v1\/(kv|reads)/, status: 429, body, retryAfterS: 0 }, 2)
      const read = s.call(name, given)
      await refused
      await proxy.answer(null)
      assertHas(await read, expected)
    }
  },

  async 'a watch gives the current keys, and then each write, deletion and expiry'(s) {
    const [old, brief] = [`${s.name}/old`, `${s.name}/brief`]
    await s.call('setKey', { key: old, value: 1 })
    const watch = s.driver.begin('watchKeys', { prefix: `${s.name}/` })
    await watch.item('synced')
    await s.call('setKey', { key: s.name, value: 'outside' })
    await s.call('deleteKey', { key: old })
    await s.call('setKey', { key: brief, value: 2, ttl: 200 })
    await watch.item('expired')
    assertHas(watch.items, [
      { type: 'set', key: old, value: 1 },
      { type: 'synced' },
      { type: 'deleted', key: old },
      { type: 'set', key: brief, value: 2 },
      { type: 'expired', key: brief },
    ])
  },

  async 'a transaction makes all its changes, or none'(s) {
    await s.add('old')
    const { modifiedIndex } = await s.call('setKey', { key: `${s.name}/old`, value: 0 })
    const holding = [
      { key: s.name, modifiedIndex: 0 },
      { key: `${s.name}/old`, modifiedIndex },
    ]
    const changes = [
      { set: s.name, value: false, ttl: 3_600_000 },
      { delete: `${s.name}/old` },
      { addJob: s.name, data: 0, id: 'new' },
      { cancelJob: 'old', queue: s.name },
    ]
    const run = (state: string) =>
      s.call('transaction', { conditions: [...holding, { job: 'old', queue: s.name, state }], changes })
    assertHas(await run('failed'), { succeeded: false })
    assertHas(await s.job('new'), { code: 'job-not-found' })
    assertHas(await run('waiting'), { succeeded: true })
    assert.equal((await s.key(s.name)).value, false)
    assertHas(await s.key(`${s.name}/old`), { code: 'key-not-found' })
    assert.equal((await s.job('new')).data, 0)
    assertHas(await s.job('old'), { state: 'cancelled' })
    assertHas(await s.call('transaction', { conditions: holding.slice(0, 1), changes }), { succeeded: false })
  },

  async 'a transaction that is repeated with its idempotency key takes effect once'(s) {
    const args = { conditions: [], changes: [{ addJob: s.name, data: 1 }], idempotencyKey: s.name }
    for (let time = 0; time < 2; time++) assertHas(await s.call('transaction', args), { succeeded: true })
    assertHas(await s.ask(`queues/${s.name}`), { waiting: 1 })
  },

  async 'schedules arrive with their timing, and are listed and deleted'(s) {
    const [nightly, once] = [`${s.name}-cron`, `${s.name}-at`]
    const cron = { cron: '0 3 1 1 *', timezone: 'Europe/Berlin' }
    const job = { queue: s.name, data: 4 }
    assertHas(await s.call('schedule', { name: nightly, ...cron, job }), { existed: false })
    assertHas(await s.call('schedule', { name: nightly, ...cron, job }), { existed: true })
    assertHas(await s.ask(`schedules/${nightly}`), cron)
    const { next } = await s.call('schedule', { name: once, at: '2100-01-01T01:00:00+01:00', command: 0 })
    assert.equal(Date.parse(String(next)), Date.parse('2100-01-01T00:00:00Z'))
    assert.equal((await s.ask(`schedules/${once}`)).command, 0)
    await assert.rejects(s.call('schedule', { name: s.name, cron: 'at dawn', job }), { code: 'invalid-command' })
    await s.call('unschedule', { name: once })
    const names = (await s.call<Fields[]>('schedules')).map(({ name }) => String(name))
    assert.deepEqual(
      names.filter((name) => name.startsWith(s.name)),
      [nightly],
    )
  },

  async 'a schedule stays paused when it is set again, until it is resumed'(s) {
    const { name } = s
    const schedule = { name, cron: '0 3 1 1 *', command: 0 }
    const listed = async () => (await s.call<Fields[]>('schedules')).find((one) => one.name === name)
    await assert.rejects(s.call('pauseSchedule', { name }), { code: 'schedule-not-found' })
    await s.call('schedule', schedule)
    for (const hasChanged of [true, false]) assert.equal(await s.call('pauseSchedule', { name }), hasChanged)
    assertHas(await s.call('schedule', schedule), { isPaused: true })
    assert.equal((await listed())?.isPaused, true)
    for (const hasChanged of [true, false]) assert.equal(await s.call('resumeSchedule', { name }), hasChanged)
    assert.equal((await listed())?.isPaused, undefined)
  },

  async 'a schedule adds its job again and again'(s) {
    await s.call('schedule', { name: s.name, every: 1000, job: { queue: s.name, data: 'tick' } })
    const worker = s.work({ slots: 2 })
    for (let time = 0; time < 2; time++) assertHas((await worker.next()).given, { data: 'tick' })
    await s.call('unschedule', { name: s.name })
  },

  async 'a command reaches the application once for its key, and its result returns'(s) {
    const applied: unknown[] = []
    const application = new ExampleApp()
    application.decide = ({ command }) => ({ count: applied.push(command) })
    const APP_URL = await application.listen()
    s.t.after(() => application.close())
    await (await s.startCluster({ size: 1, env: () => ({ APP_URL }) })).serve()
    await s.start()
    const { index, result } = await s.call('propose', { command: { op: 'first' }, key: 'order-1' })
    assert.deepEqual(result, { count: 1 })
    assertHas(await s.call('propose', { command: { op: 'first' }, key: 'order-1' }), { index, result })
    assert.ok(Number((await s.call('propose', { command: 2, wait: 'committed' })).index) > Number(index))
    assertHas(await s.call('propose', { command: 3 }), { result: { count: 3 } })
    assert.deepEqual(applied, [{ op: 'first' }, 2, 3])
  },
}
