// Which instance may be blamed for a difference. The simulated application marks each wrong state and each wrong result
// as flawed, so these checks know which side is right.

import { isDeepStrictEqual } from 'node:util'
import type { PeerMessage } from '../../../src/server/node/peer-messages.ts'
import type { NodeEvent } from '../../../src/server/node/ports.ts'
import { quorum, voterIds } from '../../../src/server/raft/configuration.ts'
import type { NodeId } from '../../../src/server/raft/entry.ts'
import type { AppInstance, Finding } from '../../../src/server/store/application.ts'
import type { ModelApplication } from '../model/application.ts'
import type { Flaw } from './state-text.ts'
import type { Truth } from './truth.ts'

/** What an instance has answered. */
class Answers {
  /** The commands to which it has ever given a wrong result. */
  readonly wrong = new Set<number>()
  /** The last committed index at the time of its newest wrong result or digest. */
  lastWrongAt = -1
  /** The results that the running process of its node has received, and whether the newest one of each was wrong. */
  received = new Map<number, boolean>()
}

export class Instances {
  /** The members that have ever held a wrong state. It spreads with snapshots. */
  readonly flawed = new Set<NodeId>()
  /** Checksums of the snapshots that hold a wrong state. */
  readonly flawedSnapshots = new Set<number>()
  /** The flawed members that the cluster must take for independent witnesses. */
  readonly #wrongWitnesses = new Set<NodeId>()
  readonly #truth: Truth
  readonly #model: ModelApplication
  readonly #isDeterministic: boolean
  readonly #answers = new Map<NodeId, Answers>()
  /** The members whose newest copy came from a member with a finding. */
  readonly #disputedCopies = new Set<NodeId>()
  #records: readonly AppInstance[] = []

  constructor(truth: Truth, model: ModelApplication, isDeterministic: boolean) {
    this.#truth = truth
    this.#model = model
    this.#isDeterministic = isDeterministic
  }

