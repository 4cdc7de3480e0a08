// Which leadership events the application receives, and in which order. The clock is fake, and the sockets are real.

import assert from 'node:assert/strict'
import type { ServerResponse } from 'node:http'
import { test } from 'node:test'
import { until } from '../../../scripts/harness/until.ts'
import { type LeadershipEvent, LeadershipHook } from '../../../src/server/delivery/http/leadership-hook.ts'
import { FakeClock, someUnixMs } from '../../tools/delivery/fixtures.ts'
import { startServer } from '../../tools/delivery/test-server.ts'
import { MemoryCursor, recordLog } from './kit.ts'

const timeoutMs = 1000

type Answer = number | 'reset' | readonly [status: number, headers: Record<string, string>]

class Application {
  /** Received events: event, leader and term. */
  readonly heard: string[] = []
  readonly bodies: unknown[] = []
  readonly open: ServerResponse[] = []
  /** Answers to the next requests. Every later answer is 204. */
  readonly script: Answer[] = []
  /** While set, requests wait for `answer`. */
  holds = false

  take(url: string, body: Buffer, response: ServerResponse): void {
    assert.equal(url, '/raft/leadership')
    const event = JSON.parse(body.toString())
    this.bodies.push(event)
    this.heard.push(`${event.event} ${event.leader} ${event.term}`)
    this.open.push(response)
    if (!this.holds) this.answer()
  }

  answer(): void {
    const next = this.script.shift() ?? 204
    const response = this.open.shift()
    if (next === 'reset') response?.socket?.resetAndDestroy()
    else if (typeof next === 'number') response?.writeHead(next).end()
    else response?.writeHead(next[0], next[1]).end()
  }
}

interface Subject {
  readonly app: Application
  readonly hook: LeadershipHook
  readonly clock: FakeClock
  readonly alarms: readonly string[]
  /** How often `recheck` was called. */
  rechecks(): number
}

/** `isWhole`: the application has applied every command. Otherwise the test calls `repeat`. */
async function withHook(
  run: (subject: Subject) => Promise<void>,
  {
    random = () => 1,
    isWhole = true,
    acquired = new MemoryCursor(),
  }: { readonly random?: () => number; readonly isWhole?: boolean; readonly acquired?: MemoryCursor } = {},
): Promise<void> {
  const app = new Application()
  const server = await startServer((request, body, response) => app.take(request.url ?? '', body, response))
  const fake = new FakeClock()
  const alarms: string[] = []
  let rechecks = 0
  const hook: LeadershipHook = new LeadershipHook({
    url: `${server.url}/raft/`,
    clock: { after: fake.after, unixMs: () => someUnixMs },
    random,
    timeoutMs,
    signer: null,
    acquired,
    startTerm: 5,
    recheck: () => {
      rechecks++
      if (isWhole) hook.repeat()
    },
    logger: recordLog(alarms),
  })
  try {
    await run({ app, hook, clock: fake, alarms, rechecks: () => rechecks })
  } finally {
    const closed = hook.close()
    await fake.advance(1000)
    await closed
    await server.stop()
    assert.deepEqual(fake.dueInMs, [])
  }
}

function event(event: LeadershipEvent['event'], leader: string | null, term: number): LeadershipEvent {
  return { event, leader: leader === null ? null : { id: leader }, term }
}

const acquired = (term: number) => event('acquired', 'n1', term)
const lost = (leader: string | null, term: number) => event('lost', leader, term)
const changed = (leader: string | null, term: number) => event('changed', leader, term)

/** Waits until the event has been answered. Any timer that is left then belongs to a retry. */
async function rested({ app, clock }: Subject, heard: number): Promise<void> {
  await until(() => app.heard.length === heard)
  await until(() => !clock.dueInMs.includes(timeoutMs))
  await clock.settle()
}

test('the application receives each change in order, with the term as fencing token', async () => {
  await withHook(async (subject) => {
    const { app, hook } = subject
    hook.tell(changed('n2', 2))
    await rested(subject, 1)
    hook.tell(acquired(3))
    await rested(subject, 2)
    hook.tell(lost(null, 4))
    await rested(subject, 3)
    assert.deepEqual(app.bodies, [
      { event: 'changed', leader: 'n2', term: 2, fencingToken: 2 },
      { event: 'acquired', leader: 'n1', term: 3, fencingToken: 3 },
      { event: 'lost', leader: null, term: 4, fencingToken: 4 },
    ])
  })
})

