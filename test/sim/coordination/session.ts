// The client's side of one session. It believes as much as the contract allows, so that every promise of a node counts.
// It continues the session when its sidecar restarts or its connection breaks.

import type { GrantedLock, SessionEvent, SessionListener } from '../../../src/server/node/contract.ts'
import type { RaftNode } from '../../../src/server/node/node.ts'
import type { TableCommand } from '../../../src/server/store/commands/table-command.ts'
import type { Member } from '../member.ts'
import type { Random } from '../world/random.ts'
import type { Owner } from '../world/world.ts'
import type { Beliefs } from './beliefs.ts'
import { Holder } from './holder.ts'
import { JobWorker } from './job-worker.ts'
import { type Answer, type Stage, storeCommand } from './stage.ts'

/** A process of an application. */
export interface ClientProcess {
  readonly owner: Owner
  readonly member: Member
  readonly random: Random
  /** Rate of its clock when it is on another machine, and therefore pings. Otherwise null. */
  readonly remoteRate: number | null
  /** Nothing passes its stream before this true time. */
  cutUntilMs: number
  /** The locks that it has held since the faults ended. */
  readonly served: Set<string>
}

interface Stream extends SessionListener {
  toNode(run: (node: RaftNode) => void): void
}

export class Session {
  readonly id: string
  readonly stage: Stage
  readonly process: ClientProcess
  untilMs = 0
  isOver = false
  readonly #beliefs: Beliefs
  readonly #holder: Holder
  readonly #worker: JobWorker
  /** When each ping was sent, by its number. */
  readonly #pingsMs: number[] = []
  #stream: Stream | null = null
  #isSynced = false

  constructor(stage: Stage, beliefs: Beliefs, process: ClientProcess, id: string) {
    this.id = id
    this.stage = stage
    this.process = process
    this.#beliefs = beliefs
    this.#holder = new Holder(this)
    this.#worker = new JobWorker(this)
  }

  get locks(): readonly GrantedLock[] {
    return this.#holder.validLocks
  }

  /** Resolves when the session is over. */
  async run(): Promise<void> {
    this.#beliefs.believers.add(this)
    const forget = this.process.owner.whenDead(() => {
      this.#end()
      this.#detach()
    })
    this.#holder.start()
    this.#worker.start()
    const key = `live/${this.process.owner.name}`
    void this.insist({ op: 'transactions', list: [{ changes: [{ op: 'set', key, json: '1', session: this.id }] }] })
    while (!this.isOver) {
      this.#stream ??= this.#connect()
      if (this.process.remoteRate !== null) {
        const number = this.#pingsMs.push(this.stage.world.trueMs) - 1
        this.#stream?.toNode((node) => node.sessions.ping(this.id, number))
      }
      await this.sleep(this.#stream === null ? 200 : 1000)
    }
    forget()
  }

  /** The orderly end. */
  async close(): Promise<void> {
    this.#end()
    const command = storeCommand({ op: 'end-session', session: this.id, isOrderly: true })
    await this.stage.propose(this.process.member, [command])
    this.#detach()
  }

  /** The connection between the two machines breaks. Either side may notice this first. */
  breakConnection(): void {
    const { owner, random } = this.process
    const stream = this.#stream
    if (stream !== null) this.stage.world.reached('connection of a remote client broken')
    this.stage.after(this.stage.world.nature, random.pick([0, 3000]), () => this.#detach(stream))
    this.stage.after(owner, random.pick([0, 3000, 12_000]), () => this.#closed(stream))
  }

  sleep(delayMs: number): Promise<void> {
    return this.stage.sleep(delayMs, this.process.owner)
  }

  /** Repeats a command until it is answered or no longer wanted. Earlier copies may still arrive after that. */
  insist(command: TableCommand, isWanted = () => !this.isOver): Promise<Answer> {
    return this.stage.insist(this.process, command, isWanted)
  }

  #connect(): Stream | null {
    const { member, owner, remoteRate } = this.process
    const { node, owner: sidecar } = member
    if (node === null || sidecar === null) return null
    const [toClient, toSidecar] = [this.#lane(owner), this.#lane(sidecar)]
    const stream: Stream = {
      toNode: (run) => toSidecar(() => run(node)),
      event: (event) => {
        if (!sidecar.isAlive) return
        const untilMs = this.#promiseOf(event)
        toClient(() => this.#stream === stream && this.#hear(event, untilMs))
      },
    }
    sidecar.whenDead(() => toClient(() => this.#closed(stream)))
    stream.toNode(({ sessions }) => sessions.attach(this.id, stream, remoteRate !== null))
    return stream
  }

  /** One direction of a stream, which keeps its order. */
  #lane(receiver: Owner): (run: () => void) => void {
    const waiting: (() => void)[] = []
    return (run) => {
      const { random, remoteRate, cutUntilMs } = this.process
      const delayMs = Math.max(cutUntilMs - this.stage.world.trueMs, 0) + random.exponential(remoteRate ? 30 : 1)
      waiting.push(run)
      this.stage.after(receiver, delayMs, () => waiting.shift()?.())
    }
  }

  /** The true time until which the client will trust its session after this event. 0 when it promises nothing. */
  #promiseOf(event: SessionEvent): number {
    const { member, remoteRate } = this.process
    if (event.type !== 'alive' && event.type !== 'pong') return 0
    const forMs = event.type === 'pong' ? event.validMs : event.untilMs - member.monotonicMs
    this.#beliefs.promised(member, forMs)
    const fromMs = event.type === 'pong' ? (this.#pingsMs[event.ping] as number) : this.stage.world.trueMs
    return fromMs + forMs / (remoteRate ?? member.clock.rate)
  }

  #hear(event: SessionEvent, untilMs: number): void {
    const { world } = this.stage
    if (this.isOver) return
    if (world.trace.isTold) world.tell(this.process.owner.name, `${this.id} hears ${JSON.stringify(event)}`)
    this.untilMs = Math.max(this.untilMs, untilMs)
    if (event.type === 'pong') world.reached('ping answered')
    if (event.type === 'synced') {
      if (this.#isSynced && event.locks.length > 0) world.reached('session resumed with a lock')
      if (this.#isSynced && event.jobs.length > 0) world.reached('session resumed with a job')
      this.#isSynced = true
    }
    if (event.type === 'job') void this.#worker.run(event)
    else if (event.type === 'cancelled') this.#worker.cancel(event)
    else if (event.type === 'ended') this.#end()
    else if (event.type === 'replaced') this.#stream = null
    else this.#holder.hear(event)
    this.#beliefs.check()
  }

  #closed(stream: Stream | null): void {
    if (this.#stream === stream) this.#stream = null
  }

  #detach(stream = this.#stream): void {
    stream?.toNode(({ sessions }) => sessions.detach(this.id, stream))
  }

  #end(): void {
    this.isOver = true
    this.#beliefs.believers.delete(this)
  }
}
