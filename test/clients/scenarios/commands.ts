// Commands for a node whose instance is set aside.

import assert from 'node:assert/strict'
import { NodeProxy } from '../proxy.ts'
import type { Scenarios } from '../scene.ts'

export const commands: Scenarios = {
  async 'a proposal that meets an instance that is set aside fails at once, or goes on to the next address'(s) {
    const proxy = await NodeProxy.withDriver(s)
    const problem = { code: 'set-aside', detail: 'The instance differs', outcome: 'not_applied' }
    await proxy.answer({ request: /^POST \/v1\/commands/, status: 503, body: JSON.stringify(problem) })
    const args = { command: 0, wait: 'committed' }
    await assert.rejects(s.call('propose', args), { code: 'set-aside', message: /The instance differs/ })
    assert.equal(proxy.sent.match(/POST \/v1\/commands/g)?.length, 1)
    await s.start({ url: [proxy.url, s.url] })
    assert.ok(Number((await s.call('propose', args)).index) > 0)
    assert.equal(proxy.sent.match(/POST \/v1\/commands/g)?.length, 2)
  },
}
