// The invariants of the cluster, checked at each message, save, commit and answer. This class passes each report on to
// the parts that check it.

import type { Leadership, NewCommand } from '../../../src/server/node/contract.ts'
import type { PeerMessage } from '../../../src/server/node/peer-messages.ts'
import type { CommitState, SnapshotFile, Standing } from '../../../src/server/node/ports.ts'
import type { Configuration, Member } from '../../../src/server/raft/configuration.ts'
import { hasDeparted, isMember } from '../../../src/server/raft/configuration.ts'
import type { Entry, EntryId, NodeId } from '../../../src/server/raft/entry.ts'
import type { SnapshotMetadata } from '../../../src/server/raft/snapshot.ts'
import type { Recovered, Save } from '../../../src/server/raft/work.ts'
import type { Model } from '../model/model.ts'
import type { AppProfile } from '../profile.ts'
import type { World } from '../world/world.ts'
import { type Committed, CommittedLog, commandKey } from './committed-log.ts'
import { Delivery } from './delivery.ts'
import { EarlyCommits } from './early-commits.ts'
import { Instances } from './instances.ts'
import { Keys } from './keys.ts'
import { LeadershipEvents } from './leadership.ts'
import { Memories } from './memories.ts'
import type { NodeRecord } from './node-record.ts'
import { Promises } from './promises.ts'
import { ReadQuorums } from './read-quorums.ts'
import { meaningOf, type ReferenceItems } from './reference-items.ts'
import { type KeyedEntry, ReferenceStore } from './reference-store.ts'
import { Saves } from './saves.ts'
import { type DurableBytes, type SnapshotCounts, type SnapshotParts, Snapshots } from './snapshots.ts'
import { Stores } from './stores.ts'
import { type Change, type Lease, Truth } from './truth.ts'
import { Versions } from './versions.ts'

export interface InvariantsOptions {
  readonly founding: Configuration
  /** Null: no member has an application. */
  readonly application: Pick<AppProfile, 'offersSnapshots' | 'machine'> | null
  /** Returns the leases that nodes hold now. */
  readonly leases?: () => readonly Lease[]
  /** Called after each entry, when the first node has committed it. */
  readonly onCommit?: () => void
  readonly onChange?: (change: Change) => void
  readonly forkedTerms?: Truth['forkedTerms']
}

/** Position of a command in the log, as a client is told. */
export interface Place {
  readonly index: number
  readonly term: number
  readonly timestampMs: number
  readonly duplicate: boolean
}

export class Invariants {
  readonly versions: Versions
  readonly instances: Instances
  readonly #truth: Truth
  readonly #store: ReferenceStore
  readonly #log: CommittedLog
  readonly #promises: Promises
  readonly #earlyCommits: EarlyCommits
  readonly #readQuorums: ReadQuorums
  readonly #saves: Saves
  readonly #stores: Stores
  readonly #snapshots: Snapshots
  readonly #delivery: Delivery
  readonly #memories: Memories
  readonly #keys: Keys
  readonly #leadership: LeadershipEvents

  constructor(
    world: World,
    { founding, application, leases, onCommit = () => {}, onChange, forkedTerms }: InvariantsOptions,
  ) {
    this.#truth = new Truth(world, founding, leases)
    if (onChange !== undefined) this.#truth.onChange = onChange
    if (forkedTerms !== undefined) this.#truth.forkedTerms = forkedTerms
    this.#store = new ReferenceStore(world)
    this.#keys = new Keys(world, this.#store)
    this.versions = new Versions(this.#truth, this.model.application)
    this.instances = new Instances(this.#truth, this.model.application, application?.machine?.deterministic === true)
    this.#log = new CommittedLog(this.#truth, this.#keys, this.#store, application !== null, () => {
      this.versions.committed()
      this.instances.committed()
      onCommit()
    })
    this.#promises = new Promises(this.#truth, this.#log)
    this.#earlyCommits = new EarlyCommits(this.#truth, this.#log)
    this.#readQuorums = new ReadQuorums(this.#truth)
    this.#saves = new Saves(this.#truth)
    this.#stores = new Stores(this.#truth, this.#log)
    this.#snapshots = new Snapshots(this.#truth, this.#log, this.#stores, application?.offersSnapshots === false)
    this.#delivery = new Delivery(this.#truth, this.#log)
    this.#memories = new Memories(this.#truth)
    this.#leadership = new LeadershipEvents(this.#truth, this.#log)
  }

  /** The highest index that any node has committed. */
  get commitIndex(): number {
    return this.#log.length - 1
  }

  /** The last configuration through this index in the committed log. */
  configurationAt(index: number): Configuration {
    return this.#truth.configurations.of(this.#truth.committedTerms, index)
  }

  /** The newest committed configuration. */
  get configuration(): Configuration {
    return this.configurationAt(this.commitIndex)
  }

