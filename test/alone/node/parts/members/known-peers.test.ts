// A member that lost data is detected, and a member that did not is never refused.

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { StorageFullError } from '../../../../../src/server/base/errors.ts'
import { KnownPeers, maxKnownPeers } from '../../../../../src/server/node/members/known-peers.ts'
import type { KnownPeerStore, Run, Standing } from '../../../../../src/server/node/ports.ts'
import { fc } from '../../../../tools/fast-check.ts'
import { ManualClock } from '../../../../tools/node/fakes.ts'

/** A run whose ID follows from its number. `others` gives other IDs, as for processes of a copied directory. */
function run(number: number, others: Readonly<Record<number, string>> = {}, kept = 63): Run {
  const id = (n: number) => others[n] ?? `r${n}`
  const former = Array.from({ length: Math.min(number - 1, kept) }, (_, i) => id(number - 1 - i))
  return { number, id: id(number), former }
}

/** A run as this node remembers it. */
function met(number: number): Run {
  return { number, id: `r${number}`, former: [] }
}

const whole: Standing = { incarnation: 'aa', run: run(4), currentTerm: 5, lastIndex: 100 }
const remembered: Standing = { ...whole, run: met(4), lastIndex: 0 }
const emptied = { incarnation: 'bb', run: { number: 1, id: 'x', former: [] }, currentTerm: 0, lastIndex: 0 }

class FakeStore implements KnownPeerStore {
  saved: ReadonlyMap<string, Standing>
  readonly saves: ReadonlyMap<string, Standing>[] = []
  holds = false
  error: Error | null = null
  #release: () => void = () => {}

  constructor(saved: ReadonlyMap<string, Standing> = new Map()) {
    this.saved = saved
  }

  load(): ReadonlyMap<string, Standing> {
    return this.saved
  }

  async save(standings: ReadonlyMap<string, Standing>): Promise<void> {
    this.saves.push(new Map(standings))
    if (this.holds) {
      await new Promise<void>((resolve) => {
        this.#release = resolve
      })
    }
    if (this.error !== null) throw this.error
    this.saved = new Map(standings)
  }

  release(): void {
    this.#release()
  }
}

class Kit {
  readonly clock = new ManualClock()
  readonly store: FakeStore
  readonly failures: unknown[] = []
  knownPeers: KnownPeers

  constructor(saved?: ReadonlyMap<string, Standing>) {
    this.store = new FakeStore(saved)
    this.knownPeers = this.#start()
  }

  /** This node crashes and comes back with what it had saved. */
  restart(): void {
    this.knownPeers = this.#start()
  }

  /** Lets enough time pass for every delayed save. */
  async wait(): Promise<void> {
    while (this.clock.advanceToTimer(this.clock.nowMs + 60_000));
    await turn()
  }

  #start(): KnownPeers {
    return new KnownPeers({
      id: 'n1',
      store: this.store,
      after: (delayMs, run) => this.clock.after(delayMs, run),
      onFailure: (error) => this.failures.push(error),
    })
  }
}

function turn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve))
}

async function isPending(promise: Promise<unknown>): Promise<boolean> {
  let pending = true
  promise.then(
    () => {
      pending = false
    },
    () => {
      pending = false
    },
  )
  await turn()
  return pending
}

