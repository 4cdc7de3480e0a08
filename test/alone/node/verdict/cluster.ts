// The code that judges the instances of the application, in a cluster without Raft, disks or delays. Each instance is
// healthy or wrong, and all wrong ones answer alike. All messages arrive and all timers end between two steps.

import assert from 'node:assert/strict'
import { since } from '../../../../src/common/cluster-version.ts'
import { RepairError } from '../../../../src/server/base/errors.ts'
import { ApplicationChanges } from '../../../../src/server/node/application/application-changes.ts'
import type { ReportedInstance } from '../../../../src/server/node/application/findings.ts'
import { OwnResults } from '../../../../src/server/node/application/own-results.ts'
import { ResultComparer } from '../../../../src/server/node/application/result-comparer.ts'
import { SourceChoice } from '../../../../src/server/node/application/source-choice.ts'
import type { HashesRequest, HashesResponse } from '../../../../src/server/node/peer-messages.ts'
import type { InstanceReport } from '../../../../src/server/node/shared/application-views.ts'
import type { Entry } from '../../../../src/server/raft/entry.ts'
import {
  type ApplicationCommand,
  instanceOf,
  noApplication,
  withCommand,
} from '../../../../src/server/store/application.ts'

export interface Setup {
  /** Whether the learner n4 runs beside the voters n1, n2 and n3. */
  readonly hasLearner: boolean
  readonly hasDigests: boolean
}

const timing = { heartbeatIntervalMs: 3, electionTimeoutMaxMs: 10 }
const observer = { event: ({ sentence }: { sentence: string }) => assert.fail(sentence) }
const reportOfPeer = { instance: { comparison: 'on' } }
const neighbours = { of: () => reportOfPeer, reach() {} }

/** A node with its instance. It is also the core, the gate and the file of the past that the product's classes see. */
export class Member {
  readonly #cluster: Cluster
  readonly name: string
  readonly id: string
  readonly options: object
  readonly gate = this
  readonly isCompared = true
  readonly firstIndex = 1
  isVoter: boolean
  isWrong = false
  /** The last entry that the member has applied before it went away. Null while it runs. */
  awayAfter: number | null = null
  digest: InstanceReport['digest'] = null
  repair: InstanceReport['repair'] = null
  results!: OwnResults
  comparer!: ResultComparer
  #past: unknown = null

  constructor(cluster: Cluster, number: number) {
    this.#cluster = cluster
    this.name = `n${number}`
    this.isVoter = number <= 3
    this.id = this.isVoter ? this.name : `${this.name}~joined`
    this.options = { id: this.id, raft: timing, observer, transport: cluster, past: this }
    this.start()
  }

  start(): void {
    this.results = new OwnResults(this as never)
    this.comparer = new ResultComparer(this as never, this.results, neighbours as never, neighbours as never)
    this.digest = null
    this.#past = null
  }

  answer(index: number): void {
    this.results.add([{ index } as Entry], [String(this.isWrong)], true)
  }

  giveDigest(): void {
    this.digest = { index: this.store.application.digestIndex, version: 1, digest: Number(this.isWrong), problem: null }
  }

  get instance() {
    return instanceOf(this.store.application, this.id)
  }
  get store() {
    return this.#cluster.store
  }
  get raft() {
    return this.#cluster.raft
  }
  get voters() {
    return this.#cluster.voters
  }
  get knownIds() {
    return this.#cluster.knownIds
  }
  appliedIndex() {
    return this.store.appliedIndex
  }
  peer(id: string) {
    return { connected: this.#cluster.find(id)?.awayAfter === null }
  }
  load() {
    return this.#past
  }
  save(past: unknown) {
    this.#past = past
  }
}

/** It is also the core of the leader, and the network. */
export class Cluster {
  readonly store = { version: since.inheritedFindings, application: noApplication, appliedIndex: 1 }
  readonly raft = { currentTerm: 1, knownCommitIndex: 0, maxCommitIndex: 1 }
  readonly configurations = { committedIndex: 0 }
  readonly options = { raft: timing, observer, delivery: {}, clock: this }
  readonly version = 1
  readonly machine: InstanceReport['machine']
  readonly commandIndexes: number[] = []
  members: readonly Member[] = []
  voters: readonly string[] = []
  knownIds: readonly string[] = []
  #leader = new ApplicationChanges(this as never, this as never)
  #lastNumber = 0
  #nowMs = 0
  #hasSent = false

  constructor({ hasLearner, hasDigests }: Setup, history: readonly string[] = []) {
    this.machine = { version: 1, deterministic: true, digest: hasDigests }
    for (let count = hasLearner ? 4 : 3; count > 0; count--) this.#add()
    if (hasLearner) this.#settle()
    for (const step of history) this.take(step)
  }

  get running(): readonly Member[] {
    return this.members.filter(({ awayAfter }) => awayAfter === null)
  }

  find(nameOrId: string): Member | undefined {
    return this.members.find(({ name, id }) => name === nameOrId || id === nameOrId)
  }

  /** A step is a verb, a member, and a source. For example, `copy n2 n1` lets n2 catch up from a snapshot of n1. */
  take(step: string): void {
    this.begin(step)
    if (!step.startsWith('wrong')) this.#settle()
  }

