// Decides which instances of the application differ (a "finding"), which are taken out of service, and when that ends.
// Pure. The leader writes the decision to the log, so that every node knows it and no restart forgets it.

import { nodeName } from '../../raft/configuration.ts'
import type { NodeId } from '../../raft/entry.ts'
import {
  type AppInstance,
  type Finding,
  findingOfCopy,
  instanceOf,
  maxDetailLength,
  type RepairRecord,
} from '../../store/application.ts'
import type { Dissent, InstanceReport } from '../shared/application-views.ts'
import { areRelated, hasInheritedFinding, witnessesAmong } from './witnesses.ts'

/** Time after which a repair fails. It needs a limit, because a member takes no snapshots during its repair. */
export const maxRepairMs = 15 * 60_000

export interface ReportedInstance {
  readonly id: NodeId
  /** What the member reports about its application instance. Null while it does not report. */
  readonly report: InstanceReport | null
  /** Whether the member's application accepts commands. */
  readonly isRunning: boolean
}

/** What the digests of the instances of one version show. */
export interface DigestVerdict {
  /** Log index at which the digests were taken. */
  readonly index: number
  /** The members with the digest of a majority, and those with another one. */
  readonly agreeing: readonly NodeId[]
  readonly outliers: readonly NodeId[]
  /** Only without a majority: the members, grouped by their digests. */
  readonly groups: readonly (readonly NodeId[])[]
}

interface Facts {
  /** Index of the last entry that any instance may have applied. */
  readonly index: number
  readonly clusterTimeMs: number
  readonly members: readonly ReportedInstance[]
  /** Ids of the members, including departed ones, which may return with the same state. */
  readonly knownIds: readonly NodeId[]
  readonly voters: readonly NodeId[]
  readonly verdicts: readonly DigestVerdict[]
}

/**
 * Returns the instances' records, updated from the reports, digests and repairs. Repeating the call changes nothing.
 */
export function judgeInstances(before: readonly AppInstance[], facts: Facts): readonly AppInstance[] {
  const records = new Records(before.filter(({ member }) => facts.knownIds.includes(member)))
  for (const { member, repair } of records.instances)
    if (repair?.state === 'running') applyRepairProgress(records, member, repair, facts)
  for (const verdict of facts.verdicts) followDigests(records, verdict)
  for (const { id, report } of facts.members) if (report !== null) applyReportedDifference(records, id, report, facts)
  for (const { member } of records.instances) passOnToCopies(records, member)
  replaceRemovedOpponents(records, facts.knownIds)
  // An instance is not suspect just because it differs from an outvoted or removed instance, so forget such
  // differences.
  records.dropOpponents((id) => !facts.knownIds.includes(id) || records.of(id).finding?.isOutvoted === true)
  setAside(records, facts.members)
  return records.instances
}

/** The records after an operator has accepted all results of these instances through this index. */
export function accepted(
  before: readonly AppInstance[],
  ids: readonly NodeId[],
  index: number,
): readonly AppInstance[] {
  const records = new Records(before)
  for (const id of ids) records.clear(id, index)
  records.dropOpponents((id) => ids.includes(id))
  return records.instances
}

/** A working copy of the store's records about the application's instances, one for each member. */
class Records {
  instances: readonly AppInstance[]

  constructor(instances: readonly AppInstance[]) {
    this.instances = instances
  }

  /** Returns the record of this member's instance, or a default record if there is none. */
  of(id: NodeId): AppInstance {
    return instanceOf(this, id)
  }

  /** Sets these fields in the record of this member's instance, and adds the record if it is missing. */
  change(id: NodeId, change: Partial<AppInstance>): void {
    const before = this.of(id)
    const others = this.instances.includes(before) ? this.instances : [...this.instances, before]
    this.instances = others.map((each) => (each === before ? { ...before, ...change } : each))
  }

  /** Clears the record that this instance differs. All instances are then asked for their digests again. */
  clear(id: NodeId, index: number): void {
    this.change(id, { finding: null, clearedIndex: index, changedIndex: index })
    this.settleCopy(id, index)
  }

  /**
   * Marks the state that this instance copied from another member as confirmed, if the copy is from `index` or earlier.
   */
  settleCopy(id: NodeId, index: number): void {
    const { copy } = this.of(id)
    if (copy !== undefined && copy.snapshotIndex <= index) this.change(id, { copy: { ...copy, isSettled: true } })
  }

  /** Removes these members from each difference that no majority has decided. A difference with no other side ends. */
  dropOpponents(isDropped: (id: NodeId) => boolean): void {
    for (const { member, finding } of this.instances) {
      if (finding === null || finding.isOutvoted) continue
      const others = finding.others.filter((id) => !isDropped(id))
      this.change(member, { finding: others.length === 0 ? null : { ...finding, others } })
    }
  }
}

