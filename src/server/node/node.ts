// The entry point of a node: it passes each request to the component that handles it. contract.ts describes the
// requests.

import { MembershipError, RedeliveryError, SnapshotError } from '../base/errors.ts'
import { nodeName, withNames } from '../raft/configuration.ts'
import type { Store } from '../store/store.ts'
import type { NewCommand, Node, ProposalWait, Reader, ReadMode, TakenSnapshot } from './contract.ts'
import { isConfirmedByMajority, takeBackup } from './disk/backups.ts'
import { readLogPage } from './disk/log-pages.ts'
import { viewOf } from './disk/snapshots.ts'
import { transferLeadership } from './members/leadership-transfer.ts'
import { leave } from './members/leaving.ts'
import type { Joined, Newcomer } from './peer-messages.ts'
import type { ClusterState } from './ports.ts'
import { readCommitted } from './reads/committed.ts'
import { CommandFinder } from './reads/recent-commands.ts'
import { outlastWorkers, servesWorkers } from './services/sessions/stopping-workers.ts'
import type { NodeOptions } from './shared/core.ts'
import { callOf } from './shared/symptoms.ts'
import { describeHolders } from './status/problems/application-version.ts'
import { Loop } from './wiring/loop.ts'

export type { NodeOptions } from './shared/core.ts'

/** What the process that runs a node may ask of it, beyond the requests of the API. */
export interface RaftNode extends Node {
  start(): Promise<void>
  /** Transfers leadership, lets requests in progress finish, and closes everything. `graceMs` bounds the wait. */
  stop(graceMs: number): Promise<void>
  /** If any job worker depends on this node, tells the other members that it will stop. Returns whether it has. */
  announceStop(): boolean
  /**
   * After `announceStop`, waits until the job workers that are stopping too have finished. Resolves with null, or with
   * the reason why the wait ended early.
   */
  outlastWorkers(timeoutMs: number, onWait: () => void): Promise<string | null>
  /** Leaves the cluster. Call it before `stop`. Resolves with null on success, otherwise with the reason. */
  leave(timeoutMs: number): Promise<string | null>
  /**
   * Adds a node that has asked this member to join. A repeated call gets the same answer. Rejects with MembershipError.
   */
  join(newcomer: Newcomer, timeoutMs: number): Promise<Joined>
  /** What this node tells others about its cluster. Null when it leaves, so that they do not add it again. */
  cluster(): ClusterState | null
  /** Returns the index at which the leader can serve a read without asking a majority. Null when it holds no lease. */
  leaseReadIndex(): number | null
  readonly commitIndex: number
  readonly store: Store
}

