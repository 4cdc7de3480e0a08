// Sessions and locks over HTTP.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { until } from '../../../../scripts/harness/until.ts'
import { startStoreApi, startTime } from '../../../tools/api/store-api.ts'

test('a lock is listed with its holder, and passes on when the connection closes', async (t) => {
  const { ok, open, kit } = await startStoreApi(t)
  const first = await open('/v1/locks/daily/%C3%BC?label=web+1')
  const { fencingToken } = await first.next('held')
  const waiting = open('/v1/locks/daily%2F%C3%BC?wait=1h')
  await until(() => kit.node.store.locks.size === 2)
  const holder = { session: fencingToken - 1, member: 'n1', label: 'web 1' }
  assert.deepEqual((await ok('GET /v1/sessions')).sessions[0], holder)
  assert.deepEqual((await ok('GET /v1/locks')).locks, [
    { name: 'daily/ü', ...holder, fencingToken, since: startTime, revoked: false, waiting: 1 },
  ])
  const fenced = async () =>
    (await ok('POST /v1/transactions', { if: [{ lock: 'daily/ü', fencingToken }], then: [] })).succeeded
  assert.equal(await fenced(), true)
  first.close()
  assert.ok((await (await waiting).next('held')).fencingToken > fencingToken)
  assert.equal(await fenced(), false)
})

test('a request that has waited enough learns the holder, and leaves no session or claim', async (t) => {
  const { refuses, open, kit } = await startStoreApi(t)
  const { id } = await open('/v1/locks/l?label=web')
  for (const query of ['wait=0', 'wait=5ms', 'wait=5ms&pings=true', `wait=0s&session=${id}&claim=2`]) {
    await refuses(/^409 lock-held: .*held by "web" on n1/, `POST /v1/locks/l?${query}`)
  }
  await until(() => kit.node.store.sessions.size === 1 && kit.node.store.locks.size === 1)
})

test('the stream of a revoked lock says so, and ends with the release', async (t) => {
  const { ok, open } = await startStoreApi(t)
  const holder = await open('/v1/locks/l')
  const held = await holder.next('held')
  assert.deepEqual(
    [await ok('DELETE /v1/locks/l'), await ok('DELETE /v1/locks/other')],
    [{ existed: true }, { existed: false }],
  )
  assert.deepEqual(await holder.next('lost'), { ...held, reason: 'revoked' })
  await ok(`DELETE /v1/locks/l?session=${holder.id}`)
  assert.deepEqual(await holder.next('released'), held)
  await until(holder.ended)
})

test('a session continues on a second stream, until it is ended', async (t) => {
  const { ok, open, refuses } = await startStoreApi(t)
  const first = await open()
  assert.deepEqual(await ok(`POST /v1/locks/l?session=${first.id}&claim=c`), { lock: 'l', claim: 'c' })
  const held = await first.next('held')
  const second = await open(`/v1/sessions?session=${first.id}`)
  await first.next('replaced')
  await until(first.ended)
  assert.deepEqual(await second.next('synced'), { locks: [held], jobs: [] })
  await second.next('alive')
  assert.deepEqual(await ok(`DELETE /v1/sessions/${first.id}`), { existed: true })
  await second.next('ended')
  await (await open(`/v1/sessions?session=${first.id}`)).next('ended')
  await refuses(/^410 session-ended/, `POST /v1/locks/l?session=${first.id}`)
})

test('a stop of the API closes the stream, but ends no session', async (t) => {
  const { api, open, kit } = await startStoreApi(t)
  const holder = await open('/v1/locks/l')
  await api.close()
  await until(holder.ended)
  await kit.advance(500)
  assert.deepEqual([kit.node.store.locks.heldCount, /event: (lost|ended)/.test(holder.text())], [1, false])
})

test('only a stream that expects pings answers them', async (t) => {
  const { ok, open, refuses } = await startStoreApi(t)
  const [local, remote] = [await open(), await open('/v1/sessions?pings=true')]
  await ok(`POST /v1/sessions/${remote.id}/ping?number=7`)
  assert.deepEqual([local.pings, remote.pings, (await remote.next('pong')).ping], [false, true, 7])
  await refuses(/^410 session-ended/, `POST /v1/sessions/${local.id}/ping`)
})

test('locks are listed in pages, by prefix', async (t) => {
  const { ok, open } = await startStoreApi(t)
  const { id } = await open()
  for (const name of ['c', 'b/2', 'b', 'a', 'b/1']) await ok(`POST /v1/locks/${name}?session=${id}`)
  const first = await ok('GET /v1/locks?prefix=b&limit=2')
  const second = await ok(`GET /v1/locks?prefix=b&after=${first.next}`)
  assert.deepEqual(
    [[...first.locks, ...second.locks].map(({ name }) => name), second.more],
    [['b', 'b/1', 'b/2'], false],
  )
})

test('a wrong request for a lock is refused before a session is opened', async (t) => {
  const { refuses, kit } = await startStoreApi(t)
  const { lastIndex } = kit
  await refuses(/^400 .*`lock`.*1 to 200/, `POST /v1/locks/${'x'.repeat(201)}`)
  await refuses(/^400 .*`wait` is "10".*such as 30s/, 'POST /v1/locks/l?wait=10')
  await refuses(/^400 .*at most 1h/, 'POST /v1/locks/l?wait=2h')
  await refuses(/^400 .*only 0s/, 'POST /v1/locks/l?wait=1s&session=s')
  await refuses(/^400 .*`label`/, 'POST /v1/sessions?label=')
  await refuses(/^4.*body/, 'POST /v1/locks/l', { wait: '1s' })
  await refuses(/^400 .*Idempotency-Key/, 'POST /v1/locks/l', undefined, { 'idempotency-key': 'k' })
  // Both would otherwise take the lock from its holder.
  await refuses(/^400 .*needs `session`/, 'DELETE /v1/locks/l?claim=c')
  await refuses(/^400 .*`session`/, 'DELETE /v1/locks/l?session=')
  assert.equal(kit.lastIndex, lastIndex)
})