/** Events that follow while the application has not answered the first event. */
const overtaken: readonly [name: string, told: readonly LeadershipEvent[], heard: readonly string[]][] = [
  ['only the last of several leader changes', [changed('n2', 5), changed(null, 5), changed('n3', 6)], ['changed n3 6']],
  [
    'only the current leader when this node won and lost leadership meanwhile',
    [acquired(5), lost('n3', 6)],
    ['changed n3 6'],
  ],
  [
    'only the last `acquired` when this node won leadership twice meanwhile',
    [acquired(5), lost(null, 6), changed('n3', 6), acquired(7)],
    ['acquired n1 7'],
  ],
  ['no event when the leader is the same as before', [changed('n9', 1), changed('n2', 5), changed('n0', 1)], []],
]
for (const [name, told, heard] of overtaken) {
  test(`an application that is slow to answer receives ${name}`, async () => {
    await withHook(async (subject) => {
      const { app, hook } = subject
      app.holds = true
      hook.tell(changed('n0', 1))
      await until(() => app.open.length === 1)
      for (const each of told) hook.tell(each)
      app.holds = false
      app.answer()
      await rested(subject, 1 + heard.length)
      assert.deepEqual(app.heard.slice(1), heard)
    })
  })
}

test('an application that received `acquired` receives `lost`, even if newer events followed', async () => {
  await withHook(async (subject) => {
    const { app, hook } = subject
    hook.tell(acquired(3))
    await rested(subject, 1)
    app.holds = true
    hook.tell(lost(null, 3))
    await until(() => app.open.length === 1)
    for (const each of [changed('n2', 4), changed(null, 4), acquired(5)]) hook.tell(each)
    app.holds = false
    app.answer()
    await rested(subject, 3)
    assert.deepEqual(app.heard, ['acquired n1 3', 'lost null 3', 'acquired n1 5'])
  })
})

test('an application that was unavailable receives `lost` first, and then the current leader', async () => {
  await withHook(async (subject) => {
    const { app, hook, clock } = subject
    hook.tell(acquired(3))
    await rested(subject, 1)
    app.script.push(503, 503)
    hook.tell(lost(null, 3))
    await rested(subject, 2)
    for (const each of [changed('n2', 4), acquired(5), lost('n3', 6), changed(null, 6), changed('n2', 7)])
      hook.tell(each)
    await clock.advance(100)
    await rested(subject, 3)
    await clock.advance(200)
    await rested(subject, 5)
    assert.deepEqual(app.heard.slice(1), ['lost null 3', 'lost n3 6', 'lost n3 6', 'changed n2 7'])
  })
})

test('an application that did not acknowledge `acquired` receives `lost`, because `acquired` may have arrived', async () => {
  await withHook(async (subject) => {
    const { app, hook, clock } = subject
    app.holds = true
    app.script.push('reset')
    hook.tell(acquired(3))
    await until(() => app.open.length === 1)
    hook.tell(lost('n2', 4))
    app.holds = false
    app.answer()
    await rested(subject, 1)
    await clock.advance(100)
    await rested(subject, 2)
    assert.deepEqual(app.heard, ['acquired n1 3', 'lost n2 4'])
  })
})

test('an application that heard `acquired` hears `lost` from the next process, if its sidecar was killed', async () => {
  const store = new MemoryCursor()
  await withHook(
    async (subject) => {
      subject.hook.tell(acquired(3))
      await rested(subject, 1)
      assert.deepEqual(store.saves, [3])
    },
    { acquired: store },
  )
  const next = async (heard: readonly string[]) => {
    await withHook(
      async (subject) => {
        await rested(subject, heard.length)
        assert.deepEqual(subject.app.heard, heard)
      },
      { acquired: store },
    )
  }
  // The application may have heard of term 5 before the kill.
  await next(['lost null 5'])
  assert.equal(store.saved, 0)
  await next([])
})

test('`acquired` is sent only after its term is durable', async () => {
  const store = new MemoryCursor()
  const pending: (() => void)[] = []
  store.save = async (term) => {
    await new Promise<void>((resolve) => pending.push(resolve))
    store.saved = term
  }
  await withHook(
    async (subject) => {
      subject.hook.tell(acquired(3))
      await until(() => pending.length === 1)
      assert.deepEqual(subject.app.heard, [])
      pending[0]?.()
      await rested(subject, 1)
      assert.deepEqual([subject.app.heard, store.saved], [['acquired n1 3'], 3])
    },
    { acquired: store },
  )
})

