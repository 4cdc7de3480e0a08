// Idempotency keys: only one of several proposals with the same key enters the log, and all get its result, even after
// elections and restarts.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { floorVersion, newestVersion } from '../../../../../src/common/cluster-version.ts'
import type { NewCommand } from '../../../../../src/server/node/contract.ts'
import type { ForwardedProposal } from '../../../../../src/server/node/peer-messages.ts'
import type { Entry, EntryId } from '../../../../../src/server/raft/entry.ts'
import { encodeStoreCommand } from '../../../../../src/server/store/command.ts'
import { keyLifetimeMs } from '../../../../../src/server/store/idempotency-table.ts'
import { encodeStore } from '../../../../../src/server/store/snapshot.ts'
import { Store } from '../../../../../src/server/store/store.ts'
import { encodeLines } from '../../../../../src/server/store/transaction-lines.ts'
import { entry, type GivenFields } from '../../../../tools/entries.ts'
import {
  beginAtVersion,
  command,
  digest,
  follower,
  forwarded,
  leader,
  momentMs,
  type NodeKit,
  otherOrigin,
  passedOn,
  started,
  timeoutMs,
} from '../../../../tools/node/node-kit.ts'
import { appendEntries, logOf } from '../../../../tools/raft/kit/entries.ts'
import { Outgoing } from '../../parts/disk/transfer-kit.ts'
import { watch } from '../../watched.ts'
import { commit } from '../store-changes.ts'

function keyed(key: string, text = '[1]'): NewCommand {
  return { kind: 'json', payload: Buffer.from(text), key }
}

/** The command of `keyed` in the log. By default, another node has proposed it. */
function keyedEntry(fields: EntryId & GivenFields): Entry {
  return entry({ origin: otherOrigin, clusterTimeMs: fields.index, payload: '[1]', ...fields })
}

function passedUnder(keys: readonly string[], text = '[1]') {
  const proposals = keys.map(
    (key, i): ForwardedProposal => ({
      kind: 'json',
      sequence: i + 1,
      key,
      traceparent: null,
      payload: Buffer.from(text),
    }),
  )
  return { ...forwarded([]), proposals }
}

/** The keys of all commands that entered the log, in order. */
function savedKeys(kit: NodeKit): string[] {
  return kit.storage.saves.flatMap(({ entries }) => entries).flatMap(({ key }) => (key === null ? [] : [key]))
}

function repeatsIn(kit: NodeKit) {
  return kit.sent('ForwardRepeated').map(({ to, origin, repeats }) => ({ to, origin, repeats }))
}

test('an entry contains the key and the trace context of its command', async () => {
  const kit = await leader()
  const traceparent = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'
  void watch(kit.node.propose({ ...keyed('a'), traceparent }, timeoutMs))
  await kit.settle()
  const [entry] = kit.storage.saves.at(-1)?.entries ?? []
  assert.deepEqual([entry?.key, entry?.traceparent], ['a', traceparent])
})

test('a repeated command on the leader waits for the first one, and gets its index and result', async () => {
  const kit = await leader()
  const first = watch(kit.node.propose(keyed('a'), timeoutMs))
  await kit.settle()
  const repeat = watch(kit.node.propose(keyed('a'), timeoutMs))
  const committed = watch(kit.node.proposeCommitted(keyed('a'), timeoutMs))
  await kit.settle()
  assert.deepEqual([first.state, repeat.state, committed.state], ['pending', 'pending', 'pending'])
  await kit.answer('n2')
  await kit.apply()
  const { index, term, timestampMs } = first.value ?? assert.fail(first.state)
  assert.deepEqual(first.value, { index, term, timestampMs, duplicate: false, result: `${index}` })
  assert.deepEqual(repeat.value, { index, term, timestampMs, duplicate: true, result: `${index}` })
  assert.equal(committed.value?.duplicate, true)
  assert.deepEqual(savedKeys(kit), ['a'])
})

