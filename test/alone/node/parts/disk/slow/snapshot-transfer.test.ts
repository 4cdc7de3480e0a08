// Random faults of the network and the disk, and changes of leader, during snapshot transfers. When the faults end, the
// follower must get exactly the snapshot of the last leader. Offers and chunks travel on separate links, so each can
// overtake the other.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { InvalidSnapshotError, StorageFullError } from '../../../../../../src/server/base/errors.ts'
import { chunkBytes, type SnapshotSender, windowBytes } from '../../../../../../src/server/node/disk/snapshot-sender.ts'
import type { SnapshotAck, SnapshotChunk, SnapshotOffer } from '../../../../../../src/server/node/peer-messages.ts'
import { fc } from '../../../../../tools/fast-check.ts'
import { isSame } from '../../../../../tools/node/fake-shelf.ts'
import { ManualClock } from '../../../../../tools/node/fakes.ts'
import { bodyOf, metadataAt, ReceiverBench, repeatAfterMs, SenderBench, settle } from '../transfer-kit.ts'

const links = ['consensus', 'bulk', 'acks'] as const
type Link = (typeof links)[number]

class Transfer {
  readonly clock = new ManualClock()
  readonly follower = new ReceiverBench()
  readonly benches: SenderBench[] = []
  /** Undelivered messages, including those of stopped senders. */
  readonly wires: Record<Link, (() => void)[]> = { consensus: [], bulk: [], acks: [] }
  readonly sent: (SnapshotOffer | SnapshotChunk)[] = []
  sender: SnapshotSender | null = null
  commitIndex = 0
  term = 0

  get leader(): SenderBench {
    const leader = this.benches.at(-1)
    assert(leader !== undefined, 'There is no leader')
    return leader
  }

  /**
   * Elects another leader with its own snapshot through `index`. Its file may differ from that of an earlier leader.
   */
  async elect(index: number, seed: number): Promise<void> {
    this.sender?.stop()
    this.term += 1
    const bench = new SenderBench({ clock: this.clock, bytesPerSecond: 100 * chunkBytes })
    bench.shelf.put(
      metadataAt(Math.max(index, this.commitIndex + 1)),
      bodyOf((seed % 3) * chunkBytes + 17 * seed, seed),
    )
    this.benches.push(bench)
    this.sender = await bench.begin({ id: `leader-${this.term}`, term: this.term })
    await settle()
  }

  /** Gives the same leader a newer snapshot and begins a new transfer. */
  async renew(seed: number): Promise<void> {
    this.sender?.stop()
    const { shelf } = this.leader
    const index = Math.max((shelf.newestSnapshot?.lastIncluded.index ?? 0) + 1, this.commitIndex + 1)
    shelf.put(metadataAt(index), bodyOf((seed % 2) * chunkBytes + 29 * seed, seed))
    this.sender = await this.leader.begin({ id: `leader-${this.term}`, term: this.term })
    await settle()
  }

  /** Puts new messages on their links. */
  collect(): void {
    const { follower } = this
    for (const message of this.leader.wire.splice(0)) {
      this.sent.push(message)
      const isCurrent = () => message.term === this.term
      if (message.type === 'SnapshotChunk') {
        this.wires.bulk.push(() => isCurrent() && follower.chunk(message))
      } else {
        this.wires.consensus.push(() => isCurrent() && follower.offered(message, this.commitIndex))
      }
    }
    for (const ack of follower.acks.splice(0)) this.wires.acks.push(() => this.#acknowledge(ack))
  }

  #acknowledge(ack: SnapshotAck): void {
    if (ack.to !== `leader-${this.term}`) return
    this.sender?.acknowledged(ack)
  }

  async deliver(link: Link): Promise<boolean> {
    this.collect()
    const next = this.wires[link].shift()
    next?.()
    await settle()
    this.collect()
    return next !== undefined
  }

  cut(): void {
    this.collect()
    for (const link of links) this.wires[link].length = 0
    this.sender?.offer()
  }

  /** Lets the follower's core install or reject a complete snapshot. */
  decide(installs: boolean): void {
    const received = this.follower.received.shift()
    if (received === undefined) return
    const { lastIncluded } = received.snapshot
    if (installs && received.term === this.term && lastIncluded.index > this.commitIndex) {
      this.follower.shelf.install(received.snapshot)
      this.commitIndex = lastIncluded.index
    }
    this.follower.declined()
  }

  get isDone(): boolean {
    const [have, want] = [this.follower.shelf.newestSnapshot, this.leader.shelf.newestSnapshot]
    return have !== null && want !== null && isSame(have, want)
  }

  /** Ends all faults and lets the transfer finish. */
  async calm(): Promise<void> {
    for (const gate of Object.values(this.follower.shelf.gates)) {
      gate.fail(null)
      gate.open()
    }
    for (let rounds = 0; rounds < 200 && !this.isDone; rounds++) {
      for (const link of links) while (await this.deliver(link));
      this.decide(true)
      this.clock.advanceToTimer(this.clock.nowMs + repeatAfterMs)
      await settle()
    }
  }
}

type Action = (transfer: Transfer) => void | Promise<void>

const onLink = (name: string, act: (wire: (() => void)[], transfer: Transfer) => void) =>
  fc.constantFrom(...links).map((link) =>
    named(`${name} ${link}`, (transfer) => {
      transfer.collect()
      act(transfer.wires[link], transfer)
    }),
  )