export function createNode(options: NodeOptions): RaftNode {
  const { clock, delivery, listener } = options
  const id = nodeName(options.id)
  const loop = new Loop(options)
  const { core, parts } = loop
  const { instances, proposals, reads, routing, symptoms } = parts
  const commandFinder = new CommandFinder(core)
  let stopping: Promise<void> | null = null

  /**
   * Turns a wait for `delivered` into `applied` unless this node has a listener (APP_WEBHOOK_URL). Without a listener,
   * an applied command needs no further delivery.
   */
  function waitFor(wait: ProposalWait): ProposalWait {
    if (wait !== 'delivered') return wait
    if (!listener) return 'applied'
    core.listenerDelays.awaited(clock.monotonicMs())
    return wait
  }

  function propose(command: NewCommand, wait: ProposalWait, timeoutMs: number) {
    return symptoms.watch(callOf(command), timeoutMs, routing.propose(command, waitFor(wait), timeoutMs))
  }

  function readBarrier(reader: Reader, timeoutMs: number, mode: ReadMode = 'read-index') {
    return symptoms.watch(reader === 'store' ? 'reads' : 'barriers', timeoutMs, reads.barrier(reader, timeoutMs, mode))
  }

  async function takeSnapshot({ isBackup = false } = {}): Promise<TakenSnapshot> {
    if (core.state !== 'running')
      throw new SnapshotError('shutting-down', 'Cannot take a snapshot: this node is shutting down')
    const file = await parts.snapshotTaker.take({ isBackup })
    return { ...viewOf(file), warning: parts.snapshotTaker.lack }
  }

  return {
    // Starting and stopping
    start: () => loop.start(),
    stop(graceMs) {
      stopping ??= loop.stop(graceMs)
      return stopping
    },
    announceStop() {
      if (servesWorkers(core)) core.advanceLife('announce-stop')
      core.schedule()
      return core.hasAnnouncedStop
    },
    outlastWorkers: (timeoutMs, onWait) => outlastWorkers(core, parts, timeoutMs, onWait),

    // Writes
    admit: (sizeBytes) => proposals.admit(sizeBytes),
    admitVersion(version) {
      if (version <= instances.version) return null
      const { what, next } = describeHolders(instances.holders(version, clock.monotonicMs()))
      const waiting = what === '' ? 'Try again in a moment.' : `Version ${version} waits for ${what}. ${next}`
      const why = listener ? 'A listener has no versions. Propose the command without one.' : waiting
      const sentence = `Cannot propose a command of version ${version}: the cluster uses version ${instances.version}. ${why}`
      const refusal = proposals.refusal('upgrade-pending', sentence)
      symptoms.failed('commands', refusal)
      return refusal
    },
    propose: (command, timeoutMs) => propose(command, 'applied', timeoutMs),
    proposeCommitted: (command, timeoutMs) => propose(command, 'committed', timeoutMs),
    proposeDelivered: (command, timeoutMs) => propose(command, 'delivered', timeoutMs),
    proposeBatch: (commands, wait, timeoutMs) =>
      symptoms.watchBatch(commands, timeoutMs, routing.proposeBatch(commands, waitFor(wait), timeoutMs)),
    skip: (index, mode, timeoutMs) => parts.skipping.skip(index, mode, timeoutMs),

    // Reads
    beginningIndex: core.beginning.index,
    get store() {
      return core.store
    },
    appliedIndex: (reader) => core.appliedIndex(reader),
    noteLocalRead: () => reads.noteRead(),
    leaseReadIndex: () => core.leaseReadIndex(),
    readBarrier,
    deliveredBarrier: (timeoutMs, mode = 'read-index') =>
      symptoms.watch('barriers', timeoutMs, reads.deliveredBarrier(timeoutMs, mode)),
    waitApplied: (reader, index, timeoutMs) => reads.waitApplied(reader, index, timeoutMs),
    waitCommitted: (after, timeoutMs, signal) => reads.waitCommitted(after, timeoutMs, signal),
    readCommitted(after, limit, maxBytes) {
      reads.noteRead()
      return readCommitted(core, after, limit, maxBytes)
    },
    async findCommands(search) {
      reads.noteRead()
      return { ...(await commandFinder.find(search)), commandBeforeLog: parts.listeners.commandBeforeLog }
    },

    // Sessions and jobs
    sessions: parts.sessions,
    jobHistory: parts.jobs.history,
    watchJobs(queue, changed, published) {
      reads.noteRead()
      return parts.jobs.watchers.add(queue, changed, published)
    },

    // The application
    receiver: delivery !== null ? 'hooks' : listener ? 'listener' : 'none',
    get machinePosition() {
      return delivery?.instance.machine ? delivery.position : undefined
    },
    deliveries: () => parts.readers.deliveries.newestFirst,
    async redeliver(after, timeoutMs) {
      if (listener) return await listener.redeliver(after, timeoutMs)
      const remedy = delivery ? 'Hooks get the commands after the position that they report' : 'Set APP_WEBHOOK_URL'
      throw new RedeliveryError('cannot-redeliver', `Cannot redeliver: ${id} has no listener. ${remedy}`)
    },
    repair: (member, from, timeoutMs) => parts.repairs.repair(member, from, timeoutMs),
    accept: (member, timeoutMs) => parts.repairs.accept(member, timeoutMs),
    compareStates: (timeoutMs) => parts.inquiries.compareStates(timeoutMs),
    quoteResults: (index) => parts.inquiries.quoteResults(index),

    // The leader and the members
    leader: () => core.leader(),
    holdsQuorum: () => core.holdsQuorum(),
    subscribe: (changed) => parts.events.subscribe(changed),
    transferLeadership: (to, timeoutMs, signal) =>
      transferLeadership(core, parts.events, parts.usefulLeader, { to, timeoutMs, signal }),
    async changeMembers(change, timeoutMs, isDryRun) {
      if (core.state !== 'running')
        throw new MembershipError('shutting-down', `Cannot change the members: ${id} is shutting down`)
      const { index, tolerance, ...configuration } = await parts.membership.change(change, timeoutMs, isDryRun)
      return { index, ...withNames(configuration), tolerance }
    },
    join: (newcomer, timeoutMs) => parts.membership.join(newcomer, timeoutMs),
    leave: (timeoutMs) => leave(core, timeoutMs),
    cluster: () => (core.isLeaving ? null : parts.rivals.own),

    // Snapshots
    takeSnapshot,
    openBackup: () =>
      takeBackup({
        readBarrier,
        lastWriteMs: () => core.store.now.timestampMs,
        hasLostFile: () => Boolean(options.storage.accidents?.lost),
        take: () => takeSnapshot({ isBackup: true }),
        open: () => parts.snapshots.openBackup(),
      }),
    async readLogPage(from, confirms) {
      const isConfirmed = confirms && (await isConfirmedByMajority(readBarrier))
      return { ...(await readLogPage(core, from)), isConfirmed }
    },

    // Status
    id,
    memberId: options.id,
    get currentTerm() {
      return core.raft.currentTerm
    },
    get commitIndex() {
      return core.raft.commitIndex
    },
    status: () => parts.status.describe(clock.monotonicMs()),
    counters: () => proposals.counters(),
  }
}
