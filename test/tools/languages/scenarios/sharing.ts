// Calls share a request only if they begin within 50 ms of each other. A busy machine can take longer than that to
// start one thread, so these scenarios run when no other test takes the processors.

import assert from 'node:assert/strict'
import { until } from '../../../../scripts/harness/until.ts'
import { ExampleApp } from '../../apps/example-app.ts'
import { NodeProxy } from '../proxy.ts'
import { assertHas, type Scenarios } from '../scene.ts'

export const sharing: Scenarios = {
  async 'calls share open connections, and concurrent ones travel together with their own answers'(s) {
    const proxy = await NodeProxy.withDriver(s)
    for (let data = 0; data < 20; data++) await s.queue('add', { data })
    assert.ok(proxy.connections <= 3, `20 calls opened ${proxy.connections} connections`)
    // Each answer could otherwise arrive before the driver has begun the next call.
    proxy.delayMs = 300
    proxy.sent = ''
    const ids = Array.from({ length: 100 }, (_, at) => `job-${at}`)
    const added = Promise.all(ids.map((id) => s.add(id)))
    assertHas(
      await added,
      ids.map((id) => ({ id, existed: false })),
    )
    const requests = proxy.sent.match(/ HTTP\/1\.1\r\n/g)?.length ?? 0
    assert.ok(requests <= 50, `100 calls made ${requests} requests`)
    assertHas(await s.ask(`queues/${s.name}`), { waiting: 120 })
  },

  async 'proposals with a version wait until it is in force, and share requests'(s) {
    const machine = { version: 1 }
    const application = new ExampleApp()
    application.tellPosition = () => ({ status: 200, body: { position: application.position, machine } })
    application.decide = (command) => ('version' in command ? command.version : null)
    const APP_URL = await application.listen()
    s.t.after(() => application.close())
    await (await s.startCluster({ size: 1, env: () => ({ APP_URL }) })).serve()
    const proxy = await NodeProxy.withDriver(s)
    assertHas(await s.call('propose', { command: 0, version: 1 }), { result: 1 })
    assert.doesNotMatch(proxy.sent, /version=/)
    const pending = { code: 'upgrade-pending', message: /n1/ }
    await assert.rejects(s.call('propose', { command: 0, version: 2, timeout: 3000 }), pending)

    proxy.sent = ''
    const waiting = Array.from({ length: 100 }, (_, command) => s.call('propose', { command, version: 2 }))
    assertHas(await s.call('propose', { command: 0 }), { result: 1 })
    await until('a shared request', () => /POST \/v1\/commands\/batch\?\S*version=2/.test(proxy.sent))
    machine.version = 2
    for (const answer of await Promise.all(waiting)) assertHas(answer, { result: 2 })
  },
}