test('only the first of several commands with the same key in one turn enters the log', async () => {
  const kit = await leader()
  const all = [1, 2, 3].map(() => watch(kit.node.propose(keyed('a'), timeoutMs)))
  const other = watch(kit.node.propose(keyed('b'), timeoutMs))
  await kit.settle()
  await kit.answer('n2')
  await kit.apply()
  assert.deepEqual(savedKeys(kit), ['a', 'b'])
  assert.deepEqual(
    all.map(({ value }) => [value?.index, value?.duplicate]),
    [
      [2, false],
      [2, true],
      [2, true],
    ],
  )
  assert.equal(other.value?.index, 3)
})

test('a repeat of an applied command is answered immediately, even on a node without a leader', async () => {
  const kit = await leader()
  void watch(kit.node.propose(keyed('a'), timeoutMs))
  await kit.settle()
  await kit.answer('n2')
  await kit.apply()
  await kit.advance(5000)
  assert.equal(kit.node.status().role, 'precandidate')
  const repeat = watch(kit.node.propose(keyed('a'), timeoutMs))
  await kit.settle()
  assert.deepEqual([repeat.value?.index, repeat.value?.result, repeat.value?.duplicate], [2, '2', true])
})

test('a different command with a used key is refused, whether or not the first one is committed', async () => {
  const kit = await leader()
  void watch(kit.node.propose(keyed('a'), timeoutMs))
  await kit.settle()
  const early = watch(kit.node.propose(keyed('a', '[2]'), timeoutMs))
  const bytes = watch(kit.node.propose({ ...keyed('a'), kind: 'bytes' }, timeoutMs))
  await kit.receive(passedUnder(['a'], '[2]'))
  await kit.answer('n2')
  await kit.apply()
  const late = watch(kit.node.propose(keyed('a', '[2]'), timeoutMs))
  await kit.receive(passedUnder(['a'], '[2]'))
  const reused = 'idempotency-key-reused/not_applied'
  assert.deepEqual([early.state, bytes.state, late.state], [reused, reused, reused])
  assert.deepEqual(
    repeatsIn(kit).map(({ repeats }) => repeats),
    [[{ sequence: 1, first: { term: 1, index: 2 } }], [{ sequence: 1, first: null }]],
    'the proposer compares its command with an uncommitted entry',
  )
  assert.deepEqual(savedKeys(kit), ['a'])
  assert.equal(kit.node.counters().failed['idempotency-key-reused'], 3)
})

// Seed 664749794: a deposed leader said "not applied" of a command that its successor had committed.
for (const [winner, outcome] of [
  ['[1]', 'idempotency-key-reused/not_applied'],
  ['[2]', 'resolved'],
] as const) {
  test(`the second of two commands with one key waits for the commit, and is ${outcome} if ${winner} wins`, async () => {
    const kit = await leader({ version: newestVersion, hasApplication: false })
    await commit(kit, { op: 'version', version: newestVersion })
    await kit.advanceAnswered(1000, 'n2', 'n3')
    const prev = { term: 1, index: kit.lastIndex }
    void watch(kit.node.propose(keyed('a'), timeoutMs))
    const second = watch(kit.node.propose(keyed('a', '[2]'), timeoutMs))
    await kit.settle()
    assert.equal(second.state, 'pending')
    const first = { term: 2, index: prev.index + 1 }
    if (winner === '[1]') await kit.answer('n2', 'n3')
    else {
      const entries = [keyedEntry({ ...first, key: 'a', payload: winner, timestampMs: kit.clock.wallMs })]
      await kit.receive(appendEntries({ term: 2, prev, entries, leaderCommit: first.index }))
      await kit.advance(momentMs)
      const { origin, proposals } = passedOn(kit)
      const { sequence } = proposals.find(({ payload }) => `${Buffer.from(payload)}` === winner) ?? assert.fail()
      await kit.receive({
        type: 'ForwardRepeated',
        from: 'n2',
        to: 'n1',
        term: 2,
        origin,
        repeats: [{ sequence, first }],
      })
    }
    await kit.advance(momentMs)
    assert.equal(second.state, outcome)
  })
}