describe('a new member', () => {
  test('is accepted only when its incarnation and its run are durable', async () => {
    const { knownPeers, store } = new Kit()
    store.holds = true
    const greeted = knownPeers.greeted('n2', whole)
    const again = knownPeers.greeted('n2', whole)
    assert.deepEqual([await isPending(greeted), await isPending(again)], [true, true])
    store.release()
    assert.deepEqual([await greeted, await again], [null, null])
    assert.equal(store.saves.length, 1)
  })

  test('is remembered without the end of its log, which may yet be truncated', async () => {
    const { knownPeers, store } = new Kit()
    await knownPeers.greeted('n2', whole)
    assert.deepEqual(store.saved.get('n2'), remembered)
    assert.equal(await knownPeers.greeted('n2', { ...whole, lastIndex: 0 }), null)
  })

  test('shares its save with others that come at the same time', async () => {
    const { knownPeers, store } = new Kit()
    await Promise.all(['n2', 'n3', 'n4', 'n5'].map((id) => knownPeers.greeted(id, whole)))
    assert.ok(store.saves.length <= 2, `${store.saves.length} saves`)
    assert.deepEqual([...store.saved.keys()], ['n2', 'n3', 'n4', 'n5'])
  })

  test('is not accepted when it cannot be saved, and the failure is reported once', async () => {
    const { knownPeers, store, failures } = new Kit()
    store.error = new Error('EIO')
    await assert.rejects(knownPeers.greeted('n2', whole), /EIO/)
    await assert.rejects(knownPeers.greeted('n2', whole), /EIO/)
    await assert.rejects(knownPeers.greeted('n3', whole), /EIO/)
    assert.deepEqual(failures, [store.error])
    assert.equal(store.saves.length, 1)
  })

  test('waits while the disk is full, and is accepted as soon as there is room', async () => {
    const { knownPeers, store, failures, clock } = new Kit()
    store.error = new StorageFullError('full')
    const greeted = knownPeers.greeted('n2', whole)
    for (let tries = 1; tries <= 3; tries++) {
      assert.equal(await isPending(greeted), true)
      assert.equal(store.saves.length, tries)
      clock.advanceToTimer(Number.POSITIVE_INFINITY)
    }
    store.error = null
    clock.advanceToTimer(Number.POSITIVE_INFINITY)
    assert.equal(await greeted, null)
    assert.deepEqual([...store.saved.keys()], ['n2'])
    assert.deepEqual(failures, [])
  })

  test('is rejected when this node closes before the disk has room', async () => {
    const { knownPeers, store, failures } = new Kit()
    store.error = new StorageFullError('full')
    const greeted = knownPeers.greeted('n2', whole)
    assert.equal(await isPending(greeted), true)
    await Promise.all([assert.rejects(greeted, StorageFullError), knownPeers.close()])
    assert.deepEqual(failures, [])
  })

  test('is not replaced by a node with another data directory that connects during the save', async () => {
    const { knownPeers, store } = new Kit()
    store.holds = true
    const first = knownPeers.greeted('n2', whole)
    assert.match((await knownPeers.greeted('n2', { ...whole, incarnation: 'bb' })) ?? '', /reports data directory/)
    await turn()
    store.release()
    assert.equal(await first, null)
    assert.equal(store.saved.get('n2')?.incarnation, 'aa')
  })
})

