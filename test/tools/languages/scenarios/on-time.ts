// The scenarios in which a lock must last. It does so only while the node and the client answer within a few seconds,
// so these scenarios run when no other test takes the processors.

import assert from 'node:assert/strict'
import { freeAfterMs } from '../../../../src/server/node/services/sessions/local-session.ts'
import { NodeProxy } from '../proxy.ts'
import { assertHas, type Scenarios } from '../scene.ts'

export const onTime: Scenarios = {
  async 'a paused process keeps its lock and its job'(s) {
    const driver = await s.start()
    const lock = s.lock({ again: false })
    const [holder, { attempt }] = await Promise.all([lock.next(), s.running()])
    driver.signal('SIGSTOP')
    await s.outlast(freeAfterMs + 500)
    driver.signal('SIGCONT')
    await s.outlast(1000)
    for (const scope of [holder, attempt]) scope.end('return')
    await lock.value()
    assertHas(await s.jobWhen('a', 'done'), { attempts: 1 })
  },

  async 'a holder behind a proxy that fails is told to stop while it still has the lock'(s) {
    const proxy = await NodeProxy.withDriver(s)
    const holder = await s.lock().next()
    await proxy.answer({ request: /^/, status: 502, body: '' })
    proxy.cut()
    assert.equal(await holder.call('aborted'), 'lock-lost')
    assertHas(await s.heldLock(), { fencingToken: holder.given.fencingToken })
  },

  async 'a client behind a proxy keeps its session over a broken connection, and learns what it has missed'(s) {
    const proxy = await NodeProxy.withDriver(s)
    const lock = s.lock({ again: false })
    const [holder, { worker, attempt }] = await Promise.all([lock.next(), s.running({}, { slots: 2 })])
    proxy.isSilent = true
    await s.ask(`jobs/${s.name}?id=b`, 'POST', 0)
    await s.jobWhen('b', 'running')
    await s.ask(`jobs/${s.name}/a`, 'DELETE')
    proxy.cut()
    proxy.isSilent = false
    await attempt.call('aborted')
    const missed = await worker.next()
    await s.outlast(freeAfterMs + 500)
    for (const scope of [holder, missed]) scope.end('return')
    await lock.value()
    assertHas(await s.jobWhen('b', 'done'), { attempts: 1 })
  },

  async 'a restart of the sidecar ends no call, no lock, no place in a line and no job'(s) {
    const cluster = await s.startCluster({ size: 1 })
    await Promise.all([cluster.serve(), s.start()])
    const lock = s.lock({ again: false })
    const [holder, { worker, attempt }] = await Promise.all([lock.next(), s.running()])
    const waiter = s.lock()
    const result = s.queue('result', { id: 'a' })
    await cluster.kill('n1')
    attempt.end('return', { value: 'kept' })
    const added = s.add('b')
    cluster.start('n1')
    assert.deepEqual(await Promise.all([result, added.then(({ id }) => id)]), ['kept', 'b'])
    assertHas((await worker.next()).given, { id: 'b' })
    assert.equal(waiter.scopes.length, 0)
    holder.end('return')
    await Promise.all([lock.value(), waiter.next()])
  },
}