/** A follower has forwarded `[2]` under a numbered key. The leader names entry 2, which has this payload. */
async function repeatingNumbered(payload: string, later: readonly string[]) {
  const kit = await follower({ version: newestVersion, hasApplication: false })
  const [key, ...laterKeys] = ['1.1', ...later].map((end) => `~0123456789abcdef.${end}`)
  const waiting = watch(kit.node.propose(keyed(key as string, '[2]'), timeoutMs))
  await kit.advance(momentMs)
  const { origin, proposals } = passedOn(kit)
  const raising = encodeStoreCommand({ op: 'version', version: newestVersion })
  const entries = [
    entry({ term: 1, index: 1, kind: 'store', payload: raising }),
    keyedEntry({ term: 1, index: 2, key, payload }),
    ...laterKeys.map((key, at) => keyedEntry({ term: 1, index: 3 + at, key })),
  ]
  await kit.receive(appendEntries({ term: 1, prev: { term: 0, index: 0 }, entries, leaderCommit: entries.length }))
  const repeats = proposals.map(({ sequence }) => ({ sequence, first: { term: 1, index: 2 } }))
  await kit.receive({ type: 'ForwardRepeated', from: 'n2', to: 'n1', term: 1, origin, repeats })
  return waiting.state
}

test('a follower compares its numbered command with the entry that the leader names', async () => {
  assert.equal(await repeatingNumbered('[2]', []), 'resolved')
  assert.equal(await repeatingNumbered('[1]', []), 'idempotency-key-reused/not_applied')
})

test('a follower does not call its command committed when the entry with its numbered key is retired', async () => {
  assert.equal(await repeatingNumbered('[1]', ['2.2']), 'idempotency-key-reused/unknown')
})

test('the leader names the entry of a numbered key also for another command, and appends nothing', async () => {
  const kit = await leader({ version: newestVersion, hasApplication: false })
  await commit(kit, { op: 'version', version: newestVersion })
  const key = '~0123456789abcdef.1.1'
  const first = watch(kit.node.propose(keyed(key), timeoutMs))
  await kit.advanceAnswered(momentMs, 'n2', 'n3')
  await kit.receive(passedUnder([key], '[2]'))
  const repeats = repeatsIn(kit).flatMap(({ repeats }) => repeats)
  assert.deepEqual([repeats, savedKeys(kit)], [[{ sequence: 1, first: { term: 1, index: first.value?.index } }], [key]])
})

test('a repeat with a numbered key may have another form than its uncommitted first request', async () => {
  const kit = await leader()
  await kit.advanceAnswered(momentMs, 'n2', 'n3')
  const key = '~0123456789abcdef.1.1'
  const list = [{ changes: [{ op: 'set', key: 'k', json: '1' }] }] as const
  const first = kit.node.propose(
    { kind: 'store', key, payload: encodeStoreCommand({ op: 'transactions', list }) },
    timeoutMs,
  )
  await kit.settle()
  const repeat = kit.node.propose({ kind: 'store', key, payload: encodeLines(list, newestVersion) }, timeoutMs)
  await kit.settle()
  await kit.answer('n2')
  assert.deepEqual(await repeat, { ...(await first), duplicate: true })
  assert.deepEqual(savedKeys(kit), [key])
})

test('the leader answers a forwarded repeat with the index of the first command, and appends nothing', async () => {
  const kit = await leader()
  await kit.receive(passedUnder(['a']))
  const again = passedUnder(['b', 'a', 'b'])
  await kit.receive({ ...again, proposals: again.proposals.map((each, i) => ({ ...each, sequence: 10 + i })) })
  await kit.answer('n2', 'n3')
  assert.deepEqual(savedKeys(kit), ['a', 'b'])
  const [a, b] = kit.storage.saves.flatMap(({ entries }) => entries).filter(({ key }) => key !== null)
  const at = (entry: Entry | undefined) => ({ term: entry?.term, index: entry?.index })
  assert.deepEqual(
    repeatsIn(kit).flatMap(({ repeats }) => repeats),
    [
      { sequence: 11, first: at(a) },
      { sequence: 12, first: at(b) },
    ],
  )
  assert(repeatsIn(kit).every(({ to, origin }) => to === 'n2' && origin === otherOrigin))
})

