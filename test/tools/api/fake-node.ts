// A node without Raft. It applies key-value writes to a real store. A test can replace its other answers.

import { floorVersion } from '../../../src/common/cluster-version.ts'
import { CompactedError, type ProposalError } from '../../../src/server/base/errors.ts'
import type {
  AppliedCommand,
  ChangedMembership,
  CommittedCommand,
  CommittedRead,
  LeaderView,
  LoggedCommand,
  MembershipChange,
  NewCommand,
  Node,
  NodeChange,
  NodeStatus,
  OpenBackup,
  ProposalWait,
  Reader,
  ReadMode,
  SkipMode,
  SkippedCommand,
  SnapshotView,
} from '../../../src/server/node/contract.ts'
import { JobHistory } from '../../../src/server/node/services/jobs/job-history.ts'
import { encodeSet, encodeStoreCommand, parseStoreCommand } from '../../../src/server/store/command.ts'
import { Store } from '../../../src/server/store/store.ts'
import { Tables } from '../../../src/server/store/tables.ts'
import { entry } from '../entries.ts'
import { application, member, nodeStatus, report } from '../statuses.ts'

export const timestampMs = Date.parse('2026-11-23T05:00:00.123Z')

export function placeAt(index: number): CommittedCommand {
  return { index, term: 3, timestampMs, duplicate: false }
}

export function appliedAt(index: number, change: Partial<AppliedCommand> = {}): AppliedCommand {
  return { ...placeAt(index), result: { ok: true }, ...change }
}

export function loggedAt(index: number, json: string, change: Partial<LoggedCommand> = {}): LoggedCommand {
  return {
    index,
    term: 3,
    timestampMs,
    kind: 'json',
    payload: Buffer.from(json),
    key: null,
    traceparent: null,
    skipped: false,
    ...change,
  }
}

/** An empty store at the floor that has applied `index`, as after the installation of a snapshot. */
export function emptyStoreAt(index: number): Store {
  const tables = new Tables(index)
  tables.raiseVersion(floorVersion)
  return new Store((kind, payload) => `${kind} ${Buffer.from(payload)}`, tables)
}

interface Waiter {
  readonly after: number
  readonly wake: () => void
}

function unprepared(): never {
  throw new Error('The test has prepared no answer for this call of the node')
}

export class FakeNode implements Node {
  readonly beginningIndex = 0
  readonly id = 'n1'
  readonly memberId = 'n1'
  readonly jobHistory = new JobHistory(Date.now)
  readonly proposals: { readonly command: NewCommand; readonly timeoutMs: number }[] = []
  readonly batches: { readonly commands: readonly NewCommand[]; readonly wait: string; readonly timeoutMs: number }[] =
    []
  readonly barriers: { readonly reader: Reader; readonly timeoutMs: number; readonly mode: ReadMode | undefined }[] = []
  readonly reads: { readonly after: number; readonly limit: number; readonly maxBytes: number }[] = []
  readonly subscribers = new Set<(change: NodeChange) => void>()
  readonly log: LoggedCommand[] = []
  readonly waiters = new Set<Waiter>()
  readonly applied: Record<Reader, number> = { store: 41, application: 41 }
  store = emptyStoreAt(41)
  firstIndex = 1
  localReads = 0
  commitIndex = 41
  currentTerm = 3
  role: NodeStatus['role'] = 'leader'
  leaderView: LeaderView | null = { id: 'n1', term: 3, self: true, appUrl: null }
  quorum = true
  onAdmit: (sizeBytes: number) => ProposalError | null = () => null
  onPropose: (command: NewCommand) => Promise<AppliedCommand> = async (command) =>
    command.kind === 'store' ? this.write(command) : appliedAt(42)
  onBatch: (commands: readonly NewCommand[]) => Promise<readonly (AppliedCommand | ProposalError)[]> = async (
    commands,
  ) => commands.map((_command, at) => appliedAt(42 + at))
  onSkip: (index: number, isForced: boolean) => Promise<Omit<SkippedCommand, 'listeners'>> = async () => ({
    ...placeAt(42),
    applications: { n1: 'rejected' },
  })
  onTransfer: (to: string | null) => Promise<LeaderView> = async (to) => ({
    id: to ?? 'n2',
    term: 4,
    self: false,
    appUrl: null,
  })
  onMembers: (change: MembershipChange, timeoutMs: number, isDryRun: boolean) => Promise<ChangedMembership> = () =>
    Promise.reject(new Error('No change of the members was prepared'))
  onBarrier: (reader: Reader) => Promise<number> = async (reader) => this.applied[reader]
  onSnapshot: () => Promise<SnapshotView> = async () => ({ index: 40, term: 2, sizeBytes: 1_234 })
  onBackup: () => Promise<OpenBackup> = () => Promise.reject(new Error('No backup was prepared'))
  onWait: (reader: Reader, index: number) => Promise<void> = async (reader, index) => {
    this.applied[reader] = index
  }
  receiver: Node['receiver'] = 'hooks'
  machinePosition: Node['machinePosition']
  sessions: Node['sessions'] = { open: unprepared, attach: unprepared, detach: unprepared, ping: unprepared }
  admitVersion: Node['admitVersion'] = () => null
  deliveries: Node['deliveries'] = () => []
  proposeDelivered: Node['proposeDelivered'] = unprepared
  deliveredBarrier: Node['deliveredBarrier'] = unprepared
  redeliver: Node['redeliver'] = unprepared
  findCommands: Node['findCommands'] = async () => ({ commands: [], earlier: null, commandBeforeLog: 0, missing: [] })
  repair: Node['repair'] = unprepared
  accept: Node['accept'] = unprepared
  compareStates: Node['compareStates'] = unprepared
  quoteResults: Node['quoteResults'] = unprepared
  watchJobs: Node['watchJobs'] = unprepared
  readLogPage: Node['readLogPage'] = unprepared

