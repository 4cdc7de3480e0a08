// What clients and the operator do on an ordinary day. It gives the way back something of every kind to lose.

import type { AppliedCommand, NewCommand } from '../../../src/server/node/contract.ts'
import type { RaftNode } from '../../../src/server/node/node.ts'
import { versionAt } from '../../../src/server/store/application.ts'
import { encodeSet, encodeStoreCommand } from '../../../src/server/store/command.ts'
import type { TransactionChange } from '../../../src/server/store/commands/transaction.ts'
import { type Backup, type Day, type Host, timeoutMs } from './day.ts'
import { poison } from './era.ts'
import { reset } from './operator.ts'
import { settle } from './settle.ts'

type StoreCommand = Parameters<typeof encodeStoreCommand>[0]

export const erasure: NewCommand = { kind: 'store', payload: encodeStoreCommand({ op: 'erase' }) }

/** No listener gets it. */
const storeWrite: NewCommand = { kind: 'store', payload: encodeSet('up', Buffer.from('true'), null) }

export class Traffic {
  /** What else happens after each step, and while the cluster is in its last trouble. See archive.ts. */
  afterStep = () => {}
  inTrouble = () => {}
  readonly #day: Day
  #count: number

  /** The idempotency keys count on from `count`. */
  constructor(day: Day, count = 0) {
    this.#day = day
    this.#count = count
  }