test('a repeat on a follower waits until the first command is committed and applied there', async () => {
  const kit = await follower()
  const waiting = watch(kit.node.propose(keyed('a'), timeoutMs))
  await kit.settle()
  const { origin, term } = passedOn(kit)
  const repeats = [{ sequence: 1, first: { term: 1, index: 1 } }]
  await kit.receive({ type: 'ForwardRepeated', from: 'n2', to: 'n1', term, origin, repeats })
  await kit.receive(appendEntries({ term: 1, entries: [keyedEntry({ term: 1, index: 1, key: 'a' })] }))
  assert.equal(waiting.state, 'pending')
  await kit.receive(appendEntries({ term: 1, prev: { term: 1, index: 1 }, leaderCommit: 1 }))
  assert.equal(waiting.state, 'pending')
  await kit.apply()
  assert.deepEqual(waiting.value, { index: 1, term: 1, timestampMs: 1001, duplicate: true, result: '1' })
})

test('a repeat is not forwarded again when its key has expired on the follower but not on the leader', async () => {
  const kit = await follower()
  const entries = [
    keyedEntry({ term: 1, index: 1, key: 'a' }),
    keyedEntry({ term: 1, index: 2, key: 'b', clusterTimeMs: 1 + keyLifetimeMs }),
  ]
  await kit.receive(appendEntries({ term: 1, entries, leaderCommit: 2 }))
  const waiting = watch(kit.node.propose(keyed('a'), timeoutMs))
  await kit.settle()
  const { origin } = passedOn(kit)
  kit.forget()
  const repeats = [{ sequence: 1, first: { term: 1, index: 1 } }]
  await kit.receive({ type: 'ForwardRepeated', from: 'n2', to: 'n1', term: 1, origin, repeats })
  assert.deepEqual([waiting.state, kit.sent('ForwardedProposals')], ['result-unknown/committed', []])
  assert.deepEqual((waiting.error as { committed: unknown }).committed, { index: 1, term: 1 })
})

test('a repeat is proposed again when another leader has replaced the first command', async () => {
  const kit = await follower()
  const waiting = watch(kit.node.propose(keyed('a'), timeoutMs))
  await kit.settle()
  const { origin } = passedOn(kit)
  const repeats = [{ sequence: 1, first: { term: 1, index: 1 } }]
  await kit.receive({ type: 'ForwardRepeated', from: 'n2', to: 'n1', term: 1, origin, repeats })
  await kit.receive(appendEntries({ term: 1, entries: [keyedEntry({ term: 1, index: 1, key: 'a' })] }))
  kit.forget()
  await kit.receive(appendEntries({ from: 'n3', term: 2, entries: logOf([2]), leaderCommit: 1 }))
  assert.equal(waiting.state, 'pending')
  const again = passedOn(kit)
  assert.deepEqual([again.to, again.term, again.proposals.map(({ key }) => key)], ['n3', 2, ['a']])
  const entries = [keyedEntry({ term: 2, index: 2, key: 'a', origin, sequence: 1 })]
  await kit.receive(appendEntries({ from: 'n3', term: 2, prev: { term: 2, index: 1 }, entries, leaderCommit: 2 }))
  await kit.catchUp('n3')
  await kit.apply()
  assert.deepEqual([waiting.value?.index, waiting.value?.duplicate], [2, false])
})

test('a new leader appends no proposals before it knows every key of its log', async () => {
  const kit = await started({ log: [1, 1, 1] })
  kit.storage.holdsReads = true
  await kit.advance(2000)
  await kit.receive({ type: 'RequestPreVoteResponse', from: 'n2', to: 'n1', term: 2, voteGranted: true })
  await kit.receive({ type: 'RequestVoteResponse', from: 'n2', to: 'n1', term: 2, voteGranted: true })
  const waiting = watch(kit.node.propose(keyed('a'), timeoutMs))
  await kit.settle()
  await kit.answer('n2')
  assert.equal(kit.lastIndex, 4, 'only the no-op is appended')
  assert.equal(kit.delivery.commitIndex, 0, 'nothing is delivered yet')
  const [read] = kit.storage.reads
  read?.resolve([...logOf([1, 1]), keyedEntry({ term: 1, index: 3, key: 'a' })])
  await kit.settle()
  await kit.answer('n2')
  kit.delivery.appliedIndex = 4
  kit.delivery.answers.set(3, { type: 'known', json: '"three"' })
  kit.delivery.events?.applied(4, [keyedEntry({ term: 1, index: 3, key: 'a' })], ['three'])
  await kit.settle()
  assert.equal(kit.lastIndex, 4)
  assert.deepEqual([waiting.value?.index, waiting.value?.duplicate, waiting.value?.result], [3, true, '"three"'])
})

