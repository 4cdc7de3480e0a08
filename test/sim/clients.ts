// Clients of the cluster. Each one does one operation at a time, at any running node. It repeats a keyed proposal until
// it is answered, and sometimes after that. Every answer is compared with the committed log.

import { ProposalError, ReadError } from '../../src/server/base/errors.ts'
import type { CommittedCommand, Reader } from '../../src/server/node/contract.ts'
import type { RaftNode } from '../../src/server/node/node.ts'
import { History } from './history/history.ts'
import type { Invariants } from './invariants/invariants.ts'
import type { KeyedEntry } from './invariants/reference-store.ts'
import type { Member } from './member.ts'
import type { Profile } from './profile.ts'
import { WaitingReads } from './waiting-reads.ts'
import type { Application } from './world/application.ts'
import type { Random } from './world/random.ts'
import type { World } from './world/world.ts'
import { type Write, Writes } from './writes.ts'

export interface ClientCounts {
  acknowledged: number
  unknown: number
  refused: number
  reads: number
  failedReads: number
  /** Reads that were answered by lease, without waiting. */
  leasedReads: number
  duplicates: number
  /** Refused because the key belongs to another command. */
  reused: number
  /** Applied, but with an unknown result. */
  resultless: number
  skipped: number
}

/** Answer to a proposal, or null when the node died first. */
type Answer = (CommittedCommand & { readonly result?: unknown }) | ProposalError | null

/** Outcome of a proposal. `open`: the client may repeat it. */
interface Verdict {
  readonly type: 'acknowledged' | 'resultless' | 'reused' | 'skipped' | 'open'
  readonly index: number
}

const open: Verdict = { type: 'open', index: 0 }

const proposers = { committed: 'proposeCommitted', applied: 'propose', delivered: 'proposeDelivered' } as const

/** A write at one node. */
interface Attempt {
  readonly write: Write
  readonly member: Member
  /** Entry that had the same key before the attempt. */
  readonly firstBefore: KeyedEntry | null
}

export class Clients {
  readonly history = new History()
  readonly counts: ClientCounts = {
    acknowledged: 0,
    unknown: 0,
    refused: 0,
    reads: 0,
    failedReads: 0,
    leasedReads: 0,
    duplicates: 0,
    reused: 0,
    resultless: 0,
    skipped: 0,
  }
  readonly waitingReads: WaitingReads
  readonly #world: World
  readonly #profile: Profile
  readonly #members: readonly Member[]
  readonly #invariants: Invariants
  readonly #random: Random
  readonly #writes: Writes
  #busy = 0
  #isOver = false

  constructor(world: World, profile: Profile, members: readonly Member[], invariants: Invariants) {
    this.waitingReads = new WaitingReads(world)
    this.#world = world
    this.#profile = profile
    this.#members = members
    this.#invariants = invariants
    this.#random = world.random('clients')
    this.#writes = new Writes(profile, invariants, this.#random)
  }

  get isIdle(): boolean {
    return this.#busy === 0
  }

  start(): void {
    for (let client = 0; client < this.#profile.clients; client++) this.#next()
  }

  /** Starts no new operations. Those in progress continue. */
  stop(): void {
    this.#isOver = true
  }

  /** Repeats a write at this member until it is acknowledged, and then a read until it is answered. */
  async probe(member: Member): Promise<void> {
    for (;;) {
      const { node } = member
      if (node !== null) {
        const reader = this.#profile.app !== null && this.#random.chance(0.5) ? 'application' : 'store'
        const { type } = await this.#attempt(
          node,
          member,
          this.#writes.set(reader, 'k0'),
          true,
          1000 * this.#world.pace,
        )
        if (type !== 'open') break
      }
      await this.#pause(20)
    }
    while (!(await this.#read(member, 1000 * this.#world.pace))) await this.#pause(20)
    // Without probes, only a command shows a gap, or a database that went back. So each attempt has a new one.
    while (member.listener !== null) {
      const { node } = member
      if (node !== null && !member.listener.allowsProbes)
        await this.#attempt(node, member, this.#writes.set('application', 'k0'), false, 1000 * this.#world.pace)
      if (await this.#readListener(member, 1000 * this.#world.pace)) return
      await this.#pause(100)
    }
  }

  /** Repeats some keyed proposals at this member, and checks the answers. `others` are the other healthy members. */
  async examine(member: Member, others: readonly Member[]): Promise<void> {
    for (const write of this.#random.shuffled(this.#writes.keyed).slice(0, 4)) {
      const { key = null } = write.command
      const first = key === null ? null : this.#invariants.find(key)
      if (key === null || first === null) continue
      const verdict = await this.#ask(member, write)
      // The key may have expired during the request.
      if (this.#invariants.find(key) !== first) continue
      const isSame = Buffer.compare(first.entry.payload, write.command.payload) === 0
      const { index } = first.entry
      const isRight = isSame ? verdict.index === index : verdict.type === 'reused'
      if (!isRight)
        this.#misled(`${member.id} answers the key ${key}, at ${index}, with ${verdict.type} at ${verdict.index}`)
      const knowing = others.filter((other) => other.knows(index))
      if (verdict.type === 'resultless' && knowing.length > 0)
        this.#misled(`${member.id} does not know the result of ${key}, but ${knowing.map(({ id }) => id).join()} does`)
    }
  }

  async #ask(member: Member, write: Write): Promise<Verdict> {
    for (;;) {
      const { node } = member
      const verdict = node === null ? open : await this.#attempt(node, member, write, true, 600 * this.#world.pace)
      if (verdict.type !== 'open') return verdict
      await this.#pause(20)
    }
  }

  #misled(message: string): void {
    this.#world.violated('every answer to a key is the first one', message)
  }

  #next(): void {
    this.#world.after(this.#world.nature, this.#random.exponential(this.#profile.operationEveryMs), () => {
      if (this.#isOver) return
      void this.#operate().then(() => this.#next())
    })
  }