test('`acquired` is sent although its term cannot be saved', async () => {
  const store = new MemoryCursor()
  store.fails = true
  await withHook(
    async (subject) => {
      subject.hook.tell(acquired(3))
      await rested(subject, 1)
      assert.match(subject.alarms[0] ?? '', /Cannot save that the application acquires leadership: disk on fire/)
    },
    { acquired: store },
  )
})

test('an event is sent again if the event that followed it was not acknowledged', async () => {
  await withHook(async (subject) => {
    const { app, hook, clock } = subject
    hook.tell(changed('n2', 3))
    await rested(subject, 1)
    app.script.push('reset')
    hook.tell(changed(null, 3))
    await rested(subject, 2)
    hook.tell(changed('n2', 3))
    await clock.advance(100)
    await rested(subject, 3)
    assert.deepEqual(app.heard, ['changed n2 3', 'changed null 3', 'changed n2 3'])
  })
})

const waits: readonly [name: string, answer: Answer, random: () => number, waitMs: readonly number[]][] = [
  ['500', 500, () => 1, [100, 200, 400, 800]],
  ['500, with full jitter', 500, () => 0.5, [50, 100, 200]],
  ['a connection reset', 'reset', () => 1, [100, 200]],
  ['429 with Retry-After', [429, { 'retry-after': '7' }], () => 1, [7000, 7000]],
  [
    '503 with a date in Retry-After',
    [503, { 'retry-after': new Date(someUnixMs + 4877).toUTCString() }],
    () => 1,
    [4877],
  ],
  ['503 with Retry-After: 0', [503, { 'retry-after': '0' }], () => 1, [100]],
  ['302', [302, { location: '/' }], () => 1, [30_000, 30_000]],
  ['401', 401, () => 1, [30_000]],
  ['400', 400, () => 1, [30_000]],
]
for (const [name, answer, random, waitsMs] of waits) {
  test(`after ${name}, the event is sent again in ${waitsMs.join(', ')} ms`, async () => {
    await withHook(
      async (subject) => {
        const { app, hook, clock, alarms } = subject
        app.script.push(...waitsMs.map(() => answer))
        hook.tell(acquired(3))
        for (const [i, waitMs] of waitsMs.entries()) {
          await rested(subject, i + 1)
          assert.deepEqual(clock.dueInMs, [waitMs])
          await clock.advance(waitMs)
        }
        await rested(subject, waitsMs.length + 1)
        assert.ok(app.heard.every((each) => each === 'acquired n1 3'))
        assert.equal(alarms.length, 2)
        assert.match(alarms[0] ?? '', /: Cannot tell the application which node leads: /)
        assert.equal(alarms[1], 'resumed')
      },
      { random },
    )
  })
}

test('an event is sent again when the answer takes too long', async () => {
  await withHook(async (subject) => {
    const { app, hook, clock, alarms } = subject
    app.holds = true
    hook.tell(acquired(3))
    await until(() => app.open.length === 1)
    await clock.advance(timeoutMs)
    await until(() => alarms.length === 1)
    assert.match(alarms[0] ?? '', /no complete answer within 1000 ms/)
    app.holds = false
    await clock.advance(100)
    await rested(subject, 2)
  })
})

for (const status of [404, 405, 501]) {
  test(`an application that answers ${status} has no leadership hook: it causes no alarm and gets the next event after 10 minutes`, async () => {
    await withHook(async (subject) => {
      const { app, hook, clock, alarms } = subject
      app.script.push(status)
      hook.tell(acquired(3))
      await rested(subject, 1)
      hook.tell(lost('n2', 4))
      hook.tell(changed('n3', 5))
      hook.tell(acquired(6))
      hook.tell(lost('n3', 7))
      await clock.advance(599_999)
      assert.equal(app.heard.length, 1)
      await clock.advance(1)
      await rested(subject, 2)
      assert.deepEqual(app.heard, ['acquired n1 3', 'changed n3 7'])
      assert.deepEqual(alarms, [])
    })
  })
}

test('an application without the hook is asked again when it may have been restarted', async () => {
  await withHook(async (subject) => {
    const { app, hook } = subject
    app.script.push(404)
    hook.tell(acquired(3))
    await rested(subject, 1)
    hook.repeat()
    await rested(subject, 2)
    assert.deepEqual(app.heard, ['acquired n1 3', 'acquired n1 3'])
  })
})

