// The leader ends the sessions that a member has left behind while it keeps crashing.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { newestVersion } from '../../../../../src/common/cluster-version.ts'
import { leader, type NodeKit } from '../../../../tools/node/node-kit.ts'
import { appendEntries } from '../../../../tools/raft/kit/entries.ts'
import { commit, elect, opening } from '../store-changes.ts'

/** The session `s` is from the first run of n2. The leader's last look at the runs was `agoMs` ago. */
async function withSession(agoMs = 0): Promise<NodeKit> {
  const kit = await leader({ version: newestVersion, hasApplication: false })
  await commit(kit, { op: 'version', version: newestVersion }, opening('s', 'n2'))
  await pass(kit, agoMs)
  return kit
}

async function startRun(kit: NodeKit, number: number): Promise<void> {
  const run = { number, id: `r${number}`, former: [] }
  const standing = { incarnation: 'i', run, currentTerm: kit.node.currentTerm, lastIndex: kit.lastIndex }
  assert.equal(await kit.transport.events?.greeted('n2', standing), null)
}

/** n2 keeps asking questions, as a node does after each start. */
async function pass(kit: NodeKit, ms: number): Promise<void> {
  for (let readId = 0; readId < ms / 500; readId++) {
    await kit.receive({ type: 'ReadIndexRequest', from: 'n2', to: 'n1', term: kit.node.currentTerm, readId })
    await kit.advanceAnswered(500, 'n2', 'n3')
  }
}

const isOpen = (kit: NodeKit, id = 's') => kit.node.store.sessions.isOpen(id)

for (const agoMs of [0, 9000])
  test(`a session ends 10 to 21 s after the second restart of its member (${agoMs} ms after a look)`, async () => {
    const kit = await withSession(agoMs)
    await startRun(kit, 3)
    await commit(kit, { ...opening('newer', 'n2'), run: 2 })
    await pass(kit, 9500)
    assert.equal(isOpen(kit), true)
    await pass(kit, 11_500)
    assert.deepEqual([isOpen(kit), isOpen(kit, 'newer')], [false, true])
  })

test('a session stays when a later process has resumed it', async () => {
  const kit = await withSession()
  await startRun(kit, 3)
  await pass(kit, 15_000)
  await commit(kit, { op: 'resume-session', session: 's', run: 3 })
  await pass(kit, 30_000)
  assert.equal(isOpen(kit), true)
})

test('the end names the run of the session, so that it has no effect after an entry that resumes it', async () => {
  const kit = await withSession()
  await startRun(kit, 3)
  kit.forget()
  await pass(kit, 21_000)
  const entries = kit.sent('AppendEntries').flatMap(({ to, entries }) => (to === 'n2' ? entries : []))
  const commands = entries.map(({ payload }) => JSON.parse(Buffer.from(payload).toString()))
  assert.deepEqual(
    commands.filter(({ op }) => op === 'end-session'),
    [{ op: 'end-session', session: 's', run: 1, isOrderly: false }],
  )
})

test('a leader that is elected again waits another 10 s', async () => {
  const kit = await withSession()
  await startRun(kit, 3)
  await pass(kit, 19_000)
  await kit.receive(appendEntries({ term: kit.node.currentTerm + 1, prev: { term: 0, index: 0 }, entries: [] }))
  await elect(kit)
  await pass(kit, 9500)
  assert.equal(isOpen(kit), true)
  await pass(kit, 1500)
  assert.equal(isOpen(kit), false)
})

test('the job of an ended session goes to no other session that its member has left behind', async () => {
  const kit = await withSession()
  const working = (session: string) => ({ op: 'work', queue: 'q', session, slots: 1 }) as const
  const adding = { op: 'transactions', list: [{ changes: [{ op: 'add', queue: 'q', id: 'j', json: '1' }] }] } as const
  await commit(kit, working('s'), adding, { ...opening('newer', 'n2'), run: 2 }, working('newer'))
  await startRun(kit, 3)
  await pass(kit, 21_000)
  assert.deepEqual([isOpen(kit), kit.node.store.queues.get('q')?.jobs.get('j')?.state], [false, 'waiting'])
})