  async #operate(): Promise<void> {
    const member = this.#runningMember()
    if (member === null) return
    this.#busy++
    const timeoutMs = this.#random.pick([50, 200, 500, 1500]) * this.#world.pace
    if (this.#random.chance(this.#profile.readShare))
      await (this.#usesListener(member, []) ? this.#readListener(member, timeoutMs) : this.#read(member, timeoutMs))
    else if (this.#random.chance(0.1))
      await (this.#random.chance(0.5) ? this.#batch(member, timeoutMs) : this.#import(member, timeoutMs))
    else {
      const burst = this.#random.chance(0.15) ? 2 + this.#random.below(6) : 1
      await Promise.all(Array.from({ length: burst }, () => this.#insist(member, this.#writes.draw(), timeoutMs)))
    }
    this.#busy--
  }

  /** Draws whether a request with these writes has `wait=delivered`. */
  #usesListener({ node }: Member, writes: readonly Write[]): boolean {
    const isPossible = node?.receiver === 'listener' && writes.every(({ command }) => command.kind !== 'store')
    return isPossible && !this.#isOver && this.#random.chance(0.6)
  }

  #runningMember(): (Member & { readonly node: RaftNode }) | null {
    const running = this.#members.filter(isRunning)
    return running.length === 0 ? null : this.#random.pick(running)
  }

  /**
   * Proposes a write. A keyed write is repeated at any node until it is answered, and sometimes two clients propose it
   * at once.
   */
  async #insist(first: Member, write: Write, timeoutMs: number): Promise<void> {
    const { repeatShare, retries } = this.#profile.idempotency
    const isKeyed = write.command.key !== null
    const twin = isKeyed && this.#random.chance(repeatShare * 0.3) ? this.#runningMember() : null
    const twinned = twin === null ? null : this.#attempt(twin.node, twin, write, true, timeoutMs)
    let member: Member | null = first
    for (let tries = 0; ; tries++) {
      const node: RaftNode | null = member?.node ?? null
      const waitsForResult = this.#random.chance(0.8)
      const isOpen =
        node === null ||
        member === null ||
        (await this.#attempt(node, member, write, waitsForResult, timeoutMs)).type === 'open'
      if (!isOpen || !isKeyed || tries >= retries || this.#isOver) break
      await this.#pause(this.#random.exponential(40))
      member = this.#runningMember()
    }
    await twinned
  }

  /** A batch of any writes. Other clients may propose those with a key, too, so only the others have an order. */
  async #batch(member: Member, timeoutMs: number): Promise<void> {
    const drawn = Array.from({ length: 2 + this.#random.below(5) }, () => this.#writes.draw())
    // The batch may contain the same keyed write twice.
    const last = drawn.at(-1)
    const writes =
      last !== undefined && last.command.key !== null && this.#random.chance(0.3) ? [...drawn, last] : drawn
    this.#invariants.batched(writes.map(({ command }) => command).filter(({ key }) => key === null))
    await this.#attemptBatch(member, writes, timeoutMs)
  }

  /** A batch of new writes. With keys, it is repeated whole at any node until each line is answered. */
  async #import(first: Member, timeoutMs: number): Promise<void> {
    const writes = this.#writes.lines(2 + this.#random.below(9))
    this.#invariants.batched(writes.map(({ command }) => command))
    const retries = writes[0]?.command.key === null ? 0 : this.#profile.idempotency.retries
    let member: Member | null = first
    for (let tries = 0; ; tries++) {
      const verdicts = member === null ? [open] : await this.#attemptBatch(member, writes, timeoutMs)
      if (!verdicts.includes(open) || tries >= retries || this.#isOver) return
      await this.#pause(this.#random.exponential(40))
      member = this.#runningMember()
    }
  }

  async #attemptBatch(member: Member, writes: readonly Write[], timeoutMs: number): Promise<readonly Verdict[]> {
    const { node } = member
    if (node === null) return [open]
    const wait = this.#usesListener(member, writes) ? 'delivered' : this.#random.chance(0.8) ? 'applied' : 'committed'
    const attempts = writes.map((write) => this.#begin(member, write))
    const commands = writes.map(({ command }) => command)
    const batch = node.proposeBatch(commands, wait, timeoutMs).catch((error: unknown) => writes.map(() => error))
    const answers = (await this.#orLost(member, batch)) ?? writes.map(() => null)
    return attempts.map((attempt, i) => this.#settle(attempt, this.#heard(member, answers[i]), wait))
  }

  async #attempt(node: RaftNode, member: Member, write: Write, waits: boolean, timeoutMs: number): Promise<Verdict> {
    const attempt = this.#begin(member, write)
    const { command } = write
    const wait = waits ? (this.#usesListener(member, [write]) ? 'delivered' : 'applied') : 'committed'
    const proposal: Promise<CommittedCommand> = node[proposers[wait]](command, timeoutMs)
    const answer: unknown = await this.#orLost(member, proposal).catch((error: unknown) => error)
    return this.#settle(attempt, this.#heard(member, answer), wait)
  }

  #heard(member: Member, answer: unknown): Answer {
    if (!(answer instanceof Error) || answer instanceof ProposalError) return answer as Answer
    this.#world.violated('proposals fail with ProposalError', `${member.id}: ${String(answer)}`)
    return null
  }

  #begin(member: Member, write: Write): Attempt {
    const { recorded, command } = write
    if (write.historyId === null && recorded !== null)
      write.historyId = this.history.called('write', recorded.key, recorded.value)
    this.#invariants.proposed(command)
    return { write, member, firstBefore: command.key ? this.#invariants.find(command.key) : null }
  }

  #settle({ write, member, firstBefore }: Attempt, answer: Answer, wait: keyof typeof proposers): Verdict {
    const waits = wait !== 'committed'
    const { command, historyId } = write
    if (answer === null) {
      this.counts.unknown++
      return open
    }
    member.tellCommitIndex()
    if (answer instanceof ProposalError) return this.#failed(member, write, answer, firstBefore)
    this.#invariants.acknowledged(member.id, command, answer, waits ? answer.result : undefined)
    if (waits) member.acknowledges(command, answer)
    if (waits) member.givesResult(answer)
    if (wait === 'delivered') member.listener?.inbox.checkDelivered(answer.index)
    if (historyId !== null) this.#wrote(historyId, answer.index)
    this.counts.acknowledged++
    if (answer.duplicate) this.counts.duplicates++
    return { type: 'acknowledged', index: answer.index }
  }

  #wrote(historyId: number, index: number): void {
    if (this.#invariants.committed(index)?.storeResult.includes('store-full')) this.history.void(historyId)
    else this.history.wrote(historyId)
  }

  #failed(
    member: Member,
    { command, historyId }: Write,
    error: ProposalError,
    firstBefore: KeyedEntry | null,
  ): Verdict {
    const { code, outcome, committed } = error
    const { index = 0, term = 0 } = committed ?? {}
    if (code === 'command-skipped') {
      this.counts.skipped++
      this.#invariants.toldSkipped(member.id, command, index)
      return { type: 'skipped', index }
    }
    switch (outcome) {
      case 'not_applied':
        this.counts.refused++
        this.#invariants.notApplied(member.id, command)
        // With a key, another proposal of the same command may be in progress and take effect.
        if (historyId !== null && command.key === null) this.history.void(historyId)
        if (code !== 'idempotency-key-reused') return open
        this.counts.reused++
        this.#invariants.reused(member.id, command, firstBefore)
        return { type: 'reused', index }
      case 'committed': {
        const timestampMs = this.#invariants.committed(index)?.entry.timestampMs ?? 0
        // The error does not say whether the proposal is a duplicate.
        const place = { index, term, timestampMs, duplicate: command.key !== null }
        this.#invariants.acknowledged(member.id, command, place, undefined)
        if (historyId !== null) this.#wrote(historyId, index)
        if (code !== 'result-unknown') return { type: 'acknowledged', index }
        this.counts.resultless++
        member.cannotTell(command, index)
        return { type: 'resultless', index }
      }
      case 'unknown':
        this.counts.unknown++
        return open
      default:
        return outcome satisfies never
    }
  }

  /** Resolves with whether the read was answered. */
  async #read(member: Member, timeoutMs: number): Promise<boolean> {
    const { node, app } = member
    if (node === null) return false
    const reader: Reader = app !== null && this.#random.chance(0.5) ? 'application' : 'store'
    const key = `k${this.#random.below(this.#profile.keys)}`
    const id = this.history.called('read', `${reader} ${key}`, null)
    const committedBefore = this.#invariants.commitIndex
    const calledMs = this.#world.nowMs
    const mode = this.#profile.raft.leaseReads && this.#random.chance(0.6) ? 'lease' : 'read-index'
    try {
      const barrier = node.readBarrier(reader, timeoutMs, mode)
      if (reader === 'store') this.waitingReads.watch(member, barrier)
      const index = await this.#orLost(member, barrier)
      if (index === null) return false
      member.tellCommitIndex()
      this.#invariants.barrier(member.id, index, committedBefore)
      if (reader === 'application') member.gives('a barrier')
      const value =
        app !== null && reader === 'application'
          ? this.#valueInApplication(member.id, app, index, key, calledMs)
          : { json: node.store.get(key)?.valueJson ?? null }
      if (value === null) return false
      this.history.saw(id, value.json)
      this.counts.reads++
      if (mode === 'lease' && this.#world.nowMs === calledMs) this.counts.leasedReads++
      return true
    } catch (error) {
      return this.#readFailed(member, error)
    }
  }

  /** Reads the listener's database as the manual says. Resolves with whether that has worked. */
  async #readListener(member: Member, timeoutMs: number): Promise<boolean> {
    const { node, listener } = member
    if (node === null || listener === null) return false
    const key = `k${this.#random.below(this.#profile.keys)}`
    const id = this.history.called('read', `application ${key}`, null)
    const committedBefore = this.#invariants.commitIndex
    const mode = this.#profile.raft.leaseReads && this.#random.chance(0.6) ? 'lease' : 'read-index'
    const asked = this.#orLost(member, node.deliveredBarrier(timeoutMs, mode))
    const barrier = await asked.catch((error: unknown) => this.#readFailed(member, error))
    if (!barrier) return false
    member.tellCommitIndex()
    this.#invariants.barrier(member.id, barrier.index, committedBefore)
    listener.inbox.checkBarrier(barrier)
    listener.checkConfirmed()
    if (!listener.savesPosition || listener.inbox.hasUnknownGap(barrier.index)) return true
    await this.#pause(this.#random.exponential(2))
    const isCurrent = listener.position >= barrier.position
    if (isCurrent) this.history.saw(id, listener.database.valueOf(key))
    else this.#world.excuse('read before the barrier')
    this.#world.reached(isCurrent ? 'database of a listener read' : 'reader found an old database')
    return isCurrent
  }

  #readFailed({ id }: Member, error: unknown): false {
    if (!(error instanceof ReadError)) this.#world.violated('reads fail with ReadError', `${id}: ${String(error)}`)
    this.counts.failedReads++
    return false
  }

  /** Returns null when the application lost its state after it had reported the position that the read needs. */
  #valueInApplication(
    id: string,
    app: Application,
    index: number,
    key: string,
    calledMs: number,
  ): { readonly json: string | null } | null {
    const { position, atMs } = app.told
    if (atMs < calledMs || position < this.#invariants.lastTaken(index)) {
      const message = `${id} reads at ${index}; its application said that it is at ${position}, ${calledMs - atMs} ms before it was asked`
      this.#world.violated('reads are of what the application holds', message)
    }
    if (app.position >= this.#invariants.lastTaken(index)) return { json: app.valueOf(key) }
    this.#world.excuse('read of a lost state')
    return null
  }

  /** Resolves with null when the node dies before it answers. */
  #orLost<T>(member: Member, answer: Promise<T>): Promise<T | null> {
    return new Promise((resolve, reject) => {
      const forget = member.owner?.whenDead(() => resolve(null))
      answer.then(
        (value) => {
          forget?.()
          resolve(value)
        },
        (error: unknown) => {
          forget?.()
          reject(error)
        },
      )
    })
  }

  #pause(delayMs: number): Promise<void> {
    return new Promise((resolve) => {
      this.#world.after(this.#world.nature, delayMs, resolve)
    })
  }
}

function isRunning(member: Member): member is Member & { readonly node: RaftNode } {
  return member.node !== null
}
