// Commands for a listener, and for a node whose instance is set aside.

import assert from 'node:assert/strict'
import { until } from '../../../../scripts/harness/until.ts'
import { startServer } from '../../delivery/test-server.ts'
import type { Fields } from '../protocol.ts'
import { NodeProxy } from '../proxy.ts'
import type { Scenarios } from '../scene.ts'

export const commands: Scenarios = {
  async 'calls that wait for delivery stay with the listener of the first address, and propose each command once'(s) {
    const heard = new Map<number, string>()
    let isDown = true
    const server = await startServer((_request, body, response) => {
      const { node, commands } = JSON.parse(String(body))
      if (node !== 'n1') return response.end()
      if (!isDown) for (const { index, command } of commands) heard.set(index, command)
      return response.writeHead(isDown ? 503 : 204).end()
    })
    const cluster = await s.startCluster({ size: 2, env: () => ({ APP_WEBHOOK_URL: server.url }) })
    s.t.after(() => server.stop())
    await cluster.serve()
    const proxy = await NodeProxy.withDriver(s)
    await s.start({ url: [proxy.url, cluster.get('n2').apiUrl] })
    const wait = 'delivered'
    await s.call('propose', { command: 'a' })
    await Promise.all([{}, { wait }].map((options) => assert.rejects(s.call('barrier', { ...options, timeout: 500 }))))
    await s.call('barrier', { wait: 'applied' })

    // Any other call would move to n2 after this error, or after a lost answer.
    const problem = { code: 'apply-pending', detail: 'Not delivered yet', outcome: 'committed', index: 1, term: 1 }
    await proxy.answer({ request: /wait=delivered/, status: 504, body: JSON.stringify(problem) })
    const assertHeard = ({ index }: Fields) => assert.ok(heard.has(Number(index)))
    const calls = Promise.all([
      ...[...'bcdef'].map((command) => s.call('propose', { command, wait }).then(assertHeard)),
      s.call('propose', { command: 'g', wait, key: 'g' }).then(assertHeard),
      s.call<Fields[]>('proposeBatch', { commands: ['h', 'i'], wait }).then((all) => all.map(assertHeard)),
    ])
    await until('a repeat', () => proxy.sent.split(/idempotency-key: g\r/i).length > 2)
    proxy.losesAnswerTo = /wait=delivered/
    await proxy.answer(null)
    await s.call('propose', { command: 'j' })
    isDown = false
    await calls
    const { position } = await s.call('barrier', { wait })
    assert.equal(position, Math.max(...heard.keys()))
    assert.deepEqual([...heard.values()].sort(), [...'abcdefghij'])

    isDown = true
    await s.start({ url: cluster.get('n2').apiUrl })
    const { index } = await s.call('propose', { command: 'k', wait })
    await assert.rejects(s.call('skip', { index }), { code: 'already-applied' })
  },

  async 'a skip always says whether it is strict, so that a node of any release does the same'(s) {
    const proxy = await NodeProxy.withDriver(s)
    await proxy.answer({ request: /\/skip/, status: 200, body: '{"index":7}' })
    for (const options of [{}, { strict: false }, { force: true }]) await s.call('skip', { index: 7, ...options })
    const queries = proxy.sent.match(/(?<=\/skip\?)\S+/g)?.map((text) => new URLSearchParams(text))
    assert.deepEqual(
      queries?.map((query) => `strict=${query.get('strict')} force=${query.get('force') ?? false}`),
      ['strict=true force=false', 'strict=false force=false', 'strict=false force=true'],
    )
  },

  async 'a retry whose result a crash has lost is sent once, and is told how to keep an outcome'(s) {
    // The application keeps its position, as one with a database does. So it never applies a command again.
    const applied: number[] = []
    const server = await startServer(({ url }, body, response) => {
      if (url?.endsWith('/position')) return response.end(JSON.stringify({ position: applied.at(-1) ?? 0 }))
      if (!url?.endsWith('/apply')) return response.writeHead(404).end()
      const { after, commands } = JSON.parse(String(body))
      if (after !== (applied.at(-1) ?? 0)) return response.writeHead(409).end(`{"position":${applied.at(-1)}}`)
      return response.end(JSON.stringify({ results: commands.map(({ index }: Fields) => applied.push(Number(index))) }))
    })
    const cluster = await s.startCluster({ size: 1, env: () => ({ APP_URL: server.url }) })
    s.t.after(() => server.stop())
    await cluster.serve()
    const proxy = await NodeProxy.withDriver(s)
    await s.call('propose', { command: 'a', key: 'order-1' })
    await cluster.kill('n1')
    cluster.start('n1')
    await cluster.serve()
    await s.start({ url: proxy.url })
    const lost = { code: 'result-unknown', message: /Stop retrying, and do not use a new key.*`apply` can save it/ }
    await assert.rejects(s.call('propose', { command: 'a', key: 'order-1' }), lost)
    assert.equal(proxy.sent.match(/idempotency-key: order-1/gi)?.length, 2)
    assert.equal(applied.length, 1)
  },

  async 'a client whose numbered key is refused reports that, and continues under a new name'(s) {
    const proxy = await NodeProxy.withDriver(s)
    const refusal = { code: 'idempotency-key-reused', status: 422, detail: 'Use a new key', outcome: 'not_applied' }
    const names = () => new Set(proxy.sent.match(/(?<=idempotency-key: ~)[\w-]+/gi)).size
    await proxy.answer({ request: /v1\/commands/, status: 422, body: JSON.stringify(refusal) })
    await assert.rejects(s.call('propose', { command: 'a' }), { code: refusal.code })
    assert.equal(names(), 1)
    await proxy.answer({ request: /v1\/commands/, status: 200, body: JSON.stringify({ results: [refusal, refusal] }) })
    await s.call('proposeBatch', { commands: ['b', 'c'] })
    assert.equal(names(), 2)
    await proxy.answer(null)
    for (const command of 'de') await s.call('propose', { command })
    assert.equal(names(), 3)
  },

  async 'a line of a batch is retried after each error after which a single command is'(s) {
    const proxy = await NodeProxy.withDriver(s)
    for (const [code, status] of Object.entries({ 'too-many-keys': 429, 'not-a-member': 503 })) {
      const line = { code, status, detail: 'Try again later', outcome: 'not_applied' }
      await proxy.answer({ request: /commands\/batch/, status: 200, body: JSON.stringify({ results: [line, line] }) })
      const sent = () => proxy.sent.split('commands/batch').length
      const before = sent()
      const call = s.call<Fields[]>('proposeBatch', { commands: ['a', 'b'] })
      await until('a repeat', () => sent() >= before + 2)
      await proxy.answer(null)
      assert.deepEqual(
        (await call).map(({ index }) => typeof index),
        ['number', 'number'],
      )
    }
  },

  async 'typescript, python: a wrong `wait` is refused with the choices'(s) {
    const refusal = { code: 'invalid-parameter', message: /it takes .*delivered/ }
    await assert.rejects(s.call('propose', { command: 0, wait: 'heard' }), refusal)
  },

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