describe('a known member', () => {
  const known = new Map([['n2', { ...remembered, lastIndex: 80 }]])

  const table: readonly (readonly [name: string, shown: Partial<Standing>, says: RegExp | null])[] = [
    ['the same', {}, null],
    ['a later term', { currentTerm: 6 }, null],
    ['a longer log', { lastIndex: 200 }, null],
    ['a log cut back to what is committed', { lastIndex: 80 }, null],
    ['another incarnation', { incarnation: 'bb' }, /^n2 reports data directory bb, but reported aa to n1 before/],
    ['an emptied directory', emptied, /reports data directory/],
    ['its next run', { run: run(5) }, null],
    ['a much later run', { run: run(60) }, null],
    ['a run whose history no longer covers the remembered run', { run: run(100, { 4: 'x' }) }, null],
    ['a lower run', { run: run(3) }, /^n2 reports run 3 of its data directory, but reported run 4 to n1 before/],
    [
      'the same run of another process',
      { run: run(4, { 4: 'x' }) },
      /^n2 reports run 4 of a copied data directory: its run 4 is x, but it reported r4 to n1 before/,
    ],
    [
      'a later run of a copy that was made before the remembered run and started several times',
      { run: run(7, { 4: 'x', 5: 'y', 6: 'z', 7: 'v' }) },
      /^n2 reports run 7 of a copied data directory: its run 4 is x, but it reported r4 to n1 before/,
    ],
    ['a later run of a copy that was made after the remembered run', { run: run(7, { 5: 'x', 6: 'y', 7: 'z' }) }, null],
    ['a lower term', { currentTerm: 4 }, /^n2 reports term 4, but reported term 5 to n1 before/],
    ['a shorter log', { lastIndex: 79 }, /^n2 reports a log that ends at 79, but acknowledged entry 80 to n1 before/],
  ]
  for (const [name, shown, says] of table) {
    test(`that reports ${name} is ${says === null ? 'accepted' : 'refused, with instructions to rejoin'}`, async () => {
      const { knownPeers, store } = new Kit(known)
      const answer = await knownPeers.greeted('n2', { ...whole, ...shown })
      if (says === null) assert.equal(answer, null)
      else {
        assert.match(answer ?? '', says)
        assert.match(answer ?? '', /lost votes or acknowledgements/)
        assert.match(
          answer ?? '',
          /Restore the data directory .* if another member accepts writes, run `raft-sidecar reset` on n2.* `raft-sidecar recover`/,
        )
        assert.ok((answer ?? '').length < 1024, 'the handshake must be able to carry the whole text')
      }
      assert.equal(store.saves.length, says === null && shown.run !== undefined ? 1 : 0)
    })
  }

  test('is accepted in a new run only when that run is durable', async () => {
    const kit = new Kit(known)
    kit.store.holds = true
    const greeted = kit.knownPeers.greeted('n2', { ...whole, run: run(5) })
    const again = kit.knownPeers.greeted('n2', { ...whole, run: run(5) })
    const another = { ...whole, run: run(5, { 5: 'x' }) }
    assert.match((await kit.knownPeers.greeted('n2', another)) ?? '', /its run 5 is x/)
    assert.deepEqual([await isPending(greeted), await isPending(again)], [true, true])
    kit.store.release()
    assert.deepEqual([await greeted, await again], [null, null])
    assert.deepEqual([kit.store.saves.length, kit.store.saved.get('n2')?.run], [1, met(5)])
    kit.restart()
    assert.match((await kit.knownPeers.greeted('n2', whole)) ?? '', /reports run 4 .* but reported run 5 to n1 before/)
    assert.equal(await kit.knownPeers.greeted('n2', { ...whole, run: run(5) }), null)
  })

  test('that restarts several times during a save is remembered with its newest run', async () => {
    const { knownPeers, store } = new Kit(known)
    store.holds = true
    const runs = [5, 6, 7].map((number) => knownPeers.greeted('n2', { ...whole, run: run(number) }))
    await turn()
    store.release()
    await turn()
    store.release()
    assert.deepEqual(await Promise.all(runs), [null, null, null])
    assert.deepEqual([store.saves.length <= 2, store.saved.get('n2')?.run], [true, met(7)])
  })

  test('is accepted with an older standing from the same run, because its greeting may be delayed', async () => {
    const { knownPeers } = new Kit(known)
    assert.equal(await knownPeers.greeted('n2', whole), null)
    knownPeers.acknowledged('n2', 6, 120, 110)
    assert.equal(await knownPeers.greeted('n2', whole), null)
    // The next run must know the acknowledged term.
    assert.match((await knownPeers.greeted('n2', { ...whole, run: run(5) })) ?? '', /reported term 6 to n1 before/)
  })

  test('is judged without a change to what is remembered about it', async () => {
    const { knownPeers, store } = new Kit(known)
    assert.equal(knownPeers.judge('n2', { ...whole, run: run(9), currentTerm: 9 }), null)
    assert.equal(knownPeers.judge('n3', whole), null)
    assert.match(knownPeers.judge('n2', { ...whole, ...emptied }) ?? '', /reports data directory/)
    assert.equal(await knownPeers.greeted('n2', whole), null)
    assert.equal(await knownPeers.greeted('n3', { ...whole, incarnation: 'bb' }), null)
    assert.deepEqual([...store.saved.keys()].sort(), ['n2', 'n3'])
  })

  test('is refused until its own data directory is back', async () => {
    const { knownPeers } = new Kit(known)
    assert.notEqual(await knownPeers.greeted('n2', emptied), null)
    assert.notEqual(await knownPeers.greeted('n2', emptied), null)
    assert.equal(await knownPeers.greeted('n2', whole), null)
  })

  test('is refused when it lacks a term or an entry that it acknowledged, even after a restart of this node', async () => {
    const kit = new Kit(known)
    await kit.knownPeers.greeted('n2', { ...whole, currentTerm: 7 })
    kit.knownPeers.acknowledged('n2', 8, 120, 110)
    await kit.wait()
    kit.restart()
    assert.match((await kit.knownPeers.greeted('n2', { ...whole, currentTerm: 7 })) ?? '', /reported term 8 to n1/)
    const shorter = { ...whole, run: run(5), currentTerm: 8, lastIndex: 109 }
    assert.match((await kit.knownPeers.greeted('n2', shorter)) ?? '', /acknowledged entry 110 to n1/)
    assert.equal(await kit.knownPeers.greeted('n2', { ...shorter, lastIndex: 110 }), null)
  })

  test('is refused when it lacks an uncommitted entry that it acknowledged in the same term', async () => {
    const { knownPeers } = new Kit(known)
    await knownPeers.greeted('n2', whole)
    knownPeers.acknowledged('n2', 6, 120, 90)
    const restarted = { ...whole, run: run(5), currentTerm: 6, lastIndex: 119 }
    assert.match((await knownPeers.greeted('n2', restarted)) ?? '', /acknowledged entry 120 to n1/)
    assert.equal(await knownPeers.greeted('n2', { ...restarted, lastIndex: 120 }), null)
    // The leader of a later term may have truncated all uncommitted entries.
    const truncated = { ...restarted, run: run(6), currentTerm: 7, lastIndex: 89 }
    assert.match((await knownPeers.greeted('n2', truncated)) ?? '', /90 to n1/)
    assert.equal(await knownPeers.greeted('n2', { ...truncated, lastIndex: 90 }), null)
  })

  test('is accepted after a late acknowledgement from an earlier term', async () => {
    const { knownPeers } = new Kit(known)
    knownPeers.acknowledged('n2', 7, 0, 80)
    knownPeers.acknowledged('n2', 6, 120, 80)
    assert.equal(await knownPeers.greeted('n2', { ...whole, currentTerm: 7, lastIndex: 80 }), null)
  })
})