test('a snapshot contains the idempotency keys', async () => {
  const kit = await leader({ snapshots: { threshold: 2 } })
  void watch(kit.node.propose(keyed('a'), timeoutMs))
  await kit.settle()
  await kit.answer('n2')
  await kit.apply()
  await kit.advance(100)
  const stored = await kit.storage.openSnapshot()
  const parts: string[] = []
  assert(stored !== null)
  for await (const part of stored.store()) parts.push(Buffer.from(part).toString())
  assert.match(parts.join(''), /\nk \["a",2,1,\d+,\d+,"json:\[1\]"\]\t\nt .*\nend 3\n$/)
})

async function storeTextOf(...entries: readonly Entry[]): Promise<string> {
  const store = new Store(digest, null)
  beginAtVersion(store, floorVersion)
  for (const entry of entries) store.apply(entry)
  const parts: string[] = []
  for await (const part of encodeStore(store.copy(), async () => {})) parts.push(Buffer.from(part).toString())
  return parts.join('')
}

test('a node that starts from a snapshot answers repeats of commands in it', async () => {
  const store = await storeTextOf(
    keyedEntry({ term: 1, index: 1, key: 'a' }),
    keyedEntry({ term: 1, index: 2, key: 'b' }),
  )
  const kit = await started({ snapshot: { term: 1, index: 2 }, store })
  kit.delivery.appliedIndex = 2
  kit.delivery.answers.set(2, { type: 'known', json: '"answer 2"' })
  const repeat = watch(kit.node.propose(keyed('b'), timeoutMs))
  await kit.settle()
  assert.deepEqual([repeat.value?.index, repeat.value?.result, repeat.value?.duplicate], [2, '"answer 2"', true])
})

test('a node asks the other nodes for a result that its application has not returned', async () => {
  const kit = await follower()
  const waiting = watch(kit.node.propose(keyed('a'), timeoutMs))
  const unkeyed = watch(kit.node.propose(command(), timeoutMs))
  await kit.settle()
  const { origin } = passedOn(kit)
  const entries = [
    keyedEntry({ term: 1, index: 1, key: 'a', origin, sequence: 1 }),
    keyedEntry({ term: 1, index: 2, origin, sequence: 2, key: null }),
  ]
  await kit.receive(appendEntries({ term: 1, entries, leaderCommit: 2 }))
  kit.delivery.appliedIndex = 2
  kit.delivery.events?.applied(2, entries, null)
  await kit.advance(40)
  assert.deepEqual([waiting.state, unkeyed.state], ['pending', 'result-unknown/committed'])
  assert.deepEqual(
    kit.sent('ResultsRequest').map(({ to, indexes }) => [to, indexes]),
    [
      ['n2', [1]],
      ['n3', [1]],
    ],
  )
  const results = [{ index: 1, resultJson: '{"told":1}' }]
  await kit.receive({ type: 'ResultsResponse', from: 'n3', to: 'n1', term: 1, results })
  assert.deepEqual(waiting.value?.result, '{"told":1}')
  assert.equal(waiting.value?.duplicate, false)
  await kit.receive({ type: 'ResultsRequest', from: 'n2', to: 'n1', term: 1, indexes: [1, 2, 3] })
  assert.deepEqual(
    kit.sent('ResultsResponse').map(({ to, results: told }) => [to, told]),
    [['n2', results]],
  )
})

test('a client learns the index of its command when no node knows the result in time', async () => {
  const kit = await follower()
  const waiting = watch(kit.node.propose(keyed('a'), timeoutMs))
  await kit.settle()
  const { origin } = passedOn(kit)
  const entries = [keyedEntry({ term: 1, index: 1, key: 'a', origin, sequence: 1 })]
  await kit.receive(appendEntries({ term: 1, entries, leaderCommit: 1 }))
  kit.delivery.appliedIndex = 1
  kit.delivery.events?.applied(1, entries, null)
  await kit.advance(timeoutMs + 100)
  assert.equal(waiting.state, 'result-unknown/committed')
  assert.deepEqual((waiting.error as { committed: unknown }).committed, { index: 1, term: 1 })
  assert(kit.sent('ResultsRequest').length > 4, 'the node must repeat its requests')
})