const repeats: readonly [told: readonly LeadershipEvent[], again: string][] = [
  [[acquired(3)], 'acquired n1 3'],
  [[changed('n2', 4)], 'changed n2 4'],
  [[acquired(3), lost('n2', 4)], 'changed n2 4'],
]
for (const [told, again] of repeats) {
  test(`an application that may have been restarted after ${told.at(-1)?.event} receives ${again}`, async () => {
    await withHook(async (subject) => {
      const { app, hook } = subject
      for (const [i, each] of told.entries()) {
        hook.tell(each)
        await rested(subject, i + 1)
      }
      hook.repeat()
      await rested(subject, told.length + 1)
      assert.equal(app.heard.at(-1), again)
      hook.repeat()
      await rested(subject, told.length + 2)
      assert.equal(app.heard.at(-1), again)
    })
  })
}

test('an application that answers again immediately receives the event that it missed', async () => {
  await withHook(async (subject) => {
    const { app, hook, clock } = subject
    app.script.push(...Array<Answer>(9).fill(503))
    hook.tell(acquired(3))
    for (let i = 0; i < 9; i++) {
      await rested(subject, i + 1)
      if (i < 8) await clock.advance(clock.dueInMs[0] ?? 0)
    }
    hook.repeat()
    await rested(subject, 10)
    assert.equal(app.heard.at(-1), 'acquired n1 3')
  })
})

test('an application that may have been restarted during an event receives it again', async () => {
  await withHook(async (subject) => {
    const { app, hook } = subject
    app.holds = true
    hook.tell(changed('n2', 4))
    await until(() => app.open.length === 1)
    hook.repeat()
    app.holds = false
    app.answer()
    await rested(subject, 2)
    assert.deepEqual(app.heard, ['changed n2 4', 'changed n2 4'])
  })
})

test('`acquired` is sent, and sent again, only right after a check that the application has applied every command', async () => {
  await withHook(
    async (subject) => {
      const { app, hook, clock, rechecks } = subject
      hook.tell(acquired(3))
      await clock.advance(600_000)
      assert.deepEqual(app.heard, [])
      assert.equal(rechecks(), 1)
      app.script.push(503)
      hook.repeat()
      await rested(subject, 1)
      await clock.advance(600_000)
      assert.equal(app.heard.length, 1)
      assert.equal(rechecks(), 2)
      hook.repeat()
      await rested(subject, 2)
      assert.deepEqual(app.heard, ['acquired n1 3', 'acquired n1 3'])
      assert.equal(rechecks(), 2)
    },
    { isWhole: false },
  )
})

test('an application that lacks commands still receives `lost` and `changed`', async () => {
  await withHook(
    async (subject) => {
      const { app, hook } = subject
      hook.tell(acquired(3))
      hook.tell(lost('n2', 4))
      await rested(subject, 1)
      hook.tell(acquired(5))
      hook.repeat()
      await rested(subject, 2)
      hook.tell(lost(null, 5))
      await rested(subject, 3)
      hook.tell(acquired(7))
      hook.tell(lost('n3', 8))
      await rested(subject, 4)
      assert.deepEqual(app.heard, ['changed n2 4', 'acquired n1 5', 'lost null 5', 'changed n3 8'])
    },
    { isWhole: false },
  )
})

test('closing does not wait for an application that lacks commands', async () => {
  await withHook(
    async ({ app, hook }) => {
      hook.tell(acquired(3))
      await hook.close()
      hook.repeat()
      assert.deepEqual(app.heard, [])
    },
    { isWhole: false },
  )
})

test('no event is sent before the first change of leadership', async () => {
  await withHook(async (subject) => {
    subject.hook.repeat()
    await subject.clock.settle()
    assert.deepEqual(subject.app.heard, [])
  })
})

test('closing waits for the event in flight, and for the next one', async () => {
  await withHook(async (subject) => {
    const { app, hook } = subject
    app.holds = true
    hook.tell(acquired(3))
    await until(() => app.open.length === 1)
    hook.tell(lost(null, 3))
    const closed = hook.close()
    app.holds = false
    app.answer()
    await closed
    assert.deepEqual(app.heard, ['acquired n1 3', 'lost null 3'])
    hook.tell(changed('n2', 4))
    hook.repeat()
    await subject.clock.advance(60_000)
    assert.equal(app.heard.length, 2)
  })
})

test('closing waits for at most a second when the application does not answer', async () => {
  await withHook(async ({ app, hook, clock }) => {
    app.holds = true
    hook.tell(acquired(3))
    await until(() => app.open.length === 1)
    const closed = hook.close()
    await clock.advance(1000)
    await closed
  })
  await withHook(async (subject) => {
    subject.app.script.push(503)
    subject.hook.tell(acquired(3))
    await rested(subject, 1)
    await subject.hook.close()
  })
})
