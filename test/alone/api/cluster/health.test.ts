// Health checks in each role, /livez, /readyz in etcd's form, /metrics.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { NodeStatus } from '../../../../src/server/node/contract.ts'
import { fullDisk } from '../../../tools/api/problems.ts'
import { startApi } from '../../../tools/api/running-api.ts'

const states: readonly [
  name: string,
  role: NodeStatus['role'],
  leader: string | null,
  quorum: boolean,
  ok: 'leader' | 'follower' | 'learner' | null,
][] = [
  ['a leader with its quorum', 'leader', 'n1', true, 'leader'],
  ['a leader without a confirmed quorum', 'leader', 'n1', false, null],
  ['a follower of a known leader', 'follower', 'n2', false, 'follower'],
  ['a follower without a known leader', 'follower', null, false, null],
  ['a precandidate', 'precandidate', null, false, null],
  ['a candidate', 'candidate', null, false, null],
  ['a learner of a known leader', 'learner', 'n2', false, 'learner'],
  ['a learner without a known leader', 'learner', null, false, null],
]
for (const [name, role, leader, quorum, ok] of states) {
  test(`${name} passes ${ok === null ? 'no role check' : `only /health/${ok}`}`, async (t) => {
    const { node, send } = await startApi(t)
    node.role = role
    node.quorum = quorum
    node.leaderView = leader === null ? null : { id: leader, term: 3, self: leader === 'n1', appUrl: null }
    for (const asked of ['leader', 'follower', 'learner']) {
      const status = asked === ok ? 200 : 503
      for (const method of ['GET', 'HEAD', 'OPTIONS']) {
        const reply = await send(method, `/health/${asked}`)
        assert.equal(reply.status, status, `${method} ${asked}`)
        assert.equal(reply.headers['raft-index'], '41')
        if (method !== 'HEAD') assert.deepEqual(reply.json, { ok: asked === ok, role, term: 3 })
      }
    }
  })
}

test('/readyz is ok when every check passes, and ?verbose lists the checks', async (t) => {
  const { send } = await startApi(t)
  const short = await send('GET', '/readyz')
  assert.equal(short.status, 200)
  assert.equal(short.text, 'ok\n')
  assert.match(String(short.headers['content-type']), /^text\/plain/)
  assert.equal(
    (await send('GET', '/readyz?verbose')).text,
    '[+]leader ok\n[+]storage ok\n[+]caught-up ok\n[+]application ok\n[+]shutdown ok\nok\n',
  )
  assert.equal((await send('HEAD', '/readyz')).status, 200)
})

test('OPTIONS, the default of HAProxy, gets the answer of GET from every probe', async (t) => {
  const { send } = await startApi(t, { problems: () => [fullDisk] })
  const statuses = { '/livez': 200, '/readyz': 503, '/readyz/leader': 200, '/readyz/storage': 503 }
  for (const [path, status] of Object.entries(statuses)) {
    const reply = await send('OPTIONS', path)
    assert.deepEqual([reply.status, reply.text], [status, (await send('GET', path)).text], path)
  }
})

test('/readyz names the failed checks', async (t) => {
  const { send } = await startApi(t, { problems: () => [fullDisk] })
  const reply = await send('GET', '/readyz')
  assert.equal(reply.status, 503)
  assert.equal(
    reply.text,
    '[+]leader ok\n[-]storage failed: The disk of n1 is full. Free some space.\n[+]caught-up ok\n[+]application ok\n[+]shutdown ok\nnot ready\n',
  )
  const one = await send('GET', '/readyz/storage')
  assert.equal(one.status, 503)
  assert.equal(one.text, '[-]storage failed: The disk of n1 is full. Free some space.\n')
  assert.equal((await send('GET', '/readyz/leader?verbose')).text, '[+]leader ok\n')
})

test('an unknown check is answered with 404 and the names of the existing checks', async (t) => {
  const { send } = await startApi(t)
  const reply = await send('GET', '/readyz/moon')
  assert.equal(reply.status, 404)
  assert.equal(
    reply.json.detail,
    'There is no such check. The checks are: leader, storage, caught-up, application, shutdown.',
  )
})

test('/livez answers ok, and /metrics returns the metrics of telemetry', async (t) => {
  const { send } = await startApi(t)
  assert.equal((await send('GET', '/livez')).text, 'ok\n')
  const metrics = await send('GET', '/metrics')
  assert.equal(metrics.text, 'up 1\n')
  assert.equal(metrics.headers['content-type'], 'text/plain; version=0.0.4')
})

test("/readyz quotes the application's answer only on the API's own port", async (t) => {
  const problem = {
    name: 'application-blocked',
    what: 'It answered 500 "private".',
    next: null,
    fails: ['application'],
  }
  const { send, sendStatus } = await startApi(t, {
    problems: () => [problem],
    statusListen: { host: '127.0.0.1', port: 0 },
  })
  for (const path of ['/readyz', '/readyz/application']) {
    assert.match((await send('GET', path)).text, /answered 500 "private"/)
    assert.match((await sendStatus('GET', path)).text, /answered 500 "…"/)
  }
})