describe('the standing that a member acknowledges later', () => {
  test('is saved at most once every few seconds, and only when it has changed', async () => {
    const kit = new Kit()
    await kit.knownPeers.greeted('n2', whole)
    const before = kit.store.saves.length
    for (let index = 1; index <= 1000; index++) kit.knownPeers.acknowledged('n2', 5, index, index)
    assert.equal(kit.clock.timers, 1)
    assert.equal(kit.store.saves.length, before)
    await kit.wait()
    assert.equal(kit.store.saves.length, before + 1)
    assert.deepEqual(kit.store.saved.get('n2'), { ...remembered, lastIndex: 1000 })
    kit.knownPeers.acknowledged('n2', 5, 1000, 1000)
    assert.equal(kit.clock.timers, 0)
  })

  test('is saved when the node closes, without leaving a timer', async () => {
    const kit = new Kit()
    await kit.knownPeers.greeted('n2', whole)
    kit.knownPeers.acknowledged('n2', 9, 50, 40)
    await kit.knownPeers.close()
    assert.deepEqual(kit.store.saved.get('n2'), { ...remembered, currentTerm: 9, lastIndex: 40 })
    assert.equal(kit.clock.timers, 0)
    kit.knownPeers.acknowledged('n2', 10, 60, 60)
    assert.equal(kit.clock.timers, 0)
  })

  test('is reported to the node when it cannot be saved, even if no greeting waits for the save', async () => {
    const kit = new Kit()
    await kit.knownPeers.greeted('n2', whole)
    kit.store.error = new Error('EIO')
    kit.knownPeers.acknowledged('n2', 9, 50, 40)
    await kit.wait()
    assert.deepEqual(kit.failures, [kit.store.error])
    await kit.knownPeers.close()
  })

  test('is ignored for a node that has never connected', async () => {
    const kit = new Kit()
    kit.knownPeers.acknowledged('n9', 9, 50, 40)
    assert.equal(kit.clock.timers, 0)
    assert.equal(await kit.knownPeers.greeted('n9', { ...whole, currentTerm: 0, lastIndex: 0 }), null)
  })

  test('is kept for a limited number of members, and the least recently connected are forgotten first', async () => {
    const { knownPeers, store } = new Kit()
    for (let i = 0; i < maxKnownPeers; i++) await knownPeers.greeted(`m${i}`, whole)
    await knownPeers.greeted('m0', whole)
    await knownPeers.greeted('one more', whole)
    assert.equal(store.saved.size, maxKnownPeers)
    assert.ok(store.saved.has('m0') && !store.saved.has('m1') && store.saved.has('one more'))
  })

  test('is kept for a voter, however many other members have come since', async () => {
    const { store } = new Kit()
    const isVoter = (id: string) => id === 'm0'
    const knownPeers = new KnownPeers({ id: 'n1', store, after: new ManualClock().after, onFailure: () => {}, isVoter })
    for (let i = 0; i < 2 * maxKnownPeers; i++) await knownPeers.greeted(`m${i}`, whole)
    assert.deepEqual([store.saved.size, store.saved.has('m0'), store.saved.has('m1')], [maxKnownPeers, true, false])
  })
})

