// What a node tells the client of a session, and when it gives up the session or its locks.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { SessionEvent, SessionListener } from '../../../../../src/server/node/contract.ts'
import { follower, type NodeKit } from '../../../../tools/node/node-kit.ts'
import { commit, opening, replicate, settledLeader } from '../store-changes.ts'

const lock = { op: 'lock', lock: 'l', session: 's', claim: 'c', waits: true } as const
const ownEnd = { op: 'end-session', session: 's', run: 1, isOrderly: false }
const ownUnlock = { op: 'unlock', session: 's', run: 1, lock: 'l', claim: 'c', token: 2 } as const
const ownSilence = { op: 'silence', sessions: ['s'], isSilent: true }

class Client implements SessionListener {
  readonly events: SessionEvent[] = []
  #read = 0

  constructor(kit: NodeKit, mustPing = false) {
    kit.node.sessions.attach('s', this, mustPing)
  }

  event(event: SessionEvent): void {
    this.events.push(event)
  }

  get untilMs(): number | undefined {
    return this.events.findLast((event) => event.type === 'alive')?.untilMs
  }

  /** The events since the last call, without `alive`. */
  news(): readonly string[] {
    const events = this.events.slice(this.#read).filter(({ type }) => type !== 'alive')
    this.#read = this.events.length
    return events.map((event) => ('reason' in event ? `${event.type} ${event.reason}` : event.type))
  }
}

/** A follower at the time 0. In its store, the session `s` holds a lock and a job. */
async function holding(session: { run?: number; beginning?: number; member?: string } = {}): Promise<NodeKit> {
  const kit = await follower()
  const changes = [{ op: 'add', queue: 'q', id: 'j', json: '1' }] as const
  await replicate(
    kit,
    { ...opening('s', 'n1'), ...session },
    lock,
    { op: 'work', queue: 'q', session: 's', slots: 1 },
    { op: 'transactions', list: [{ changes }] },
  )
  return kit
}

async function connect(kit: NodeKit, mustPing = false): Promise<Client> {
  const client = new Client(kit, mustPing)
  await kit.settle()
  await kit.catchUp()
  return client
}

async function connected(mustPing = false) {
  const kit = await holding()
  const client = await connect(kit, mustPing)
  assert.deepEqual(client.news(), ['synced', 'held', 'job'])
  return { kit, client }
}

/** Heartbeats arrive until this time, whether the leader answers questions or not. */
async function passTo(kit: NodeKit, untilMs: number, questions: 'answered' | 'unanswered'): Promise<void> {
  while (kit.clock.nowMs < untilMs) {
    await kit.advance(Math.min(250, untilMs - kit.clock.nowMs))
    await replicate(kit)
    if (questions === 'answered') await kit.catchUp()
  }
}

function proposed(kit: NodeKit): readonly unknown[] {
  const texts = kit
    .sent('ForwardedProposals')
    .flatMap(({ proposals }) => proposals.map(({ payload }) => Buffer.from(payload).toString()))
  return [...new Set(texts)].map((text) => JSON.parse(text))
}

test('an answer counts from its question, and only after the store has applied its index', async () => {
  const kit = await holding()
  const client = new Client(kit)
  await passTo(kit, 200, 'unanswered')
  await kit.catchUp('n2', kit.lastIndex + 1)
  assert.equal(client.events.length, 0)
  await replicate(kit, { op: 'sweep' })
  assert.deepEqual([client.events.map(({ type }) => type), client.untilMs], [['synced', 'alive', 'held', 'job'], 7500])
})

test('an idle session is confirmed every second, and writes nothing to the log', async () => {
  const { kit, client } = await connected()
  await passTo(kit, 12_250, 'answered')
  assert.deepEqual(
    [client.news(), proposed(kit), client.events.filter(({ type }) => type === 'alive').length],
    [[], [], 13],
  )
})

test('without answers, a lock is lost after 7.5 s and freed after 10 s, while the job continues', async () => {
  const { kit, client } = await connected()
  await passTo(kit, 7499, 'unanswered')
  assert.deepEqual(client.news(), [])
  await passTo(kit, 7650, 'unanswered')
  assert.deepEqual(client.news(), ['lost unconfirmed'])
  await passTo(kit, 9999, 'answered')
  assert.deepEqual([client.news(), proposed(kit)], [[], []])
  await passTo(kit, 10_200, 'answered')
  assert.deepEqual(proposed(kit), [ownUnlock])
  await replicate(kit, ownUnlock)
  assert.deepEqual(client.news(), ['released'])
})

test('a lock that is granted during doubt is announced only after the next answer', async () => {
  const { kit, client } = await connected()
  await passTo(kit, 8000, 'unanswered')
  await replicate(kit, { ...lock, lock: 'another' })
  assert.deepEqual(client.news(), ['lost unconfirmed'])
  await passTo(kit, 9000, 'answered')
  assert.deepEqual(client.news(), ['held'])
})

/** From the time 0 on, the leader commits an entry every 250 ms. Each one reaches this node after `lagMs`. */
async function lagTo(kit: NodeKit, untilMs: number, lagMs: number): Promise<void> {
  const indexAt = (ms: number) => 5 + Math.ceil(ms / 250)
  while (kit.clock.nowMs < untilMs) {
    await kit.advance(250)
    await (indexAt(kit.clock.nowMs - lagMs) > kit.lastIndex ? replicate(kit, { op: 'sweep' }) : replicate(kit))
    await kit.catchUp('n2', indexAt(kit.clock.nowMs))
  }
}

// Seed 573800472: a member lagged by 45 s, and its session was granted every lock. The leader still heard its
// questions, so no other process got a lock.
for (const lagMs of [8000, 45_000]) {
  test(`a node whose store lags by ${lagMs} ms ends its sessions, after all that it has promised`, async () => {
    const { kit, client } = await connected()
    await lagTo(kit, 10_000, lagMs)
    assert.deepEqual([client.news(), proposed(kit)], [['lost unconfirmed'], []])
    await lagTo(kit, 11_500, lagMs)
    assert.deepEqual([client.news(), proposed(kit)], [['ended'], [ownUnlock, ownEnd]])
  })
}

test('a node whose store lags by 5 s keeps its sessions and their locks', async () => {
  const { kit, client } = await connected()
  await lagTo(kit, 30_000, 5000)
  assert.deepEqual([client.news(), proposed(kit)], [[], []])
})

test('a session outlasts a long time without a quorum, even if a read waits for a missing entry', async () => {
  const { kit, client } = await connected()
  await lagTo(kit, 1250, 45_000)
  void kit.node.waitApplied('store', kit.lastIndex + 9, 60_000).catch(() => {})
  await passTo(kit, 30_000, 'unanswered')
  assert.deepEqual([client.news(), proposed(kit)], [['lost unconfirmed'], [ownUnlock]])
})

test('a node that gets every answer after 12 s ends its sessions', async () => {
  const { kit, client } = await connected()
  const newestIds: number[] = []
  while (kit.clock.nowMs < 24_000) {
    await passTo(kit, kit.clock.nowMs + 1000, 'unanswered')
    newestIds.push(kit.sent('ReadIndexRequest').at(-1)?.readId ?? 0)
    const readId = newestIds.at(-13)
    const answer = { type: 'ReadIndexResponse', from: 'n2', to: 'n1', term: kit.node.currentTerm, index: 5 } as const
    if (readId !== undefined) await kit.receive({ ...answer, readId })
  }
  assert.deepEqual(client.news(), ['lost unconfirmed', 'ended'])
  assert.deepEqual(proposed(kit), [ownUnlock, ownEnd])
})

test('a session outlasts a pause of the machine, even if the store lags a little before and after it', async () => {
  const { kit, client } = await connected()
  await lagTo(kit, 1250, 45_000)
  kit.clock.nowMs += 12_000
  await replicate(kit)
  await kit.catchUp('n2', kit.lastIndex + 1)
  await passTo(kit, 14_000, 'unanswered')
  await passTo(kit, 30_000, 'answered')
  assert.deepEqual([client.news(), proposed(kit)], [['lost unconfirmed'], [ownUnlock]])
})

test('a revoked lock is lost at once, and freed only after all that its holder was promised', async () => {
  const { kit, client } = await connected()
  await passTo(kit, 3000, 'answered')
  await replicate(kit, { op: 'revoke', lock: 'l' })
  assert.deepEqual(client.news(), ['lost revoked'])
  await passTo(kit, Number(client.untilMs) + 2499, 'answered')
  assert.deepEqual(proposed(kit), [])
  await kit.advance(200)
  assert.deepEqual(proposed(kit), [ownUnlock])
})

test('a closed stream ends its session at once, unless another stream has replaced it', async () => {
  const { kit, client } = await connected()
  const second = await connect(kit)
  kit.node.sessions.detach('s', client)
  await kit.settle()
  assert.deepEqual([client.news(), second.news(), proposed(kit)], [['replaced'], ['synced', 'held', 'job'], []])
  kit.node.sessions.detach('s', second)
  assert.deepEqual([(await connect(kit)).news(), proposed(kit)], [['ended'], [{ ...ownEnd, isDead: true }]])
})

test('the client hears what the log has ended', async () => {
  const { kit, client } = await connected()
  await replicate(kit, { op: 'remove-job', queue: 'q', id: 'j' })
  await replicate(kit, { op: 'end-member', member: 'n1' })
  assert.deepEqual(client.news(), ['cancelled cancelled', 'lost session-ended', 'ended'])
})

test('a pong promises only what the quorum has confirmed, and the session ends 10 s after the last ping', async () => {
  const { kit, client } = await connected(true)
  await passTo(kit, 2000, 'unanswered')
  kit.node.sessions.ping('s', 7)
  assert.deepEqual(client.events.at(-1), { type: 'pong', ping: 7, validMs: 5500 })
  await passTo(kit, 9499, 'answered')
  assert.deepEqual(client.news(), ['pong'])
  await passTo(kit, 11_999, 'answered')
  assert.deepEqual([client.news(), proposed(kit)], [['lost unconfirmed'], [ownSilence]])
  await kit.advance(200)
  assert.deepEqual(
    [client.news(), proposed(kit), kit.node.sessions.ping('s', 8)],
    [['ended'], [ownSilence, ownEnd], false],
  )
})

test('a broken stream of a client that pings frees nothing early', async () => {
  const { kit, client } = await connected(true)
  kit.node.sessions.detach('s', client)
  await passTo(kit, 9999, 'answered')
  assert.deepEqual(proposed(kit), [ownSilence])
  await kit.advance(200)
  assert.deepEqual(proposed(kit), [ownSilence, ownEnd])
})

test('after a restart, a session continues when the log knows the new process', async () => {
  const kit = await holding({ run: 0 })
  await passTo(kit, 9900, 'unanswered')
  const client = await connect(kit)
  const resume = { op: 'resume-session', session: 's', run: 1 } as const
  assert.deepEqual([client.events, proposed(kit)], [[], [ownSilence, resume]])
  await replicate(kit, resume)
  assert.deepEqual(client.events[0], {
    type: 'synced',
    locks: [{ lock: 'l', claim: 'c', fencingToken: 2 }],
    jobs: [{ queue: 'q', id: 'j', token: 4 }],
  })
})

test('after a restart, a session ends when its client does not return within 10 s', async () => {
  const kit = await holding({ run: 0 })
  await passTo(kit, 10_400, 'unanswered')
  assert.deepEqual(proposed(kit), [ownSilence, ownEnd])
})

test('a session does not continue on another member, or in a restored cluster', async () => {
  for (const session of [{ member: 'n3' }, { beginning: 1 }])
    assert.deepEqual((await connect(await holding(session))).news(), ['ended'])
})

test('a leader asks the quorum for its own sessions, too', async () => {
  const kit = await settledLeader()
  await commit(kit, opening('s', 'n1'), lock)
  const client = new Client(kit)
  await kit.advance(100)
  assert.deepEqual(client.news(), [])
  await kit.advanceAnswered(11_000, 'n2')
  assert.deepEqual(client.news(), ['synced', 'held'])
  await kit.advance(7650)
  assert.deepEqual(client.news(), ['lost unconfirmed'])
})
