// With a secret, the hooks accept only requests that are signed as by the Standard Webhooks library.

import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Webhook } from 'standardwebhooks'
import { batch, positionOf, recorder } from '../../../../tools/client/hook-kit.ts'
import { type HookCall, servers } from '../../../../tools/client/hook-servers.ts'

const secret = `whsec_${Buffer.alloc(32, 'mine').toString('base64')}`
const other = `whsec_${Buffer.alloc(32, 'other').toString('base64')}`

interface Signing {
  /** The end of the id. */
  readonly name?: string
  readonly by?: readonly string[]
  readonly secondsAgo?: number
  /** What is signed instead of the body. */
  readonly content?: string
}

function signed(body: string, { name = '1-1', by = [secret], secondsAgo = 0, content = body }: Signing = {}): HookCall {
  const id = `orders-n1-${name}`
  const at = new Date(Date.now() - secondsAgo * 1000)
  const headers = {
    'webhook-id': id,
    'webhook-timestamp': String(Math.floor(at.getTime() / 1000)),
    'webhook-signature': by.map((each) => new Webhook(each).sign(id, at, content)).join(' '),
  }
  return body === '' ? { headers } : { headers, body }
}

for (const [name, serve] of servers) {
  describe(`hooks with ${name}`, () => {
    it('a batch that is signed with the secret is accepted', async (t) => {
      const { applied, options } = recorder()
      const served = await serve(t, { ...options, secret })
      assert.equal((await served.send('POST', '/apply', signed(batch(0, [1], { command: 'ü' })))).status, 200)
      assert.deepEqual(applied, ['ü'])
    })

    it('one valid signature is enough while a secret is being replaced', async (t) => {
      for (const [secrets, by] of [
        [[secret, other], [other]],
        [[secret], [other, secret]],
        [`${other} ${secret}`, [secret]],
        [`${other},${secret}`, [other, secret]],
      ] as const) {
        const served = await serve(t, { ...recorder().options, secret: secrets })
        const call = signed(batch(0, [1]), { by })
        const more = `v1a,AAAA ${call.headers?.['webhook-signature']}`
        const headers = { ...call.headers, 'webhook-signature': more }
        assert.equal((await served.send('POST', '/apply', { ...call, headers })).status, 200)
      }
    })

    it('a batch without a valid signature is refused, and none of its commands is applied', async (t) => {
      const { applied, options } = recorder()
      const served = await serve(t, { ...options, secret })
      const body = batch(0, [1])
      const good = signed(body)
      const withHeaders = (headers: Record<string, string>) => ({ body, headers: { ...good.headers, ...headers } })
      const { 'webhook-id': _, ...noId } = good.headers ?? {}
      const calls: readonly (readonly [what: string, call: HookCall])[] = [
        ['without a signature', { body }],
        ['without an id', { body, headers: noId }],
        ['with the signature of another secret', signed(body, { by: [other] })],
        ['with the signature of another body', { ...good, body: `${body} ` }],
        ['with another id', withHeaders({ 'webhook-id': 'orders-n1-1-2' })],
        ['with an invalid timestamp', withHeaders({ 'webhook-timestamp': 'now' })],
        ['with another timestamp', withHeaders({ 'webhook-timestamp': String(Math.floor(Date.now() / 1000) - 7) })],
        ['with a timestamp that is too old', signed(body, { secondsAgo: 302 })],
        ['with a timestamp in the future', signed(body, { secondsAgo: -360 })],
        ...['', 'v1', 'v1,', ',', 'v1,AAAA', 'v2,AAAA'].map(
          (text) => [`with the signature "${text}"`, withHeaders({ 'webhook-signature': text })] as const,
        ),
      ]
      for (const [what, call] of calls) assert.equal((await served.send('POST', '/apply', call)).status, 401, what)
      assert.deepEqual([applied, served.errors], [[], []])
      assert.equal((await served.send('POST', '/apply', signed(body, { secondsAgo: 290 }))).status, 200)
    })

    it('requests for the position and a snapshot are signed without a body, and a restore is signed with its position', async (t) => {
      let state: unknown = 'mine'
      let changes = 0
      const served = await serve(t, {
        ...recorder().options,
        secret,
        snapshot: () => state,
        restore: async (incoming) => {
          state = await incoming.json()
        },
        leadership: () => {
          changes++
        },
      })
      const change = '{"event":"acquired","leader":"n1","term":3,"fencingToken":3}'
      const put = { 'raft-position': '9', 'raft-length': '8', 'content-type': 'application/octet-stream' }
      const body = Buffer.from('"theirs"')
      const restore = (content: string) => {
        const { headers } = signed('', { name: 'restore-9', content })
        return served.send('PUT', '/snapshot', { headers: { ...headers, ...put }, body })
      }
      for (const answer of [
        await served.send('GET', '/position'),
        await served.send('POST', '/snapshot'),
        await served.send('PUT', '/snapshot', { headers: put, body }),
        await served.send('POST', '/leadership', { body: change }),
        await restore('8'),
      ]) {
        assert.equal(answer.status, 401)
      }
      assert.deepEqual([state, changes], ['mine', 0])
      assert.equal((await served.send('GET', '/position', signed('', { name: 'position-1' }))).status, 200)
      assert.equal((await served.send('POST', '/snapshot', signed('', { name: 'snapshot-1' }))).text, '"mine"')
      assert.equal((await served.send('POST', '/leadership', signed(change, { name: 'leadership-3-1' }))).status, 204)
      assert.equal((await restore('9')).status, 204)
      assert.deepEqual([state, changes], ['theirs', 1])
    })
  })
}

