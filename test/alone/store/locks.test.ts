// Sessions and their locks, as the log decides them.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { limits } from '../../../src/server/store/commands/limits.ts'
import { DrivenStore, refused, set } from '../../tools/store/driven-store.ts'

const unlock = { op: 'unlock', lock: 'l', claim: 'c' } as const

/** These sessions are in line for the lock `l`. */
function line(...sessions: readonly string[]): DrivenStore {
  const kit = new DrivenStore(...sessions)
  for (const session of sessions) kit.lock(session)
  return kit
}

function holder({ store }: DrivenStore) {
  const claim = store.locks.holderOf('l')
  return [claim?.session, claim?.token]
}

function mayWrite(kit: DrivenStore, token: number, lock = 'l'): boolean {
  return Array.isArray(kit.transact([set('a')], [{ op: 'lock', lock, token }]))
}

test('a lock passes in the order of arrival, and its token is the index of the grant', () => {
  const kit = line('z', 'leaves', 'y', 'x')
  kit.run({ ...unlock, session: 'leaves' })
  assert.deepEqual(holder(kit), ['z', 6])
  kit.run({ ...unlock, session: 'z' })
  assert.deepEqual(holder(kit), ['y', kit.index])
  kit.end('y')
  assert.deepEqual(holder(kit), ['x', kit.index])
})

test('a repeated claim keeps its place, and another claim of the same session is a rival', () => {
  const kit = line('a', 'b')
  const attempt = { op: 'lock', lock: 'l', session: 'a', waits: false } as const
  assert.deepEqual(kit.run({ ...attempt, claim: 'c' }), { ok: true })
  assert.deepEqual(kit.run({ ...attempt, claim: 'second' }), refused('lock-held'))
  assert.deepEqual([holder(kit), kit.store.locks.size, kit.store.locks.heldCount], [['a', 4], 2, 1])
})

test('only the token of the current holder passes a condition', () => {
  const kit = line('a', 'b')
  assert.deepEqual(
    [0, 4, 5].map((token) => mayWrite(kit, token)),
    [false, true, false],
  )
  kit.end('a')
  assert.deepEqual(
    [kit.index, 4].map((token) => mayWrite(kit, token)),
    [true, false],
  )
})

test('a revoked token stops counting at once, but the next claim waits for the release', () => {
  const kit = line('a', 'b')
  kit.run({ op: 'revoke', lock: 'l' })
  assert.deepEqual([mayWrite(kit, 4), holder(kit)], [false, ['a', 4]])
  kit.run({ ...unlock, session: 'a' })
  assert.deepEqual(holder(kit), ['b', kit.index])
})

test('a late decision about another token, or of an earlier start of the node, frees nothing', () => {
  const kit = line('a')
  for (const run of [3, 2]) kit.run({ op: 'resume-session', session: 'a', run })
  kit.run({ ...unlock, session: 'a', run: 3, token: 2 })
  kit.run({ ...unlock, session: 'a', run: 2, token: 3 })
  kit.run({ op: 'end-session', session: 'a', run: 2, isOrderly: false })
  assert.deepEqual(holder(kit), ['a', 3])
  assert.deepEqual(kit.run({ ...unlock, session: 'a', run: 3, token: 3 }), { ok: true, existed: true })
})

test('the end of a member ends only its sessions, and none of them continues', () => {
  const kit = line('a', 'b')
  kit.open('elsewhere', 'n2')
  kit.lock('elsewhere')
  kit.run({ op: 'end-member', member: 'n1' })
  assert.deepEqual([holder(kit), [...kit.store.sessions.members]], [['elsewhere', kit.index], ['n2']])
  kit.run({ op: 'resume-session', session: 'a', run: 2 })
  for (const result of [kit.lock('a'), kit.work('b', 1)]) assert.deepEqual(result, refused('session-ended'))
})

test('an ended session is freed 1,000 items at a time, and what is left of it no longer counts', () => {
  const kit = new DrivenStore('a')
  kit.work('a', 1)
  kit.transact([set('own', { session: 'a' })])
  for (let n = 1000; n <= 2000; n++) kit.lock('a', `l${n}`)
  const token = kit.index
  kit.end('a')
  kit.add('j')
  assert.deepEqual(
    [kit.store.locks.size, mayWrite(kit, token, 'l2000'), kit.store.get('own'), kit.ids('running')],
    [1, false, null, []],
  )
  assert.deepEqual(kit.open('a'), refused('session-ended'))
  kit.pass(0)
  assert.deepEqual([kit.store.locks.size, kit.store.size, kit.store.sessions.all(), kit.isDue], [0, 0, [], false])
})

test('the number of sessions has a limit', () => {
  const kit = new DrivenStore(...Array.from({ length: limits.sessions }, (_, n) => `s${n}`))
  assert.deepEqual(kit.open('more'), refused('too-many-sessions'))
  kit.end('s0')
  assert.deepEqual(kit.open('more'), { ok: true })
})