test('a member that keeps its data is always accepted, and one that has lost a promise or a run is refused', async () => {
  const step = fc.record({
    raisesTerm: fc.boolean(),
    appends: fc.nat(5),
    truncates: fc.nat(5),
    commits: fc.nat(5),
    restarts: fc.boolean(),
    judgeRestarts: fc.boolean(),
  })
  const steps = fc.array(step, { minLength: 1, maxLength: 30 })
  await fc.assert(
    fc.property(steps, fc.nat(), fc.integer({ min: 1, max: 3 }), async (history, back, starts) => {
      const kit = new Kit()
      let runs = 1
      let term = 1
      let lastIndex = 0
      let commitIndex = 0
      /** Every earlier state of the member's directory. */
      const past: { readonly run: Run; readonly currentTerm: number; readonly lastIndex: number }[] = []
      const shown = (): Standing => ({ incarnation: 'aa', run: run(runs), currentTerm: term, lastIndex })
      assert.equal(await kit.knownPeers.greeted('n2', shown()), null)
      for (const { raisesTerm, appends, truncates, commits, restarts, judgeRestarts } of history) {
        if (raisesTerm) {
          term++
          // Only the leader of a later term truncates, and never what is committed.
          lastIndex = Math.max(commitIndex, lastIndex - truncates)
        }
        lastIndex += appends
        kit.knownPeers.acknowledged('n2', term, lastIndex, commitIndex)
        commitIndex = Math.min(lastIndex, commitIndex + commits)
        past.push(shown())
        if (judgeRestarts) {
          // An orderly restart saves everything that this node knows, except uncommitted positions.
          await kit.knownPeers.close()
          kit.restart()
        }
        if (restarts) runs++
        if (restarts || judgeRestarts) assert.equal(await kit.knownPeers.greeted('n2', shown()), null)
      }
      const older = past[back % past.length] as (typeof past)[number]
      // An older copy replaces the directory and is started one or more times.
      const copied = older.run.number
      const others = Object.fromEntries(Array.from({ length: starts }, (_, i) => [copied + 1 + i, 'copy']))
      const copy = { incarnation: 'aa', ...older, run: run(copied + starts, others) }
      const answer = await kit.knownPeers.greeted('n2', copy)
      const knowsPositions = !history.some(({ judgeRestarts }) => judgeRestarts)
      const forgets = older.currentTerm < term || (knowsPositions && older.lastIndex < lastIndex)
      if (copied < runs || forgets) assert.notEqual(answer, null)
      else if (knowsPositions) assert.equal(answer, null)
    }),
  )
})
