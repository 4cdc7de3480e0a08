// The snapshots that this node sends: to followers, to members that fetch the log from it, on an operator's order, and
// as backups. Each of them must pass shared/gate.ts.

import { FatalError, messageOf, SnapshotError } from '../../base/errors.ts'
import type { NodeId } from '../../raft/entry.ts'
import type { SnapshotToSend } from '../../raft/work.ts'
import type { OpenBackup, SnapshotView } from '../contract.ts'
import { testify } from '../members/forks.ts'
import type { SnapshotAck } from '../peer-messages.ts'
import type { BackupFile, SnapshotFile, StoredSnapshot } from '../ports.ts'
import type { CoreWith } from '../shared/core.ts'
import { type Uses as BackupUses, hasAllCommands, withCommands } from './command-backup.ts'
import { SnapshotSender } from './snapshot-sender.ts'

type Uses = CoreWith<
  'enqueue' | 'fail' | 'gate' | 'members' | 'raft' | 'state',
  'clock' | 'delivery' | 'observer' | 'storage' | 'transport'
> &
  BackupUses

type SnapshotChoice = (to: NodeId) => 'held' | 'newest'

export class Snapshots {
  readonly #core: Uses
  readonly #snapshotFor: SnapshotChoice
  readonly #senders = new Map<NodeId, SnapshotSender>()
  /**
   * `repeatMs` of the last sender for each follower. The next one begins with it. Otherwise, on a slow link, it would
   * send the same chunks again and again while those of the last snapshot are still on their way.
   */
  readonly #repeatMs = new Map<NodeId, number>()
  /** Followers whose snapshot is being opened. */
  readonly #opening = new Set<NodeId>()
  /** Members that fetch the log from this node, and need a snapshot. */
  readonly #relayed = new Set<NodeId>()
  /** Members for which an operator has ordered a snapshot, each with the index that the snapshot must include. */
  #ordered: ReadonlyMap<NodeId, number> = new Map()

  constructor(core: Uses, snapshotFor: SnapshotChoice) {
    this.#core = core
    this.#snapshotFor = snapshotFor
  }