  work(steps: number): void {
    const { random } = this.#day
    const usual = [this.order, this.order, this.order, this.#key, this.#job, this.#workflow, this.#schedule, this.lock]
    const rare = [this.backUp, this.skip, this.upgrade, this.erase, this.#cutPower, this.#replace]
    for (let step = 0; step < steps; step++) {
      const act: () => unknown = random.pick(random.chance(0.12) ? rare : usual)
      act.call(this)
      this.afterStep()
    }
  }

  /** A command for the application, which names an earlier one by its index. */
  newOrder(): NewCommand {
    const json = JSON.stringify({ order: ++this.#count, after: this.#day.era.commands.at(-1)?.index })
    return { kind: 'json', key: `order-${this.#count}`, payload: Buffer.from(json) }
  }

  order(): AppliedCommand {
    return this.#propose(this.newOrder())
  }

  /** Its client does not wait for the application. */
  commit(command: NewCommand): number {
    return this.#day.result(this.#day.node.proposeCommitted(command, timeoutMs)).index
  }

  /** Takes a lock, and writes with its fencing token. */
  lock(): void {
    const day = this.#day
    let [session, lock, token] = ['', '', 0]
    // The leader may still be ending the sessions of a member that was away.
    day.until('a lock is granted', () => {
      session = this.#session()
      lock = `lock-${this.#count}`
      this.#change({ op: 'lock', lock, session, claim: 'claim', waits: false })
      token = day.node.store.locks.holderOf(lock)?.token ?? 0
      return token > 0
    })
    if (token <= day.highestToken) day.fail('fencing tokens rise', `${token} follows ${day.highestToken}`)
    day.highestToken = token
    const changes = [{ op: 'set', key: 'fenced', json: `${token}`, session }] as const
    this.#change({ op: 'transactions', list: [{ conditions: [{ op: 'lock', lock, token }], changes }] })
  }

  backUp(on?: Host): Backup {
    const day = this.#day
    const outcome = { kind: 'saved', index: 1, sizeBytes: 1, isComplete: true } as const
    // The nodes keep their past log only for a cluster that takes backups.
    this.#change({ op: 'backup', member: 'n1', maxAgeMs: 3_600_000, outcome })
    const host = on ?? day.random.pick(day.hosts.filter(({ isRunning }) => isRunning))
    const node = host.node as RaftNode
    // A snapshot that waits for a command fails if the delivery does, so no answer gets lost meanwhile.
    const { lossShare } = host.app
    host.app.lossShare = 0
    day.result(node.readBarrier('application', timeoutMs))
    const results = day.receiver.hasSnapshots ? resultsOf(day, host) : new Set<number>()
    const opened = day.outcome(node.openBackup())
    host.app.lossShare = lossShare
    if (opened?.status !== 'fulfilled') return day.fail('backups work', String(opened?.reason))
    const { index, sizeBytes } = opened.value.snapshot
    const bytes = Buffer.alloc(sizeBytes)
    day.result(opened.value.read(bytes, 0).then(() => opened.value.close()))
    const backup = { era: day.era, index, path: `/backups/${++this.#count}`, bytes, results }
    day.backups.push(backup)
    return backup
  }

  /** Returns the index of the command that the operator has skipped. */
  skip(): number {
    const index = this.commit({ kind: 'json', payload: Buffer.from(poison) })
    this.catchUp()
    return index
  }

  upgrade(): void {
    const day = this.#day
    if (!day.receiver.isMachine) return
    for (const { app } of day.hosts) app.release++
    const versionOf = ({ store }: RaftNode) => versionAt(store.application, store.appliedIndex + 1)
    day.until('the version rises', () => versionOf(day.node) === day.first.app.release)
  }

  /** Without probes, a listener gets a gap, and names its position, only with a command. */
  catchUp(hosts = this.#day.hosts): void {
    const day = this.#day
    for (const host of hosts) host.start()
    day.until('a leader is elected', () => day.first.node?.leader() && day.node.store.version > 0)
    const command = day.probing === 'no probes' || day.era.rows.length === 0 ? this.newOrder() : storeWrite
    day.until('a write succeeds', () => day.outcome(day.node.proposeCommitted(command, 5000))?.status === 'fulfilled')
    settle(day, hosts)
  }

  #key(): void {
    const { random, node } = this.#day
    const key = `k${random.below(6)}`
    const json = `"${'.'.repeat(random.below(3000))}"`
    const condition = node.store.get(key)?.modifiedIndex ?? 0
    if (random.chance(0.4)) this.#propose({ kind: 'store', payload: encodeSet(key, Buffer.from(json), condition) })
    else if (random.chance(0.3)) this.#transact({ op: 'delete', key })
    else this.#transact({ op: 'set', key, json, ttlMs: random.pick([undefined, 1000, 3_600_000]) })
  }

  #job(): void {
    const options = this.#day.random.pick([{}, { delayMs: 2000 }, { delayMs: 3_600_000 }, { unique: 'u' }])
    this.#transact({ op: 'add', queue: 'mails', json: `${++this.#count}`, ...options })
  }

  /** A job that runs, saves a step, may get a message, and may end. */
  #workflow(): void {
    const { random, node } = this.#day
    const session = this.#session()
    const job = { queue: 'orders', id: `flow-${this.#count}` }
    this.#transact({ op: 'add', ...job, json: '{}' })
    this.#change({ op: 'work', queue: job.queue, session, slots: 50 })
    const token = node.store.queues.get(job.queue)?.jobs.get(job.id)?.runs.token
    if (random.chance(0.5)) this.#transact({ op: 'send', ...job, name: 'paid', json: `${this.#count}` })
    if (!token) return
    this.#transact({ op: 'update-job', ...job, meta: [['step:first', `{"result":${token}}`]] })
    const end = random.pick([
      { outcome: 'done', json: `${token}` },
      { outcome: 'failed', error: 'refused', retryInMs: 60_000 },
      { outcome: 'snoozed', waits: [{ kind: 'message', name: 'paid', durationMs: 3_600_000 }] },
      null,
    ] as const)
    if (end !== null) this.#transact({ op: 'finish', ...job, token, ...end })
  }

  #schedule(): void {
    const { random } = this.#day
    this.#change({
      op: 'schedule',
      name: `s${random.below(2)}`,
      missed: 'run-once',
      json: `${++this.#count}`,
      timing: { kind: 'every', everyMs: random.pick([10_000, 3_600_000]) },
      job: random.pick([null, { queue: 'mails' }]),
    })
  }

  /** Resumes the queues and schedules, if a restore has paused any. */
  resume(): void {
    if (this.#day.node.store.queues.all().some((queue) => queue.isPausedByRestore))
      this.#change({ op: 'resume', schedule: null })
  }

  erase(chance = 0.5): void {
    const day = this.#day
    if (day.random.chance(1 - chance)) return
    const { index } = this.#propose(erasure)
    day.tell('erasure')
    for (const host of day.hosts) host.wholeFrom = index
  }

  #cutPower(): void {
    const host = this.#day.random.pick(this.#day.hosts)
    host.losePower()
    this.bringBack(host)
  }

  #replace(): void {
    const day = this.#day
    if (day.others.length === 0) return
    const host = day.random.pick(day.others)
    day.letLead(day.first)
    settle(day)
    day.result(day.node.changeMembers({ kind: 'remove', name: host.nodeId }, timeoutMs, false))
    day.tell(`${host.name} joins again`)
    reset(day, host)
    this.order()
    this.bringBack(host)
  }

  bringBack(host: Host): void {
    const day = this.#day
    if (day.receiver.isMachine) host.app.load([])
    this.catchUp()
    noteAbsence(day, host)
  }

  #session(): string {
    const session = `session-${++this.#count}`
    this.#day.result(this.#day.node.sessions.open(session, null, timeoutMs))
    return session
  }

  #transact(change: TransactionChange): void {
    this.#change({ op: 'transactions', list: [{ changes: [change] }] })
  }

  #change(command: StoreCommand): void {
    const { result } = this.#propose({ kind: 'store', payload: encodeStoreCommand(command) })
    if (JSON.stringify(result).includes('"invalid-command"')) throw new Error(`${JSON.stringify(command)} is invalid`)
  }

  #propose(given: NewCommand): AppliedCommand {
    const day = this.#day
    const command = { key: `write-${++this.#count}`, ...given }
    const answer = day.result(day.node.propose(command, timeoutMs))
    day.requests.push({ command, answer })
    return answer
  }
}

/** A snapshot of the leader may have replaced the log of a node that was away. */
export function noteAbsence(day: Day, host: Host): void {
  if ((host.node as RaftNode).status().firstIndex > day.era.beginning + 1) host.wholeFrom = day.era.lastIndex
  if (day.era.isErasing) host.wholeFrom = day.era.lastIndex
}

/** The commands whose results this node knows, and may keep. */
export function resultsOf({ requests }: Day, { delivery, node }: Host): ReadonlySet<number> {
  const isKnown = (index: number) =>
    index > (node?.store.erasureIndex ?? 0) && delivery?.answerTo(index).type === 'known'
  return new Set(requests.map(({ answer }) => answer.index).filter(isKnown))
}