/** Marks this member's running repair as done or failed, from the member's report and the time limit. */
function applyRepairProgress(records: Records, member: NodeId, repair: RepairRecord, facts: Facts): void {
  const reported = facts.members.find(({ id }) => id === member)?.report?.repair
  const step = reported?.index === repair.index ? reported.step : null
  const detail = reported?.detail.slice(0, maxDetailLength) ?? null
  const fail = (why: string | null) => records.change(member, { repair: { ...repair, state: 'failed', detail: why } })
  const { copy } = records.of(member)
  // Whether the member fell behind during the repair, and so got another snapshot than that of the repair's source.
  const isOvertaken = copy !== undefined && copy.index > repair.index && copy.snapshotIndex >= repair.index
  if (step === 'done' && isOvertaken && records.of(copy.from).finding !== null)
    fail(`it got the disputed state of ${nodeName(copy.from)} instead. Repeat the repair`)
  else if (step === 'done') {
    records.change(member, { repair: { ...repair, state: 'done', detail } })
    records.clear(member, facts.index)
    records.dropOpponents((id) => id === member)
    // The repair's source may itself be outvoted, if the operator chose it. The repaired member no longer differs from
    // the source, so clear the source's record once no other member differs from it.
    const { finding } = records.of(repair.from)
    if (!finding?.others.includes(member)) return
    const others = finding.others.filter((id) => id !== member)
    if (others.length === 0) records.clear(repair.from, facts.index)
    else records.change(repair.from, { finding: { ...finding, others } })
  } else if (step === 'failed') fail(detail)
  else if (!facts.members.some(({ id }) => id === repair.from)) fail('its source has left the cluster')
  else if (facts.clusterTimeMs - repair.clusterTimeMs >= maxRepairMs)
    fail(`it did not finish within ${maxRepairMs / 60_000} minutes`)
}

/** Updates the records from a comparison of digests: clears the agreeing instances, and marks those that differ. */
function followDigests(records: Records, { index, agreeing, outliers, groups }: DigestVerdict): void {
  // A digest counts only if it was taken after the instance was last found to differ, or was repaired.
  const counts = (id: NodeId) => records.of(id).changedIndex < index
  const note = (id: NodeId, others: readonly NodeId[], isOutvoted: boolean) => {
    if (!counts(id) || others.length === 0) return
    records.change(id, { finding: merged(records.of(id).finding, { by: 'digests', index, others, isOutvoted }) })
  }
  // A repair makes a copy a witness again. The digest of its replaced state must not give its old source a majority.
  if (agreeing.every(counts)) {
    for (const id of agreeing) {
      if (records.of(id).finding !== null) records.change(id, { finding: null, clearedIndex: index })
      records.settleCopy(id, index)
    }
    for (const id of outliers) note(id, agreeing, true)
  }
  for (const group of groups) {
    const others = groups.flatMap((other) => (other === group ? [] : other.filter(counts)))
    for (const id of group) note(id, others, false)
    // Digests do not tell when a difference began, so a copied instance may have got the difference from its source.
    for (const id of group.filter(counts)) {
      const { copy, finding } = records.of(id)
      if (finding === null || finding.isOutvoted || copy?.isSettled !== false || !group.includes(copy.from)) continue
      records.change(id, { finding: { ...finding, copiedFrom: copy.from } })
    }
  }
}

/**
 * Passes this instance's finding (the record that it differs) on to the instances that copied its state. A finding may
 * begin, get a majority, or name an earlier command after the copy was made.
 */
function passOnToCopies(records: Records, id: NodeId): void {
  const source = records.of(id)
  if (source.finding === null) return
  for (const { member, copy, finding: before } of records.instances) {
    if (copy?.from !== id || copy.isSettled || source.clearedIndex >= copy.index) continue
    // The source has itself been replaced by a copy since this member copied it. So its finding is about another state.
    if (hasInheritedFinding(records, id) && (source.copy?.snapshotIndex ?? 0) > copy.snapshotIndex) continue
    if (source.finding.index > copy.snapshotIndex && before?.copiedFrom !== id) continue
    let finding = findingOfCopy(before, source)
    if (finding?.copiedFrom === id && isEarlier(source.finding, finding))
      finding = { ...finding, by: source.finding.by, index: source.finding.index }
    if (finding === before) continue
    records.change(member, { finding })
    passOnToCopies(records, member)
  }
}

/**
 * Keeps a difference open after one side was removed, if a copy of that side's state remains. Otherwise the other side
 * and its own copies would count as a majority against that copy.
 */
function replaceRemovedOpponents(records: Records, knownIds: readonly NodeId[]): void {
  for (const { member, finding } of records.instances) {
    if (finding === null || finding.isOutvoted) continue
    const removed = finding.others.filter((id) => !knownIds.includes(id))
    const copies = records.instances
      .filter((each) => each.member !== member && removed.some((id) => id === each.finding?.copiedFrom))
      .map((each) => each.member)
    if (copies.length === 0) continue
    records.change(member, { finding: { ...finding, others: [...new Set([...finding.others, ...copies])] } })
  }
}

