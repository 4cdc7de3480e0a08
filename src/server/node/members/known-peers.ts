// Detects members that return with an empty or outdated data directory, before their messages count. Such a member has
// lost votes and acknowledgements that other nodes rely on.
//
// This node remembers only facts that a healthy member can never lose:
// - The incarnation (random id) of its data directory.
// - Its newest run (start of its process). Both nodes save a run before it counts, so every later run of the same
//   directory lists it as a former run.
// - Terms that were durable before the member reported them.
// - Entries that it acknowledged and that are committed. Other acknowledged entries count only in the term in which
//   they were acknowledged, because only the leader of a later term truncates them.
//
// The last index that a member reports is not remembered, because uncommitted entries may be truncated. Remembered
// values only increase. So a node with an outdated directory remembers less, but never refuses a healthy member.
//
// Not detected:
// - A member that this node has never met. The first node with an id is trusted.
// - Runs that a member reported only to other nodes.
// - A copy of the directory that was made during or after the newest run that this node met. Only terms and
//   acknowledged entries can reveal it, and this node may have lost the last seconds of those in a crash.
// - An older copy that was restarted more often than the number of former run ids that are kept.
// - A process that was reset together with its memory, such as a virtual machine.
// - Any lost data, if every member that remembered it has lost its own data too. A majority that was emptied at the
//   same time is a new cluster.

import { StorageFullError } from '../../base/errors.ts'
import { Sleeper } from '../../base/sleeper.ts'
import type { NodeId } from '../../raft/entry.ts'
import type { Clock, KnownPeerStore, Run, Standing } from '../ports.ts'

export interface KnownPeersOptions {
  readonly id: NodeId
  readonly store: KnownPeerStore
  readonly after: Clock['after']
  /** Whether the node with this id is a voter. By default, no node is. */
  readonly isVoter?: (id: NodeId) => boolean
  /** The disk failed, so the process must stop. Called once. */
  readonly onFailure: (error: unknown) => void
}

/**
 * Most peers that are remembered. Beyond that, the non-voter with the oldest report is forgotten. The cluster relies
 * only on what voters have reported as durable.
 */
export const maxKnownPeers = 64

/**
 * Terms and indexes change often, so they are saved at most this often. Incarnations and runs are saved immediately.
 */
const lazySaveMs = 5000
/** Pause before the next attempt when the disk is full. */
const retryMs = 500

interface Known {
  readonly incarnation: string
  /** The newest start of its process that the member has reported in a handshake. */
  run: Run
  /**
   * Whether the member's current run has passed this process's check for lost data. A run is one start of the member's
   * process. Later handshakes of that run are not checked: they may be older than its acknowledgements, and a running
   * process does not lose data.
   */
  isWhole: boolean
  /** The highest durable term that the member has reported. */
  currentTerm: number
  /** The highest committed entry that the member has acknowledged. */
  committedIndex: number
  /**
   * The last acknowledgement to this process, committed or not. It counts only while the member is in the same term.
   */
  acknowledged: { term: number; index: number }
  /** Resolves when this node has saved the member's directory id and run. The member is accepted only then. */
  durable: Promise<void>
}

/** Remembers what each peer has made durable, to detect a peer that returns with an empty or older data directory. */
export class KnownPeers {
  readonly #options: KnownPeersOptions
  /** What this node knows about each peer, ordered by the peer's last report, newest last. */
  readonly #known = new Map<NodeId, Known>()
  /** The newest save. After a save has failed, all later saves fail. */
  #saved: Promise<void> = Promise.resolve()
  /** The queued save, until the previous save ends. It will include everything that is learned before it begins. */
  #waiting: Promise<void> | null = null
  #cancelTimer: (() => void) | null = null
  readonly #sleeper: Sleeper
  #hasUnsaved = false
  #closed = false