const [[, serve] = assert.fail()] = servers
const allHooks = { apply() {}, snapshot: () => 0, restore() {}, leadership() {}, digest: () => 'a', secret }

it('a signature is valid only for the hook that its id names', async (t) => {
  const served = await serve(t, allHooks)
  const change = '{"event":"acquired","leader":"n1","term":3,"fencingToken":3}'
  const requests = [
    ['position-1', 'GET', '/position', ''],
    ['digest-1', 'GET', '/digest', ''],
    ['snapshot-1', 'POST', '/snapshot', ''],
    ['1-1', 'POST', '/apply', batch(0, [1])],
    ['restore-9', 'PUT', '/snapshot', '9'],
    ['leadership-3-1', 'POST', '/leadership', change],
  ] as const
  // Nodes may have the name of a hook.
  for (const node of ['', 'snapshot-', 'leadership-x-'])
    for (const [own, method, path, body] of requests)
      for (const name of ['health-1', ...requests.map(([name]) => name)]) {
        const id = node + name
        // These ids end as those of two hooks do. Their signed bodies tell them apart.
        if ((name === 'leadership-3-1' && path === '/apply') || (id === 'snapshot-1-1' && own === 'snapshot-1'))
          continue
        const call = signed(body, { name: id })
        const { status } = await served.send(method, path, {
          ...call,
          headers: { ...call.headers, 'raft-position': '9' },
        })
        assert.equal(status !== 401, name === own, `${id} for ${method} ${path}`)
      }
  assert.equal((await served.send('POST', '/apply', signed(change, { name: 'leadership-3-1' }))).status, 400)
  assert.equal((await served.send('POST', '/apply', signed(batch(1, []), { name: 'probe-1' }))).status, 409)
})

it('the headers of a snapshot read the state once, and those of a restore replace it once', async (t) => {
  const served = await serve(t, allHooks)
  const statuses: number[] = []
  for (const name of ['snapshot-1', 'snapshot-2', 'snapshot-1'])
    statuses.push((await served.send('POST', '/snapshot', signed('', { name }))).status)
  const headers = { ...signed('9', { name: 'restore-9' }).headers, 'raft-position': '9', 'raft-length': '1' }
  for (const body of ['1', '1']) statuses.push((await served.send('PUT', '/snapshot', { headers, body })).status)
  assert.deepEqual(statuses, [200, 200, 401, 204, 401])
})

it('signatures are not checked with the secret null', async (t) => {
  const served = await serve(t, { ...recorder().options, secret: null })
  assert.equal((await served.send('POST', '/apply', signed(batch(0, [1]), { by: [other] }))).status, 200)
  assert.equal(await positionOf(served), 1)
})