  /** Sends a snapshot that the algorithm has requested. */
  send(wanted: SnapshotToSend): void {
    if (this.#opening.has(wanted.to)) return
    this.#opening.add(wanted.to)
    this.#open(wanted).catch((error: unknown) => this.#core.fail(error))
  }

  /** Sends a snapshot to a member that fetches the log, unless it is receiving one that still helps. */
  relay(to: NodeId): void {
    const { base } = this.#core.raft.log
    this.#relayed.add(to)
    if ((this.#senders.get(to)?.file.lastIncluded.index ?? -1) < base.index) this.send({ to, lastIncluded: base })
  }

  /** Sends the newest snapshot to these members, until a later call leaves them out. */
  sendOrdered(wanted: ReadonlyMap<NodeId, number>): void {
    this.#ordered = wanted
    for (const [to, index] of wanted)
      if ((this.#senders.get(to)?.file.lastIncluded.index ?? 0) < index)
        this.send({ to, lastIncluded: { index, term: 0 } })
  }

  endRelay(to: NodeId): void {
    this.#relayed.delete(to)
  }

  /** Index of the oldest snapshot that is being relayed. Its receiver needs the log after it. */
  get firstRelayedIndex(): number {
    let first = Number.POSITIVE_INFINITY
    for (const id of this.#relayed) first = Math.min(first, this.#senders.get(id)?.file.lastIncluded.index ?? first)
    return first
  }

  async #open({ to, lastIncluded }: SnapshotToSend): Promise<void> {
    const { raft, options } = this.#core
    const which = this.#ordered.has(to) ? 'newest' : this.#snapshotFor(to)
    const snapshot = await options.storage.openSnapshot(which)
    const leastIndex = which === 'held' ? raft.log.base.index : lastIncluded.index
    this.#opening.delete(to)
    if (this.#core.state === 'stopped' || !this.#isWanted(to)) {
      await snapshot?.close()
    } else if (snapshot === null || snapshot.file.lastIncluded.index < leastIndex || this.isWithheld(to)) {
      // The requested snapshot is withheld, or not durable yet. An older one would end before the log begins.
      this.#core.enqueue({ type: 'snapshotFailed', to })
      await snapshot?.close()
    } else {
      const { index } = snapshot.file.lastIncluded
      if (index < lastIncluded.index) this.#core.enqueue({ type: 'olderSnapshotChosen', to, index })
      this.#begin(to, snapshot)
    }
  }

  #begin(to: NodeId, snapshot: StoredSnapshot): void {
    this.#end(to)
    const { raft, options } = this.#core
    const repeatAfterMs = options.raft.electionTimeoutMinMs
    const { file } = snapshot
    const sender = new SnapshotSender({
      ...options,
      ...options.snapshots,
      to,
      term: raft.currentTerm,
      testimony: testify(this.#core),
      snapshot,
      repeatAfterMs,
      firstRepeatMs: this.#repeatMs.get(to) ?? repeatAfterMs,
      patienceMs: 10 * options.raft.electionTimeoutMaxMs,
      onStuck: () => {
        this.#relayed.delete(to)
        if (this.#ordered.has(to)) this.#end(to)
        this.#core.enqueue({ type: 'snapshotFailed', to })
      },
      onSent: (durationMs) => options.observer.event({ type: 'snapshotSent', to, file, durationMs }),
      onFailure: (error) => this.#core.fail(error),
    })
    this.#senders.set(to, sender)
  }

  /** Called after each turn. Stops the senders that the algorithm no longer needs. */
  reconcile(): void {
    if (this.#senders.size === 0) return
    for (const [to, sender] of this.#senders) {
      if (this.isWithheld(to)) this.#core.enqueue({ type: 'snapshotFailed', to })
      else if (this.#isWanted(to) && sender.term === this.#core.raft.currentTerm) continue
      this.#end(to)
    }
  }

  acknowledged(message: SnapshotAck): void {
    this.#senders.get(message.from)?.acknowledged(message)
  }

  /** How much of a snapshot the follower has received. Null while this node sends it none. */
  percentOf(id: NodeId): number | null {
    return this.#senders.get(id)?.percent ?? null
  }

  peerUp(id: NodeId): void {
    this.#senders.get(id)?.offer()
  }

  /** Opens the newest snapshot as a backup. Rejects with SnapshotError, as `read` does once the gate has closed. */
  async openBackup(): Promise<OpenBackup> {
    // A failed disk also stops the node.
    const report = (error: unknown) => {
      if (error instanceof FatalError) this.#core.fail(error)
      return error
    }
    const { gate } = this.#core
    const { ticket } = gate
    const isClosedInLog = await gate.isClosedInLog()
    const stored = await this.#core.options.storage.openSnapshot().catch((error: unknown) => {
      report(error)
      throw new SnapshotError('snapshot-failed', `Cannot open the snapshot: ${messageOf(error)}`, { cause: error })
    })
    if (isClosedInLog || gate.isClosed) {
      await stored?.close()
      throw new SnapshotError(...gate.refusal('take a backup'))
    }
    if (stored === null)
      throw new SnapshotError('snapshot-failed', 'Cannot open the snapshot: it was removed meanwhile. Try again')
    const { sizeBytes, read } = await this.#backupOf(stored).catch(async (error: unknown) => {
      await stored.close()
      throw report(error)
    })
    return {
      snapshot: { ...viewOf(stored.file), sizeBytes },
      read: (into, position) =>
        read(into, position).then(
          (count) => {
            if (gate.hasClosedSince(ticket)) throw new SnapshotError(...gate.refusal('finish the backup'))
            return count
          },
          (error: unknown) => {
            throw report(error)
          },
        ),
      close: () => stored.close(),
    }
  }

  /** Returns the snapshot's file. If it lacks the state of hooks, adds their commands while this node has them all. */
  async #backupOf(stored: StoredSnapshot): Promise<BackupFile> {
    const lacksState = this.#core.options.delivery !== null && stored.applicationBytes === 0
    if (lacksState && hasAllCommands(this.#core)) return await withCommands(this.#core, stored)
    return { sizeBytes: stored.file.sizeBytes, read: (into, position) => stored.read(into, position) }
  }

  stop(): void {
    for (const sender of this.#senders.values()) sender.stop()
    this.#senders.clear()
  }

  #end(to: NodeId): void {
    const sender = this.#senders.get(to)
    if (sender === undefined) return
    sender.stop()
    this.#senders.delete(to)
    this.#repeatMs.set(to, sender.repeatMs)
    const { members } = this.#core
    for (const id of this.#repeatMs.keys()) if (!members.some((member) => member.id === id)) this.#repeatMs.delete(id)
  }

  isWithheld(to: NodeId): boolean {
    return this.#core.gate.withholdsSnapshot(to, this.#ordered.has(to))
  }

  #isWanted(to: NodeId): boolean {
    if (this.#ordered.has(to)) return true
    const { role } = this.#core.raft
    return this.#relayed.has(to) || (role.name === 'leader' && role.progress.get(to)?.state === 'snapshot')
  }
}

export function viewOf({ lastIncluded, sizeBytes }: SnapshotFile): SnapshotView {
  return { index: lastIncluded.index, term: lastIncluded.term, sizeBytes }
}