  /** The newest committed configuration, and those that may follow it. Any of them may decide the next election. */
  get possibleConfigurations(): readonly Configuration[] {
    return [this.configuration, ...this.#truth.configurations.after(this.#truth.committedTerms)]
  }

  /** Whether the latest configuration of this node is committed, and no running member waits for its promotion. */
  hasSettledMembers(id: NodeId, away: readonly NodeId[]): boolean {
    const latest = this.#truth.configurations.of(this.#truth.record(id).issued)
    const isJoining = ({ id, role }: Member) => role === 'joining' && this.#truth.records.has(id) && !away.includes(id)
    return latest === this.configuration && !latest.members.some(isJoining)
  }

  /** Expected state of every application. */
  get application(): ReferenceItems {
    return this.#log.application
  }

  /** Expected state of the store after the last committed entry. */
  get model(): Model {
    return this.#store.model
  }

  hasEverDeparted(id: string): boolean {
    return this.#truth.configurations.all.some((configuration) => hasDeparted(configuration, id))
  }

  /** The fewest voters that a configuration has had. */
  get fewestVoters(): number {
    return this.#truth.configurations.fewestVoters
  }

  get snapshots(): SnapshotCounts {
    return this.#snapshots.counts
  }

  record(id: NodeId): NodeRecord {
    return this.#truth.record(id)
  }

  committed(index: number): Committed | null {
    return this.#log.at(index)
  }

  /** Index of the last command through this entry that the application takes. */
  lastTaken(index: number): number {
    return this.#log.lastTaken(index)
  }

  /** Whether the cluster has skipped this command after it had removed this node, and so without asking it. */
  wasSkippedWithout(id: NodeId, command: number): boolean {
    const { configurations, committedTerms, world } = this.#truth
    const skippedAt = this.#log.at(command)?.skippedAt ?? null
    if (skippedAt === null) return false
    const configuration = configurations.of(committedTerms, skippedAt)
    return !isMember(configuration, id) && !hasDeparted(configuration, id) && world.excuse('skip after removal')
  }

  /** The committed entry that has this idempotency key, or null. */
  find(key: string): KeyedEntry | null {
    return this.#store.find(key)
  }

  // From the nodes

  sent(message: PeerMessage): void {
    this.#promises.sent(message)
    if (message.type === 'AppendEntries') this.#earlyCommits.sent(message)
    this.#readQuorums.sent(message)
    this.instances.sent(message)
  }

  /** `leads`: the receiver considers itself the leader. */
  received(message: PeerMessage, leads: boolean): void {
    this.#memories.received(message, leads)
  }

  /** See Memories. */
  accepted(id: NodeId, by: NodeId, standing: Standing): void {
    this.#memories.accepted(id, by, standing)
  }

  /** The disk of this node was emptied, set back to an older copy, or has lost the end of its log. */
  forgot(id: NodeId): void {
    this.#memories.forgot(id)
    this.#promises.forgot(id)
  }

  issued(id: NodeId, save: Save): void {
    this.#snapshots.installIssued(id, save)
    this.#saves.issued(id, save)
  }

  /** `problem` says which part of the save is not durable. Null: all of it is. */
  saved(id: NodeId, save: Save, problem: string | null): void {
    this.#saves.saved(id, save, problem)
  }

  /** The node may save this state from now on, or has found it at its start. */
  savesCommit(id: NodeId, state: CommitState): void {
    this.#log.savesCommit(id, state)
  }

  /** See EarlyCommits. */
  confirmed(id: NodeId, term: number): void {
    this.#earlyCommits.confirmed(id, term)
  }

  /** `isAnother`: the disk was emptied, or set back to an older copy. */
  restarted(id: NodeId, recovered: Recovered, isAnother: boolean): void {
    this.#saves.restarted(id, recovered, isAnother)
    this.#earlyCommits.restarted(id)
    this.#delivery.restarted(id)
    this.#memories.restarted(id)
    this.#leadership.restarted(id)
    this.instances.restarted(id)
  }

  /** See Snapshots for this method and the next four. */
  snapshotTaken(
    id: NodeId,
    metadata: SnapshotMetadata,
    parts: SnapshotParts,
    file: SnapshotFile,
    durable: DurableBytes,
  ): void {
    this.#snapshots.taken(id, metadata, parts, file, durable)
    if (/"flaw":"/.test(parts.application)) this.instances.flawedSnapshots.add(file.checksum)
  }

  snapshotReceived(id: NodeId, metadata: SnapshotMetadata): void {
    this.#snapshots.received(id, metadata)
  }

  installSaved(id: NodeId, file: SnapshotFile | null, durable: DurableBytes): void {
    this.#snapshots.installSaved(id, file, durable)
  }

  snapshotKept(id: NodeId, file: SnapshotFile | null, durable: DurableBytes): void {
    this.#snapshots.kept(id, file, durable)
  }

  compacted(id: NodeId, through: EntryId): void {
    this.#snapshots.compacted(id, through)
  }

  /** An application has received this state from a snapshot. */
  restored(id: NodeId, position: number, text: string): void {
    this.#snapshots.restored(id, position, text)
    this.instances.restored(id)
  }

  advanced(id: NodeId, commitIndex: number): void {
    this.#log.advanced(id, commitIndex)
  }

  /** A node holds this store in memory. `text` is the store as in a snapshot at this index. */
  storeHeld(id: NodeId, index: number, text: string): void {
    this.#stores.check(id, 'holds', index, text)
  }

  /** Delivery reports that the application has applied these commands. */
  applied(id: NodeId, appliedIndex: number, entries: readonly Entry[], results: readonly unknown[] | null): void {
    this.#log.applied(id, appliedIndex, entries, results)
    this.#delivery.advanced(id, appliedIndex, 'applied')
  }

  /** See Delivery. */
  rewound(id: NodeId, appliedIndex: number): void {
    this.#delivery.rewound(id, appliedIndex)
  }

  broughtTo(id: NodeId, appliedIndex: number): void {
    this.#delivery.advanced(id, appliedIndex, 'restored')
  }

  /** See LeadershipEvents. */
  toldLeadership(id: NodeId, leadership: Leadership, held: number): void {
    this.#leadership.told(id, leadership, held)
  }

  // From the clients

  /** Called before each proposal, also before a repeated one. */
  proposed({ key, payload }: NewCommand): void {
    this.#log.proposed(commandKey(payload))
    if (key) this.#keys.proposed(key, commandKey(payload))
  }

  /** See CommittedLog. */
  batched(commands: readonly NewCommand[]): void {
    this.#log.batched(commands.map(({ payload }) => commandKey(payload)))
  }

  /** An answer to a proposal. `result` is undefined when the client did not wait for it. */
  acknowledged(id: NodeId, { key, payload }: NewCommand, place: Place, result: unknown): void {
    const { index, term, timestampMs, duplicate } = place
    const command = commandKey(payload)
    const committed = this.committed(index)
    const entry = committed?.entry
    if (entry === undefined || entry.term !== term) {
      const message = `${id} acknowledges ${command} at ${index}/t${term}, which is not committed`
      this.#truth.world.violated('acknowledged is committed', message)
    } else if (commandKey(entry.payload) !== command) {
      this.#misled(`${id} answers ${command} with entry ${index}, which is ${commandKey(entry.payload)}`)
    } else if (entry.timestampMs !== timestampMs) {
      this.#misled(`${id} answers entry ${index} with timestamp ${timestampMs}, not ${entry.timestampMs}`)
    } else if (result !== undefined && meaningOf(result) !== committed?.result) {
      this.#misled(`${id} answers entry ${index} with ${meaningOf(result)}, not ${committed?.result}`)
    }
    if (key) this.#keys.answered(id, key, index, duplicate)
    else if (duplicate) this.#misled(`${id} takes ${command}, which has no key, for a duplicate`)
  }

  /** The proposer is told that the command never entered the log. */
  notApplied(id: NodeId, { payload }: NewCommand): void {
    this.#log.refused(id, commandKey(payload))
  }

  /**
   * The proposer is told that its key belongs to another command. `firstBefore` is the entry that had the key before
   * the proposal.
   */
  reused(id: NodeId, { key, payload }: NewCommand, firstBefore: KeyedEntry | null): void {
    const bodyOf = (entry: Entry) => commandKey(entry.payload)
    if (key) this.#keys.reused(id, key, commandKey(payload), firstBefore, bodyOf)
    else this.#misled(`${id} refuses ${commandKey(payload)}, which has no key, because of a reused key`)
  }

  /** The proposer is told that the cluster skips the command. */
  toldSkipped(id: NodeId, { payload }: NewCommand, index: number): void {
    const committed = this.committed(index)
    const isIt = committed !== null && commandKey(committed.entry.payload) === commandKey(payload)
    if (!isIt || committed.skippedAt === null)
      this.#misled(`${id} tells the proposer of ${commandKey(payload)} that it is skipped, at ${index}`)
  }

  /** A backup is called confirmed. Every write that was acknowledged before the request is within `committedBefore`. */
  confirmedBackup(id: NodeId, index: number, committedBefore: number): void {
    if (index >= committedBefore) return
    const message = `${id} confirms a backup through ${index}; ${committedBefore} was committed when it was asked`
    this.#truth.world.violated('reads are not stale', message)
  }

  /** A read barrier was answered; `committedBefore` was the commit index when it was asked for. */
  barrier(id: NodeId, index: number, committedBefore: number): void {
    if (index < committedBefore) {
      this.#truth.world.violated(
        'reads are not stale',
        `${id} reads at ${index}; ${committedBefore} was committed when it was asked`,
      )
    }
  }

  #misled(message: string): void {
    this.#truth.world.violated('answers reach their proposer', message)
  }
}