  constructor(options: KnownPeersOptions) {
    this.#options = options
    this.#sleeper = new Sleeper(options)
    for (const [id, { incarnation, run, currentTerm, lastIndex: committedIndex }] of options.store.load()) {
      const durable = Promise.resolve()
      const acknowledged = { term: 0, index: 0 }
      this.#known.set(id, { incarnation, run, isWhole: false, currentTerm, committedIndex, acknowledged, durable })
    }
  }

  /**
   * Checks a member's handshake for lost data. Resolves with a sentence that describes the loss, or with null once the
   * member's directory id and run are saved. Rejects when they cannot be saved.
   */
  async greeted(id: NodeId, standing: Standing): Promise<string | null> {
    const lostData = this.judge(id, standing)
    if (lostData !== null) return lostData
    await this.#remember(id, standing).durable
    return null
  }

  /**
   * Returns a sentence when the member has lost data, or null when nothing indicates that. Does not remember the
   * report.
   */
  judge(id: NodeId, shown: Standing): string | null {
    const known = this.#known.get(id)
    if (known === undefined) return null
    const what = this.#otherDirectory(known, shown) ?? this.#lessThanBefore(known, shown)
    return what === null ? null : sentence(id, what)
  }

  /**
   * Remembers what a message proves to be durable on its sender: the term, and the log through `index`. `index` must be
   * 0 unless the message acknowledges entries to this node as the leader of that term. With any other message, the
   * sender's entry at `index` may differ from the committed entry. Call this when the message arrives, before any later
   * handshake is checked.
   */
  acknowledged(id: NodeId, term: number, index: number, commitIndex: number): void {
    const known = this.#known.get(id)
    if (known === undefined) return
    this.#raiseTerm(known, term)
    const committed = Math.min(index, commitIndex)
    if (committed > known.committedIndex) {
      known.committedIndex = committed
      this.#noteUnsaved()
    }
    const { acknowledged } = known
    if (term > acknowledged.term) {
      acknowledged.term = term
      acknowledged.index = index
    } else if (term === acknowledged.term && index > acknowledged.index) acknowledged.index = index
  }

  /** Returns how many times the member's process has started on its data directory, as last reported, or 0. */
  runOf(id: NodeId): number {
    return this.#known.get(id)?.run.number ?? 0
  }

  /** Saves what is not saved yet. Nothing is saved after that. */
  async close(): Promise<void> {
    this.#closed = true
    this.#cancelTimer?.()
    this.#cancelTimer = null
    this.#sleeper.wake()
    if (this.#hasUnsaved) void this.#save()
    await this.#saved.catch(() => {})
  }

  /** Describes the mismatch if the member now reports a different, older or copied data directory. Otherwise null. */
  #otherDirectory({ incarnation, run }: Known, shown: Standing): string | null {
    const { id: own } = this.#options
    if (shown.incarnation !== incarnation)
      return `reports data directory ${shown.incarnation}, but reported ${incarnation} to ${own} before`
    const { number } = shown.run
    if (number < run.number)
      return `reports run ${number} of its data directory, but reported run ${run.number} to ${own} before`
    const then = idOf(shown.run, run.number)
    if (then === null || then === run.id) return null
    return `reports run ${number} of a copied data directory: its run ${run.number} is ${then}, but it reported ${run.id} to ${own} before`
  }