  admit(sizeBytes: number): ProposalError | null {
    return this.onAdmit(sizeBytes)
  }
  propose(command: NewCommand, timeoutMs: number): Promise<AppliedCommand> {
    // This node keeps no audit record, so a note about an action takes no index.
    if (command.kind === 'store' && parseStoreCommand(command.payload)?.op === 'note')
      return Promise.resolve(appliedAt(this.commitIndex))
    this.proposals.push({ command, timeoutMs })
    return this.onPropose(command)
  }
  proposeCommitted(command: NewCommand, timeoutMs: number): Promise<CommittedCommand> {
    return this.propose(command, timeoutMs)
  }
  proposeBatch(
    commands: readonly NewCommand[],
    wait: ProposalWait,
    timeoutMs: number,
  ): Promise<readonly (AppliedCommand | ProposalError)[]> {
    this.batches.push({ commands, wait, timeoutMs })
    return this.onBatch(commands)
  }
  skip(index: number, mode: SkipMode): Promise<SkippedCommand> {
    return this.onSkip(index, mode === 'forced').then((skipped) => ({ listeners: [], ...skipped }))
  }
  transferLeadership(to: string | null): Promise<LeaderView> {
    return this.onTransfer(to)
  }
  changeMembers(change: MembershipChange, timeoutMs: number, isDryRun: boolean): Promise<ChangedMembership> {
    return this.onMembers(change, timeoutMs, isDryRun)
  }
  appliedIndex(reader: Reader): number {
    return this.applied[reader]
  }
  /** Applies a store command, unless its idempotency key was used before. */
  write({ payload, key = null }: Pick<NewCommand, 'payload' | 'key'>): AppliedCommand {
    const first = key === null ? null : this.store.find(key)
    if (first !== null)
      return appliedAt(first.id.index, { result: JSON.parse(String(first.resultJson)), duplicate: true })
    const index = this.store.appliedIndex + 1
    const result = this.store.apply(
      entry({ term: 3, index, kind: 'store', timestampMs, clusterTimeMs: 0, key, payload }),
    )
    this.commitIndex = index
    this.applied.store = index
    this.#wake()
    return appliedAt(index, { result })
  }
  set(key: string, valueJson: string): void {
    this.write({ payload: encodeSet(key, Buffer.from(valueJson), null) })
  }
  delete(key: string): void {
    this.write({ payload: encodeStoreCommand({ op: 'delete', key, ifModifiedIndex: null }) })
  }
  /** Appends and commits a command, or an entry that is not a command if `json` is null. */
  commit(json: string | null, change: Partial<LoggedCommand> = {}): void {
    this.commitIndex++
    if (json !== null) this.log.push(loggedAt(this.commitIndex, json, change))
    this.#wake()
  }
  /** Ends all waits, as their time-outs do. */
  wakeAll(): void {
    for (const waiter of this.waiters) waiter.wake()
  }
  /** Drops the entries before `firstIndex`. */
  compact(firstIndex: number): void {
    this.firstIndex = firstIndex
    this.log.splice(0, this.log.filter(({ index }) => index < firstIndex).length)
  }
  async readCommitted(after: number, limit: number, maxBytes: number): Promise<CommittedRead> {
    this.reads.push({ after, limit, maxBytes })
    if (after + 1 < this.firstIndex) {
      throw new CompactedError(this.firstIndex, `The log begins with entry ${this.firstIndex}.`)
    }
    const behind = this.log.filter(({ index }) => index > after)
    let bytes = 0
    const commands = behind.slice(0, limit).filter(({ payload }, at) => {
      bytes += payload.length
      return at === 0 || bytes <= maxBytes
    })
    const isCut = commands.length < behind.length
    return { commands, through: isCut ? (commands.at(-1)?.index ?? after) : Math.max(after, this.commitIndex) }
  }
  noteLocalRead(): void {
    this.localReads++
  }
  waitCommitted(after: number, timeoutMs: number, signal?: AbortSignal): Promise<number> {
    if (this.commitIndex > after || signal?.aborted) return Promise.resolve(this.commitIndex)
    return new Promise((resolve) => {
      const wake = () => {
        clearTimeout(timer)
        this.waiters.delete(waiter)
        resolve(this.commitIndex)
      }
      const waiter: Waiter = { after, wake }
      const timer = setTimeout(wake, timeoutMs)
      timer.unref()
      this.waiters.add(waiter)
      signal?.addEventListener('abort', wake)
    })
  }
  subscribe(changed: (change: NodeChange) => void): () => void {
    this.subscribers.add(changed)
    return () => this.subscribers.delete(changed)
  }
  tell(change: NodeChange): void {
    for (const subscriber of this.subscribers) subscriber(change)
  }
  readBarrier(reader: Reader, timeoutMs: number, mode?: ReadMode): Promise<number> {
    this.barriers.push({ reader, timeoutMs, mode })
    return this.onBarrier(reader)
  }
  waitApplied(reader: Reader, index: number): Promise<void> {
    return this.onWait(reader, index)
  }
  leader(): LeaderView | null {
    return this.leaderView
  }
  holdsQuorum(): boolean {
    return this.quorum
  }
  takeSnapshot(): Promise<SnapshotView> {
    return this.onSnapshot()
  }
  openBackup(): Promise<OpenBackup> {
    return this.onBackup()
  }
  status(): NodeStatus {
    return nodeStatus({
      id: this.id,
      role: this.role,
      term: this.currentTerm,
      leader: this.leaderView,
      holdsQuorum: this.quorum,
      commitIndex: this.commitIndex,
      storeIndex: this.applied.store,
      storeLagMs: 0,
      application: { ...application, appliedIndex: this.applied.application },
      lastIndex: 43,
      firstIndex: this.firstIndex,
      members: [
        member('n1', {
          peerAddress: '127.0.0.1:4000',
          leader: true,
          matchIndex: 43,
          lag: 0,
          lagMs: 0,
          report: report(),
        }),
      ],
      configuration: { members: [{ id: 'n1', peerAddress: '127.0.0.1:4000', role: 'voter' }] },
      snapshot: { index: 40, term: 2, sizeBytes: 1_234 },
      uptimeMs: 1_000,
    })
  }
  counters(): ReturnType<Node['counters']> {
    throw new Error('The API does not use counters')
  }

  #wake(): void {
    for (const waiter of this.waiters) if (waiter.after < this.commitIndex) waiter.wake()
  }
}