/** Names an action, so that a counterexample is readable. */
function named(name: string, act: Action): { readonly act: Action; readonly toString: () => string } {
  return { act, toString: () => name }
}

const gates = fc.constantFrom('receive', 'append', 'finish')

const actions = fc.oneof(
  {
    weight: 20,
    arbitrary: fc.tuple(fc.constantFrom(...links), fc.integer({ min: 1, max: 5 })).map(([link, count]) =>
      named(`deliver ${count} ${link}`, async (t) => {
        for (let i = 0; i < count; i++) await t.deliver(link)
      }),
    ),
  },
  { weight: 4, arbitrary: onLink('lose', (wire) => void wire.shift()) },
  { weight: 3, arbitrary: onLink('repeat', (wire) => wire[0] !== undefined && void wire.push(wire[0])) },
  { weight: 3, arbitrary: onLink('swap', (wire) => void wire.splice(0, 2, ...wire.slice(0, 2).reverse())) },
  { weight: 2, arbitrary: fc.constant(named('cut', (t) => t.cut())) },
  {
    weight: 4,
    arbitrary: fc.integer({ min: 1, max: 1500 }).map((ms) =>
      named(`advance ${ms}`, async (t) => {
        const untilMs = t.clock.nowMs + ms
        while (t.clock.advanceToTimer(untilMs)) await settle()
      }),
    ),
  },
  {
    weight: 4,
    arbitrary: gates.map((gate) => named(`hang ${gate}`, (t) => t.follower.shelf.gates[gate as 'append'].shut())),
  },
  {
    weight: 5,
    arbitrary: gates.map((gate) =>
      named(`continue ${gate}`, async (t) => {
        t.follower.shelf.gates[gate as 'append'].open()
        await settle()
      }),
    ),
  },
  {
    weight: 1,
    arbitrary: gates.map((gate) =>
      named(`full ${gate}`, (t) => t.follower.shelf.gates[gate as 'append'].fail(new StorageFullError('No room'))),
    ),
  },
  {
    weight: 1,
    arbitrary: fc.constant(
      named('damaged', (t) => t.follower.shelf.gates.finish.fail(new InvalidSnapshotError('Damaged'))),
    ),
  },
  {
    weight: 3,
    arbitrary: fc.boolean().map((installs) => named(installs ? 'install' : 'give up', (t) => t.decide(installs))),
  },
  {
    weight: 2,
    arbitrary: fc
      .tuple(fc.integer({ min: 1, max: 40 }), fc.integer({ min: 1, max: 9 }))
      .map(([index, seed]) => named(`elect ${index} ${seed}`, (t) => t.elect(index, seed))),
  },
  { weight: 3, arbitrary: fc.integer({ min: 1, max: 9 }).map((seed) => named(`renew ${seed}`, (t) => t.renew(seed))) },
)

test('the follower ends with exactly the file of the last leader, whatever messages are lost, repeated or reordered', async () => {
  await fc.assert(
    fc.property(fc.array(actions, { maxLength: 80, size: 'max' }), async (steps) => {
      const transfer = new Transfer()
      await transfer.elect(10, 1)
      for (const { act } of steps) {
        await act(transfer)
        if (transfer.isDone) await transfer.renew(3)
      }
      await transfer.calm()
      assert(transfer.isDone, 'The follower never got the snapshot')
      assert.deepEqual(transfer.follower.shelf.bytes, transfer.leader.shelf.bytes)
      assert.deepEqual(transfer.follower.failures, [])
      transfer.sender?.stop()
      await settle()
      for (const { shelf, failures } of transfer.benches) {
        assert.deepEqual([shelf.opened, shelf.closedTwice, failures], [0, 0, []])
      }
      assert.equal(transfer.clock.timers, 0)
    }),
    { numRuns: 100 },
  )
})

test('after an interruption the transfer continues at the last acknowledged chunk, and only unanswered chunks are sent twice', async () => {
  const transfer = new Transfer()
  await transfer.elect(10, 1)
  transfer.leader.shelf.put(metadataAt(11), bodyOf(30 * chunkBytes))
  transfer.sender?.stop()
  transfer.sender = await transfer.leader.begin({ id: 'leader-1' })
  let breaks = 0
  for (let steps = 1; steps < 1000 && !transfer.isDone; steps++) {
    for (const link of links) await transfer.deliver(link)
    transfer.clock.advanceToTimer(transfer.clock.nowMs + 10)
    transfer.decide(true)
    if (steps % 8 === 0) {
      transfer.cut()
      breaks += 1
    }
  }
  assert(transfer.isDone, 'The follower never got the snapshot')
  const chunks = transfer.sent.filter((message) => message.type === 'SnapshotChunk')
  const sentBytes = chunks.reduce((sum, { bytes }) => sum + bytes.length, 0)
  const { length } = transfer.leader.shelf.bytes
  assert(breaks >= 3, `Only ${breaks} interruptions`)
  assert(
    sentBytes <= length + breaks * windowBytes,
    `${sentBytes} bytes were sent for ${length}, with ${breaks} interruptions`,
  )
  assert.equal(chunks.filter(({ offset, lastIncluded }) => offset === 0 && lastIncluded.index === 11).length, 1)
})