  /** Describes the loss if the member's term or log is behind what it has reported or acknowledged. Otherwise null. */
  #lessThanBefore(known: Known, shown: Standing): string | null {
    const { id: own } = this.#options
    if (known.isWhole && shown.run.number === known.run.number) return null
    if (shown.currentTerm < known.currentTerm)
      return `reports term ${shown.currentTerm}, but reported term ${known.currentTerm} to ${own} before`
    const { acknowledged, committedIndex } = known
    const index =
      acknowledged.term === shown.currentTerm ? Math.max(acknowledged.index, committedIndex) : committedIndex
    if (shown.lastIndex < index)
      return `reports a log that ends at ${shown.lastIndex}, but acknowledged entry ${index} to ${own} before`
    return null
  }

  /** Records what a member has reported in an accepted handshake. Starts a save if the member or its run is new. */
  #remember(id: NodeId, { incarnation, run, currentTerm }: Standing): Known {
    const before = this.#known.get(id)
    const acknowledged = { term: 0, index: 0 }
    const durable = Promise.resolve()
    const known = before ?? { incarnation, run, isWhole: true, currentTerm, committedIndex: 0, acknowledged, durable }
    this.#known.delete(id)
    this.#known.set(id, known)
    const oldest = [...this.#known.keys()].find((each) => this.#options.isVoter?.(each) !== true) ?? id
    if (this.#known.size > maxKnownPeers) this.#known.delete(oldest)
    this.#raiseTerm(known, currentTerm)
    known.isWhole = true
    if (before === undefined || run.number > known.run.number) {
      known.run = run
      known.durable = this.#save()
    }
    return known
  }

  /** Raises the highest term that is remembered for a peer, and schedules a save. */
  #raiseTerm(known: Known, term: number): void {
    if (term <= known.currentTerm) return
    known.currentTerm = term
    this.#noteUnsaved()
  }

  /** Schedules a write of the known peers to disk within `lazySaveMs`. */
  #noteUnsaved(): void {
    this.#hasUnsaved = true
    if (this.#cancelTimer !== null || this.#closed) return
    this.#cancelTimer = this.#options.after(lazySaveMs, () => {
      this.#cancelTimer = null
      if (this.#hasUnsaved) void this.#save()
    })
  }

  /** Resolves when everything that is known now is durable. */
  #save(): Promise<void> {
    if (this.#waiting !== null) return this.#waiting
    const saved = this.#saved.then(() => {
      this.#waiting = null
      this.#hasUnsaved = false
      return this.#store()
    })
    this.#saved = saved
    this.#waiting = saved
    // Prevent an unhandled rejection. `#store` already reports a failed disk write through `onFailure`.
    saved.catch(() => {})
    return saved
  }

  /**
   * Writes the known peers to disk, and retries while the disk is full. New or restarted members wait for this write.
   */
  async #store(): Promise<void> {
    while (true) {
      try {
        await this.#options.store.save(this.#standings())
        return
      } catch (error) {
        const isFull = error instanceof StorageFullError
        if (!isFull) this.#options.onFailure(error)
        if (!isFull || this.#closed) throw error
      }
      await this.#sleeper.sleep(retryMs)
    }
  }

  /** Returns what is saved to disk about each peer: its directory id, run, term and acknowledged committed index. */
  #standings(): ReadonlyMap<NodeId, Standing> {
    const standings = new Map<NodeId, Standing>()
    for (const [id, { incarnation, run, currentTerm, committedIndex }] of this.#known)
      standings.set(id, { incarnation, run: { ...run, former: [] }, currentTerm, lastIndex: committedIndex })
    return standings
  }
}

/** Returns the id of process start number `wanted`, from this start's history. Null if that id is no longer kept. */
function idOf({ number, id, former }: Run, wanted: number): string | null {
  return wanted === number ? id : (former[number - wanted - 1] ?? null)
}

/** Returns the message that refuses a member with lost data: what it reports, the danger, and the remedy. */
function sentence(id: NodeId, what: string): string {
  const why = 'It has lost votes or acknowledgements that other nodes rely on, and could undo committed entries.'
  return `${id} ${what}. ${why} ${remedyFor(id)}`
}

/**
 * What to do with an old copy of a data directory. It may be one of the last copies of the data, so the advice destroys
 * nothing.
 */
export function remedyFor(id: NodeId): string {
  return [
    `Restore the data directory that ${id} used last.`,
    `Or, if another member accepts writes, run \`raft-sidecar reset\` on ${id}, and start it: it joins again.`,
    'If no member accepts writes, keep all directories, and run `raft-sidecar recover` on the member with the newest data.',
  ].join(' ')
}