/** Updates an instance's record with the difference in command results that its member has reported. */
function applyReportedDifference(records: Records, id: NodeId, { dissent }: InstanceReport, facts: Facts): void {
  const { finding: before, clearedIndex } = records.of(id)
  let finding = before
  // Ignore a reported difference from before the entry that has cleared this instance.
  if (dissent !== null && dissent.index > clearedIndex) {
    const others = dissent.others.filter((other) => records.of(other).clearedIndex < dissent.index)
    const news = { ...dissent, by: 'results', others } as const
    if (others.length > 0) finding = merged(before, news)
    if (finding?.isOutvoted && !before?.isOutvoted && restsOnCopies(records, { id, finding }, facts)) {
      finding = { ...merged(before, { ...news, isOutvoted: false }), facesCopies: true }
      if (facts.voters.includes(id)) for (const other of others) disputeMajority(records, other, { id, dissent }, facts)
    }
  }
  if (finding !== null) record(records, id, finding, facts)
}

/**
 * Records a difference for an instance that is in the majority only because copies of its state agree with it. That
 * instance reports no difference itself, so the report of the disagreeing member `by` is used.
 */
function disputeMajority(records: Records, id: NodeId, by: { id: NodeId; dissent: Dissent }, facts: Facts): void {
  const before = records.of(id).finding
  if (!facts.knownIds.includes(id) || before?.isOutvoted || hasInheritedFinding(records, id)) return
  const news = { by: 'results', index: by.dissent.index, others: [by.id], isOutvoted: false } as const
  record(records, id, merged(before, news), facts)
}

/** Saves the finding that this instance differs. A new finding may make the leader ask all instances for digests. */
function record(records: Records, id: NodeId, finding: Finding, facts: Facts): void {
  const before = records.of(id).finding
  const machine = facts.members.find((member) => member.id === id)?.report?.machine
  // The flag is never cleared: a rollback to a release that does not claim determinism does not fix the state.
  const isDeterministic = finding.isDeterministic || machine?.deterministic === true
  const isNews = before === null && finding.others.some((other) => !records.of(other).finding?.isOutvoted)
  records.change(id, { finding: { ...finding, isDeterministic }, ...(isNews && { changedIndex: facts.index }) })
}

/**
 * Whether the majority against this instance may depend on a copy that is not a witness (see witnesses.ts). The
 * finding's `others` may list only part of that majority, because one member's claim to have seen a majority is enough.
 */
function restsOnCopies(
  records: Records,
  against: { id: NodeId; finding: Finding },
  { voters, members }: Facts,
): boolean {
  const { others, facesCopies = false } = against.finding
  const index = members.some(({ report }) => report?.machine?.digest) ? 0 : against.finding.index
  const named = others.filter((id) => voters.includes(id))
  if (witnessesAmong(records, named, index).length > voters.length / 2) return false
  const hasTwin = (id: NodeId) =>
    voters.some((voter) => voter !== id && voter !== against.id && areRelated(records, [id, voter], index))
  return facesCopies || others.some((id) => hasInheritedFinding(records, id) || hasTwin(id))
}

/** Merges a new difference into an instance's finding. The result keeps the earliest command, and stays outvoted. */
function merged(before: Finding | null, news: Pick<Finding, 'by' | 'index' | 'others' | 'isOutvoted'>): Finding {
  const { by, index, isOutvoted } = news
  if (before === null) return { by, index, others: news.others, isOutvoted, isDeterministic: false, isSetAside: false }
  const place = isEarlier(news, before) ? { by, index } : {}
  if (before.isOutvoted) return { ...before, ...place }
  const others = isOutvoted ? news.others : [...new Set([...before.others, ...news.others])]
  return { ...before, ...place, others, isOutvoted }
}

/**
 * Whether the first difference counts as earlier than `other`. A difference in results always precedes a difference in
 * digests, because digests do not tell when a difference began.
 */
function isEarlier({ by, index }: Pick<Finding, 'by' | 'index'>, other: Finding): boolean {
  return by === other.by ? index < other.index : by === 'results'
}

/**
 * Takes outvoted deterministic instances out of service, but only if more running instances remain, and at least two.
 * They stay out while a healthy instance restarts, because they would serve wrong answers. Only another outvoted
 * instance causes a new decision.
 */
function setAside(records: Records, members: readonly ReportedInstance[]): void {
  const wrong = members.flatMap(({ id, isRunning }) => {
    const { finding } = records.of(id)
    return finding?.isOutvoted && finding.isDeterministic ? [{ id, isRunning, finding }] : []
  })
  if (wrong.every(({ finding }) => finding.isSetAside)) return
  const wrongCount = wrong.filter(({ isRunning }) => isRunning).length
  const remaining = members.filter(({ isRunning }) => isRunning).length - wrongCount
  const isSetAside = remaining > Math.max(wrongCount, 1)
  for (const { id, finding } of wrong) records.change(id, { finding: { ...finding, isSetAside } })
}