test('a result that is too long to keep goes to the first request, and is unknown for repeats', async () => {
  const kit = await leader()
  const first = watch(kit.node.propose(keyed('a'), timeoutMs))
  await kit.settle()
  await kit.answer('n2')
  const entries = (await kit.delivery.source?.read(2, 2, 1000)) ?? []
  kit.delivery.appliedIndex = 2
  kit.delivery.answers.set(2, { type: 'too-long' })
  kit.delivery.events?.applied(2, entries, ['x'.repeat(5000)])
  await kit.settle()
  assert.equal(first.value?.result, 'x'.repeat(5000))
  const repeat = watch(kit.node.propose(keyed('a'), timeoutMs))
  await kit.settle()
  assert.equal(repeat.state, 'result-unknown/committed')
})

test('a repeat gets the result that is known, even if its key has expired while it waited', async () => {
  const kit = await follower()
  await kit.receive(appendEntries({ term: 1, entries: [keyedEntry({ term: 1, index: 1, key: 'a' })], leaderCommit: 1 }))
  const waiting = watch(kit.node.propose(keyed('a'), timeoutMs))
  const later = keyedEntry({ term: 1, index: 2, key: 'b', clusterTimeMs: 1 + keyLifetimeMs })
  await kit.receive(appendEntries({ term: 1, prev: { term: 1, index: 1 }, entries: [later], leaderCommit: 2 }))
  assert.equal(waiting.state, 'pending')
  kit.delivery.answers.set(1, { type: 'known', json: '"one"' })
  kit.delivery.appliedIndex = 2
  kit.delivery.events?.applied(2, [], null)
  await kit.settle()
  assert.equal(waiting.value?.result, '"one"')
})

test('a key that has expired may be used again', async () => {
  const kit = await leader({ voters: ['n1'] }, [])
  for (const key of ['a', 'b', 'a']) {
    void watch(kit.node.propose(keyed(key), timeoutMs))
    await kit.settle()
    kit.clock.nowMs += keyLifetimeMs
  }
  assert.deepEqual(savedKeys(kit), ['a', 'b', 'a'])
})

test('a command with a key is forwarded to the next leader, which recognises the key if the command was not lost', async () => {
  const kit = await follower()
  const waiting = watch(kit.node.propose(keyed('a'), 60_000))
  await kit.settle()
  kit.forget()
  await kit.receive(appendEntries({ from: 'n3', term: 2, entries: logOf([2]), leaderCommit: 1 }))
  const again = passedOn(kit)
  assert.equal(again.proposals[0]?.key, 'a')
  assert.equal(waiting.state, 'pending')
})

test('the commands of a batch are appended together, or refused together when there is no room for all', async () => {
  const kit = await leader({ limits: { maxPendingProposals: 3 } })
  const before = kit.storage.saves.length
  const batch = watch(kit.node.proposeBatch([keyed('a'), command(), keyed('a')], 'applied', timeoutMs))
  const tooMany = watch(kit.node.proposeBatch([command()], 'applied', timeoutMs))
  await kit.settle()
  assert.equal(tooMany.state, 'too-many-proposals/not_applied')
  assert.deepEqual(
    kit.storage.saves.slice(before).map(({ entries }) => entries.length),
    [2],
  )
  await kit.answer('n2')
  await kit.apply()
  const values = batch.value?.map((each) => ('index' in each ? [each.index, each.duplicate] : each.code))
  assert.deepEqual(values, [
    [2, false],
    [3, false],
    [2, true],
  ])
})

test('each command of a batch has its own outcome', async () => {
  const kit = await leader()
  void watch(kit.node.propose(keyed('a', '[0]'), timeoutMs))
  const batch = watch(kit.node.proposeBatch([keyed('a'), keyed('b')], 'committed', timeoutMs))
  await kit.settle()
  await kit.answer('n2')
  await kit.advance(momentMs)
  const values = batch.value?.map((each) => ('index' in each ? each.index : each.code))
  assert.deepEqual(values, ['idempotency-key-reused', 3])
})

