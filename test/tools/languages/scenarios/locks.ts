// Locks, and the session that owns them.

import assert from 'node:assert/strict'
import { until } from '../../../../scripts/harness/until.ts'
import type { Fields } from '../protocol.ts'
import { assertHas, type Scenarios } from '../scene.ts'

export const locks: Scenarios = {
  async 'a lock has one holder, passes on with a higher token, and gives the result of the work'(s) {
    const first = s.lock()
    const holder = await first.next()
    assertHas(await s.heldLock(), { fencingToken: holder.given.fencingToken })
    const second = s.lock()
    await until(async () => (await s.heldLock())?.waiting === 1)
    assert.equal(second.scopes.length, 0)
    holder.end('return', { value: 'report' })
    assert.equal(await first.value(), 'report')
    const next = await second.next()
    assert.ok(Number(next.given.fencingToken) > Number(holder.given.fencingToken))
    next.end('fail', { message: 'out of paper' })
    await assert.rejects(second.value(), /out of paper/)
    await until(async () => (await s.heldLock()) === undefined)
  },

  async 'a wait that ends gives lock-held, and leaves the line'(s) {
    await s.lock().next()
    for (const wait of [0, 200]) await assert.rejects(s.lock({ wait }).value(), { code: 'lock-held' })
    await until(async () => (await s.heldLock())?.waiting === 0)
    await s.lock({ name: `free/ü ${s.name}`, wait: 0 }).next()
  },

  async 'work that has lost its lock is told so, is fenced off, and runs again'(s) {
    const lock = s.lock()
    const lost = await lock.next()
    async function write({ fencingToken }: Fields): Promise<boolean> {
      const conditions = [{ lock: s.name, fencingToken }]
      return (await s.call('transaction', { conditions, changes: [{ set: s.name, value: 1 }] })).succeeded === true
    }
    assert.equal(await write(lost.given), true)
    await s.call('revokeLock', { name: s.name })
    assert.equal(await lost.call('aborted'), 'lock-lost')
    lost.end('return', { value: 'stale' })
    const again = await lock.next()
    assert.deepEqual([await write(lost.given), await write(again.given)], [false, true])
    again.end('return', { value: 'fresh' })
    assert.equal(await lock.value(), 'fresh')
  },

  async 'with again: false, a lost lock is an error, even if the work returns'(s) {
    const lock = s.lock({ again: false })
    const holder = await lock.next()
    await s.call('revokeLock', { name: s.name })
    await holder.call('aborted')
    holder.end('return')
    await assert.rejects(lock.value(), { code: 'lock-lost' })
  },

  async 'a process that dies loses its lock, its job and its keys, which had one session'(s) {
    const driver = await s.start({ url: s.url, label: s.name })
    await Promise.all([s.lock().next(), s.running({ attempts: 1 })])
    await s.call('setKey', { key: s.name, value: 1, session: true })
    assert.equal(((await s.ask('sessions')).sessions as Fields[]).filter(({ label }) => label === s.name).length, 1)
    driver.signal('SIGKILL')
    await s.jobWhen('a', 'failed')
    await until(async () => (await s.heldLock()) === undefined && (await s.key(s.name)).code === 'key-not-found')
  },

  async 'close releases jobs, aborts the work under locks, and ends later calls'(s) {
    await s.start()
    const [holder, { attempt }] = await Promise.all([s.lock().next(), s.running()])
    const closed = s.call('close')
    await Promise.all([attempt, holder].map((scope) => scope.call('aborted').then(() => scope.end('return'))))
    await closed
    assertHas(await s.jobWhen('a', 'waiting'), { attempts: 0 })
    await until(async () => (await s.heldLock()) === undefined)
    await assert.rejects(s.add('b'), { code: 'client-closed' })
  },
}