  /**
   * Whether the wrong witnesses are a majority of the voters of any configuration, as the only voter is by itself.
   * Nothing can then tell that the others are right, so they may be outvoted, and a right replay may be stopped.
   */
  get hasWrongMajority(): boolean {
    const isWrong = (ids: readonly NodeId[]) =>
      ids.filter((id) => this.#wrongWitnesses.has(id)).length >= quorum(ids.length)
    return this.flawed.size > 0 && this.#truth.configurations.all.map(voterIds).some(isWrong)
  }

  /** Whether most voters, at this command or later, have answered it wrongly. They then never dispute that result. */
  excuseSharedResult(index: number): boolean {
    const { configurations, committedTerms } = this.#truth
    for (let through = index; through < committedTerms.length; through++) {
      const ids = voterIds(configurations.of(committedTerms, through))
      if (ids.filter((id) => this.#of(id).wrong.has(index)).length >= quorum(ids.length))
        return this.#excuseWrongMajority()
    }
    return false
  }

  wentWrong(id: NodeId): void {
    this.flawed.add(id)
    this.#wrongWitnesses.add(id)
  }

  /**
   * A copy is a witness only if no finding was known about its source. Wrong results that begin after such a copy look
   * the same as a fault of the other side. Digests never have that excuse.
   */
  copiedFlaw(id: NodeId, flaw: Flaw): void {
    const isDisputed = this.#disputedCopies.has(id)
    if (isDisputed) this.#truth.world.reached('disputed state copied')
    else if (flaw === 'shown' && this.#model.of(id).copy !== undefined) this.#wrongWitnesses.add(id)
    this.flawed.add(id)
  }

  /** Whether the newest result of each command was wrong, for the results that the running node has received. */
  received(id: NodeId): ReadonlyMap<number, boolean> {
    return this.#of(id).received
  }

  /** A killed node loses the hashes that it has not compared yet. */
  restarted(id: NodeId): void {
    this.#of(id).received = new Map()
  }

  /** The node of this instance receives a result. */
  answered(id: NodeId, index: number, isWrong: boolean): void {
    const answers = this.#of(id)
    answers.received.set(index, isWrong)
    if (!isWrong) return
    answers.wrong.add(index)
    this.gaveWrongAnswer(id)
  }

  gaveWrongAnswer(id: NodeId): void {
    this.#of(id).lastWrongAt = this.#truth.committedTerms.length - 1
  }

  /** The instance has lost the state after this position, and with it the effects of its wrong results. */
  rewound(id: NodeId, position: number): void {
    const { received } = this.#of(id)
    for (const [index, isWrong] of received) if (isWrong && index > position) received.delete(index)
  }

  /** A snapshot has replaced the state. During a repair, the node then forgets the results of the old state. */
  restored(id: NodeId): void {
    const { repair } = this.#model.of(id)
    if (repair !== null && repair.state !== 'done') this.restarted(id)
  }

  told(id: NodeId, { outcome, index, sentence }: Extract<NodeEvent, { type: 'instancesCompared' }>): void {
    if (outcome === 'failed' || this.flawed.size === 0) this.#falseAlarm(`${id} says: ${sentence}`)
    if (outcome !== 'replay-differs') return
    this.#truth.world.reached('replay differed')
    const { wrong, received } = this.#of(id)
    const isTrue = received.get(index) === true || (wrong.has(index) && this.#excuseWrongMajority())
    if (!isTrue) this.#falseAlarm(`${id} says: ${sentence}`)
  }

  sent(message: PeerMessage): void {
    if (message.type !== 'MemberReport') return
    const { from, report } = message
    const { dissent = null, pastDifference = null } = report.instance ?? {}
    if (dissent !== null) this.#check(from, { by: 'results', ...dissent })
    if (report.instance?.digestDiffersAt && !this.flawed.has(from)) this.#falseAlarm(`${from} reports a changed digest`)
    if (pastDifference === null) return
    if (!this.#of(from).wrong.has(pastDifference.index))
      this.#falseAlarm(`${from} reports that a replay differs at ${pastDifference.index}`)
    if (pastDifference.isStopped && !this.#isDeterministic) this.#unpromised(`${from} is stopped`)
  }

  /** The model has applied another entry. */
  committed(): void {
    const before = this.#records
    this.#records = this.#model.instances
    if (this.#records === before) return
    const { world } = this.#truth
    for (const { member, finding, clearedIndex, copy } of this.#records) {
      if (copy?.index === this.#model.lastIndex)
        this.#disputedCopies[this.#model.of(copy.from).finding === null ? 'delete' : 'add'](member)
      const earlier = before.find((each) => each.member === member)?.finding ?? null
      if (finding === null || isDeepStrictEqual(finding, earlier)) continue
      if (finding.copiedFrom !== undefined && this.#isInherited(member, finding, earlier)) continue
      this.#check(member, finding)
      world.reached(finding.by === 'digests' ? 'digests differed' : 'results differed')
      if (!finding.isOutvoted) world.reached('difference without a majority')
      else if (this.#of(member).lastWrongAt < clearedIndex && !this.#excuseWrongMajority())
        this.#blamed(`${member} is outvoted at ${finding.index}, and has been right since ${clearedIndex}`)
      if (!finding.isSetAside) continue
      world.reached('instance set aside')
      if (!finding.isOutvoted) this.#blamed(`${member} is set aside without a majority`)
      if (!this.#isDeterministic) this.#unpromised(`${member} is set aside`)
    }
  }

  /** A copy may be right, because the snapshot may be older than the flaw. It is blamed only with its source. */
  #isInherited(id: NodeId, { copiedFrom = '', isOutvoted }: Finding, earlier: Finding | null): boolean {
    const isNew = earlier?.copiedFrom !== copiedFrom
    if (isNew && this.#model.of(id).copy?.from !== copiedFrom) this.#falseAlarm(`${id} is not a copy of ${copiedFrom}`)
    return !isOutvoted || earlier?.isOutvoted === true || this.#model.of(copiedFrom).finding?.isOutvoted === true
  }

  /** Without a majority, a finding also names the healthy side. */
  #check(id: NodeId, { by, index, others, isOutvoted }: Pick<Finding, 'by' | 'index' | 'others' | 'isOutvoted'>): void {
    const claim = `${id} is said to differ from ${others.join(', ')} by its ${by} at ${index}`
    if (![id, ...others].some((each) => this.flawed.has(each))) this.#falseAlarm(claim)
    if (by === 'results' && ![...this.flawed].some((each) => this.#of(each).wrong.has(index)))
      this.#falseAlarm(`${claim}, where all results are equal`)
    if (isOutvoted && !this.flawed.has(id) && !this.#excuseWrongMajority()) this.#blamed(`${claim}, and is outvoted`)
  }

  #of(id: NodeId): Answers {
    const answers = this.#answers.get(id) ?? new Answers()
    this.#answers.set(id, answers)
    return answers
  }

  #excuseWrongMajority(): boolean {
    return this.hasWrongMajority && this.#truth.world.excuse('wrong majority')
  }

  #falseAlarm(message: string): void {
    this.#truth.world.violated('there is no false alarm', message)
  }

  #blamed(message: string): void {
    this.#truth.world.violated('no healthy instance is blamed', message)
  }

  #unpromised(message: string): void {
    this.#truth.world.violated('only deterministic instances are stopped or set aside', message)
  }
}