test('a command with a key is proposed again after a snapshot that may contain it, because the leader knows the key', async () => {
  const kit = await follower()
  const waiting = watch(kit.node.propose(keyed('b'), timeoutMs))
  await kit.settle()
  const { origin } = passedOn(kit)
  const store = await storeTextOf(
    keyedEntry({ term: 1, index: 1, key: 'a' }),
    keyedEntry({ term: 1, index: 2, key: 'b' }),
  )
  const outgoing = new Outgoing({ index: 2, store })
  await kit.receive(outgoing.offer)
  kit.forget()
  for (const chunk of outgoing.chunksFrom(0)) await kit.receive(chunk)
  const again = passedOn(kit)
  assert.deepEqual(
    again.proposals.map(({ sequence, key }) => [sequence, key]),
    [[1, 'b']],
  )
  const repeats = [{ sequence: 1, first: { term: 1, index: 2 } }]
  await kit.receive({ type: 'ForwardRepeated', from: 'n2', to: 'n1', term: 1, origin, repeats })
  assert.equal(waiting.state, 'pending', 'the application is not restored yet')
  kit.delivery.appliedIndex = 2
  kit.delivery.answers.set(2, { type: 'known', json: '"answer 2"' })
  kit.delivery.events?.restored(2)
  await kit.settle()
  assert.equal(waiting.value?.result, '"answer 2"')
})

/** A follower whose only proposal waits to be forwarded again, because an installed snapshot may contain its entry. */
async function inDoubt(wait: 'applied' | 'committed' = 'applied') {
  const kit = await follower()
  const proposal =
    wait === 'applied' ? kit.node.propose(keyed('b'), 60_000) : kit.node.proposeCommitted(keyed('b'), 60_000)
  const waiting = watch<unknown>(proposal)
  await kit.settle()
  const { origin } = passedOn(kit)
  kit.transport.connected.delete('n2')
  const outgoing = new Outgoing({
    index: 2,
    store: await storeTextOf(keyedEntry({ term: 1, index: 1, key: 'a' }), keyedEntry({ term: 1, index: 2, key: 'c' })),
  })
  await kit.receive(outgoing.offer)
  for (const chunk of outgoing.chunksFrom(0)) await kit.receive(chunk)
  assert.equal(waiting.state, 'pending')
  kit.forget()
  return { kit, waiting, origin }
}

const refusals: readonly (readonly [string, (kit: NodeKit, origin: number) => Promise<unknown>])[] = [
  ['finds no leader', (kit) => kit.advance(3000)],
  ['stops', (kit) => kit.node.stop(0)],
  [
    'is refused by the leader, which has too many uncommitted entries',
    async (kit, origin) => {
      kit.transport.connected.add('n2')
      await kit.advance(50)
      const refused = { type: 'ForwardRefused', from: 'n2', to: 'n1', term: 1, origin, sequences: [1] } as const
      await kit.receive({ ...refused, reason: 'tail-full' })
    },
  ],
]

for (const [what, refuse] of refusals) {
  test(`a node that installed a snapshot which may contain a command, and then ${what}, reports an unknown outcome`, async () => {
    const { kit, waiting, origin } = await inDoubt()
    await refuse(kit, origin)
    await kit.settle()
    assert.equal(waiting.state, 'leadership-lost/unknown')
    assert.equal(kit.node.status().pendingProposals, 0)
  })
}

for (const [wait, state] of [
  ['applied', 'apply-pending/committed'],
  ['committed', 'resolved'],
] as const) {
  test(`a command that appears in the log after such a snapshot is not proposed again (wait=${wait})`, async () => {
    const { kit, waiting, origin } = await inDoubt(wait)
    const entries = [keyedEntry({ term: 1, index: 3, key: 'b', origin, sequence: 1 })]
    await kit.receive(appendEntries({ term: 1, prev: { term: 1, index: 2 }, entries, leaderCommit: 3 }))
    kit.transport.connected.add('n2')
    await kit.advance(50)
    assert.deepEqual(kit.sent('ForwardedProposals'), [])
    await kit.node.stop(0)
    assert.equal(waiting.state, state)
  })
}