  /** Like `take`, but no node reacts before the next step. */
  begin(step: string): void {
    const [verb, ...names] = step.split(' ')
    const [member, source] = names.map((name) => this.find(name) ?? assert.fail(step)) as [Member, Member]
    if (verb === 'wrong') member.isWrong = true
    else if (verb === 'command' || verb === 'command-without') this.#command(member)
    else if (verb === 'return') this.#return(member)
    else if (verb === 'compare') this.#apply({ op: 'compare-instances' })
    else if (verb === 'copy') this.#copy(member, source)
    else if (verb === 'add-from') this.#copy(this.#add(), member)
    else if (verb === 'remove') this.#configure(this.members.filter((each) => each !== member))
    else if (verb === 'repair') this.#repair(member, source ?? this.#chooseSource(member))
    else if (verb === 'elect') this.#leader = new ApplicationChanges(this as never, this as never)
    else if (verb === 'promote') {
      member.isVoter = true
      this.#configure(this.members)
    } else if (verb === 'restart' || verb === 'crash') {
      if (verb === 'restart') void member.results.save()
      member.start()
    } else assert.fail(step)
  }

  #command(absent: Member | undefined): void {
    if (absent !== undefined) absent.awayAfter = this.store.appliedIndex
    const index = this.#append()
    this.commandIndexes.push(index)
    for (const member of this.running) member.answer(index)
  }

  #return(member: Member): void {
    const after = member.awayAfter ?? assert.fail()
    member.awayAfter = null
    for (const index of this.commandIndexes) if (index > after) member.answer(index)
    if (this.store.application.digestIndex > after) member.giveDigest()
  }

  #copy(member: Member, source: Member): void {
    this.#apply({ op: 'copy-instance', member: member.id, from: source.id, snapshotIndex: this.#append() })
    member.isWrong = source.isWrong
    member.awayAfter = null
  }

  #add(): Member {
    const member = new Member(this, ++this.#lastNumber)
    this.#configure([...this.members, member])
    return member
  }

  #configure(members: readonly Member[]): void {
    this.members = members
    this.knownIds = members.map(({ id }) => id)
    this.voters = members.filter(({ isVoter }) => isVoter).map(({ id }) => id)
    this.configurations.committedIndex = this.#append()
  }

  /** Follows Repairs.repair. Undefined if the repair is refused. */
  #chooseSource(member: Member): Member | undefined {
    const choice = new SourceChoice(this as never, member.id, 'Cannot repair')
    try {
      const source = choice.any(this.all())
      if (!this.machine?.digest) return this.find(source)
      this.#apply({ op: 'compare-instances' })
      return this.find(choice.byDigests(this.all()))
    } catch (error) {
      if (error instanceof RepairError) return undefined
      throw error
    }
  }

  #repair(member: Member, source: Member | undefined): void {
    if (source === undefined) return
    this.#apply({ op: 'repair', member: member.id, from: source.id })
    member.repair = { index: this.store.appliedIndex, step: 'done', detail: '' }
    member.isWrong = source.isWrong
    member.results.replaced()
  }

  #append(): number {
    this.raft.maxCommitIndex++
    return ++this.store.appliedIndex
  }

  #apply(command: ApplicationCommand): void {
    const now = { index: this.#append(), clusterTimeMs: 0 }
    this.store.application = withCommand(this.store.application, command, now) ?? assert.fail(command.op)
    if (command.op === 'compare-instances') for (const member of this.running) member.giveDigest()
  }

  /** Runs until nothing happens. A verdict waits for a voter that has not answered, which takes one more round. */
  #settle(): void {
    for (let round = 0, quietRounds = 0; round < 30; round++) {
      this.#nowMs += 1000
      this.#hasSent = false
      if (this.commandIndexes.length > 0) for (const { comparer } of this.running) comparer.tick(this.#nowMs)
      const command = this.#leader.next(0)
      if (command !== null) this.#apply(command)
      quietRounds = command === null && !this.#hasSent ? quietRounds + 1 : 0
      const { digestIndex } = this.store.application
      const mayWait = this.members.some(
        ({ digest, awayAfter }) => awayAfter !== null || (digest?.index ?? 0) < digestIndex,
      )
      if (quietRounds > Number(mayWait)) return
    }
    assert.fail('The cluster never comes to rest')
  }

  all(): readonly ReportedInstance[] {
    return this.members.map(({ id, awayAfter, comparer: { dissent }, digest, repair }) => {
      const report = { knownVersion: 1, machine: this.machine, comparison: 'on', dissent, digest, repair }
      return { id, isRunning: awayAfter === null, report: awayAfter === null ? (report as InstanceReport) : null }
    })
  }

  send(message: HashesRequest | HashesResponse): void {
    const { comparer } = this.find(message.to) ?? assert.fail()
    if (message.type === 'HashesRequest') comparer.requested(message)
    else {
      this.#hasSent ||= message.through > message.after
      comparer.answered(message, this.#nowMs)
    }
  }

  monotonicMs(): number {
    return this.#nowMs
  }
}
