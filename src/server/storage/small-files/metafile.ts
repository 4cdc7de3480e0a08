// The identity of this node, its term and vote (§5.2), and the runs of its process. Term and vote must be durable
// before anything that depends on them leaves the node. A run must be counted before its process sends anything. The
// value is JSON, so that an operator can read it.
//
// It also says how long the log must be at least, because the log cannot show that its own end is gone.

import assert from 'node:assert/strict'
import { fieldsOf, parseJson } from '../../json/json.ts'
import type { CommitState, Run, SnapshotFile } from '../../node/ports.ts'
import { type Configuration, isConfiguration } from '../../raft/configuration.ts'
import type { EntryId, NodeId } from '../../raft/entry.ts'
import type { HardState } from '../../raft/work.ts'
import { misplaced } from '../damage.ts'
import type { Disk, ReadOnlyDisk } from '../disk/disk.ts'
import { isCount } from '../little-endian.ts'
import type { SlotFormat } from './slot-file.ts'
import { readSlotValue, SlotFile } from './slot-file.ts'

export const metafileName = 'metafile'

/** The metafile has two slots, each for a full copy. A slot fits about 30 founding members with long addresses. */
export const metafileFormat: SlotFormat = { version: 2, slotBytes: 4 * 4096 }

/**
 * Number of earlier starts of this node whose random ids are kept. With these ids, a peer checks that the node's disk
 * continues from the last start that the peer has seen. After more starts than this, the peer cannot tell.
 */
const keptFormerRuns = 63

export interface Identity {
  readonly cluster: string
  /**
   * The NODE_ID of a founding member. A node that joined later has `NODE_ID~…`, because its NODE_ID may have belonged
   * to another node.
   */
  readonly nodeId: NodeId
  /**
   * 64 random bits in hexadecimal, drawn when the directory was founded. A node whose directory was emptied gets new
   * ones, and counts as another node.
   */
  readonly incarnation: string
  /** The configuration before the first entry of the log. The same on every member, also on those that joined later. */
  readonly foundingConfiguration: Configuration
  /**
   * Incarnations (data directory ids) of the founding members, by node id. A founding member that starts late
   * recognises itself in this list. Empty after a restore.
   */
  readonly founders: Readonly<Record<NodeId, string>>
  /** Identifies the cluster: the same on every member, and different for every other cluster. */
  readonly foundingDigest: string
  /**
   * The log of the cluster begins after this entry. Index and term are 0 in a cluster that release 0.4 founded, also on
   * the nodes that joined it later.
   */
  readonly after: EntryId
  /** Index of the configuration that added this node, or 0 for a founding member. */
  readonly joinedIndex: number
  /** The snapshot with which `restore` or `recover` began the cluster. Null when it began with an empty log. */
  readonly restoredFrom: SnapshotFile | null
}

/** The file that durably stores the node's identity, term, vote and commit index, and counts the node's starts. */
export class Metafile {
  readonly #slots: SlotFile
  #content: MetafileContent
  /** The latest write of the metafile. The next write waits for it, and builds on its content. */
  #lastWrite: Promise<unknown> = Promise.resolve()
  #isVoteDoubled = true

  private constructor(slots: SlotFile, content: MetafileContent) {
    this.#slots = slots
    this.#content = content
  }

  static async create(disk: Disk, directory: string, identity: Identity, currentTerm = 0): Promise<Metafile> {
    const content: MetafileContent = {
      identity,
      hardState: { currentTerm, votedFor: null },
      run: null,
      promisedMs: null,
      commitIndex: 0,
      commitTerm: 0,
      isUnconfirmed: false,
      bootId: null,
      lastAtStop: null,
    }
    const slots = await SlotFile.create(disk, directory, metafileName, metafileFormat, encode(content))
    return new Metafile(slots, content)
  }

  static async open(disk: Disk, directory: string): Promise<Metafile> {
    const slots = await SlotFile.open(disk, directory, metafileName, metafileFormat)
    return new Metafile(slots, decode(`${directory}/${metafileName}`, slots.value))
  }

  get content(): MetafileContent {
    return this.#content
  }

  /**
   * Saves the term and the vote, and resolves when they are durable. Calls must not overlap. A call that failed for
   * lack of disk space may be repeated.
   */
  async save(hardState: HardState): Promise<void> {
    const mine = this.#content.hardState
    assert(hardState.currentTerm >= mine.currentTerm, `term ${hardState.currentTerm} would replace ${mine.currentTerm}`)
    assert(
      hardState.currentTerm > mine.currentTerm || mine.votedFor === null || hardState.votedFor === mine.votedFor,
      `the vote of term ${mine.currentTerm} would go from ${mine.votedFor} to ${hardState.votedFor}`,
    )
    await this.#write({ hardState })
  }

  /** Saves the commit index and its term. May be called during another save. */
  saveCommit({ commitIndex, commitTerm, isUnconfirmed }: CommitState): Promise<void> {
    return this.#write({ commitIndex, commitTerm, isUnconfirmed })
  }

  /** Records an orderly stop in both copies of the metafile. Nothing may be written to the log after this call. */
  async endRun({ commitIndex, commitTerm, isUnconfirmed }: CommitState, lastAtStop: EntryId | null): Promise<void> {
    await this.#write({ commitIndex, commitTerm, isUnconfirmed, lastAtStop })
    await this.#slots.double()
  }

  /**
   * Records a new start of the process. Both copies of the metafile get the record, so that damage to one copy does not
   * undo it. Do not call this during a save.
   */
  async beginRun(id: string, leaseMs: number, { bootId = null, isTorn = false }: Start = {}): Promise<Run> {
    const before = this.#content.run
    const former = before === null ? [] : [before.id, ...before.former].slice(0, keptFormerRuns)
    const run: Run = { number: (before?.number ?? 0) + 1, id, former }
    const before0 = this.#content.promisedMs
    const promisedMs = leaseMs === 0 ? before0 : Math.max(before0 ?? 0, leaseMs)
    const { bootId: lastBootId, isUnconfirmed: wasUnconfirmed } = this.#content
    const hasBooted = bootId !== null && lastBootId !== null && bootId !== lastBootId
    const isUnconfirmed = wasUnconfirmed || hasBooted || isTorn
    await this.#write({ run, promisedMs, isUnconfirmed, bootId: bootId ?? lastBootId, lastAtStop: null })
    await this.#slots.double()
    return run
  }

  /** Writes the metafile with these fields changed, after all earlier writes have ended. */
  #write(changed: Partial<MetafileContent>): Promise<void> {
    const written = this.#lastWrite.then(async () => {
      const content = { ...this.#content, ...changed }
      await this.#slots.write(encode(content))
      this.#content = content
      // Writes alternate between two slots, so a write that leaves the vote unchanged stores the vote's second copy.
      this.#isVoteDoubled = changed.hardState === undefined
    })
    this.#lastWrite = written.catch(() => {})
    return written
  }

  /**
   * Writes the second copy of term and vote, unless it exists, so that damage to one copy loses no vote. Call this
   * while the disk is idle.
   */
  async double(): Promise<void> {
    if (!this.#isVoteDoubled) await this.#write({})
  }

  close(): Promise<void> {
    return this.#slots.close()
  }
}

interface Start {
  /** An id that changes with each boot of the machine. Null when the system has no such id. */
  readonly bootId?: string | null
  /** The start is about to cut off the end of the log. */
  readonly isTorn?: boolean
}

export interface MetafileContent extends CommitState {
  /** The machine's boot id, from the newest run of the process that had one. */
  readonly bootId: string | null
  /** The last entry of the log at the node's latest stop. Null unless that stop was orderly. */
  readonly lastAtStop: EntryId | null
  readonly identity: Identity
  readonly hardState: HardState
  /** The number and id of the node's latest start. Null before its first start. */
  readonly run: Run | null
  /**
   * The longest time for which this node may ever have guaranteed a leader to elect no other (raft/lease.ts). Such a
   * guarantee may outlast a restart. 0 when release 0.4, which stored no duration, had LEASE_READS on. Null when
   * LEASE_READS was never on.
   */
  readonly promisedMs: number | null
}

/** Reads the metafile without writing to it. Throws the same errors as `Metafile.open`. */
export async function readMetafile(disk: ReadOnlyDisk, directory: string): Promise<MetafileContent> {
  const path = `${directory}/${metafileName}`
  return decode(path, await readSlotValue(disk, path, metafileFormat))
}

/**
 * The metafile's JSON on the disk. Releases before 0.7 wrote no CommitState, `bootId` or `stop`, but they kept these
 * fields if they found them.
 */
interface Content extends Omit<Identity, 'after'>, HardState, Partial<CommitState> {
  readonly bootId?: string | null
  /**
   * The log's last entry at an orderly stop, and the number of the run that stopped. The entry counts only for that
   * run, because a later run of an older release may have shortened the log.
   */
  readonly stop?: (EntryId & { readonly run: number }) | null
  /** The entry after which the cluster's log begins. Missing when release 0.4 wrote the file. */
  readonly after?: EntryId
  readonly run: Run | null
  /** Whether LEASE_READS was ever on. Release 0.4 wrote only this, and no `promisedMs`. */
  readonly usedLeases: boolean
  readonly promisedMs?: number | null
}

/** Encodes the metafile's content as JSON. */
function encode({ identity, hardState, lastAtStop, ...rest }: MetafileContent): Buffer {
  const { currentTerm, votedFor } = hardState
  const stop = rest.run && lastAtStop && { run: rest.run.number, ...lastAtStop }
  const content: Content = { ...identity, currentTerm, votedFor, usedLeases: rest.promisedMs !== null, ...rest, stop }
  return Buffer.from(JSON.stringify(content))
}

/** Parses the metafile's JSON, with defaults for the fields that earlier releases did not write. */
function decode(path: string, bytes: Buffer): MetafileContent {
  const value = parseJson(bytes.toString())
  if (!isContent(value)) throw misplaced(path, 'Its content is not that of a metafile.')
  const { currentTerm, votedFor, run, usedLeases, promisedMs, after = { index: 0, term: 0 }, ...rest } = value
  const {
    commitIndex = 0,
    commitTerm = 0,
    isUnconfirmed = false,
    bootId = null,
    stop,
    ...identity
  } = { ...rest, after }
  return {
    identity,
    hardState: { currentTerm, votedFor },
    run,
    // A run of 0.4 may have turned LEASE_READS on after a later release wrote `promisedMs`.
    promisedMs: promisedMs ?? (usedLeases ? 0 : null),
    commitIndex,
    commitTerm,
    isUnconfirmed,
    bootId,
    lastAtStop: stop && stop.run === run?.number ? { index: stop.index, term: stop.term } : null,
  }
}

/**
 * Whether the value has the metafile's structure. The checksum detects damage, and this check detects a file from
 * another writer.
 */
function isContent(value: unknown): value is Content {
  const content = fieldsOf<Content>(value)
  return (
    typeof content.cluster === 'string' &&
    typeof content.nodeId === 'string' &&
    typeof content.incarnation === 'string' &&
    isConfiguration(content.foundingConfiguration) &&
    hasOnlyStringValues(content.founders) &&
    typeof content.foundingDigest === 'string' &&
    (content.after === undefined || isEntryId(content.after)) &&
    isCount(content.joinedIndex, 0) &&
    (content.restoredFrom === null || isSnapshotFile(content.restoredFrom)) &&
    isCount(content.currentTerm, 0) &&
    (content.votedFor === null || typeof content.votedFor === 'string') &&
    (content.run === null || isRun(content.run)) &&
    typeof content.usedLeases === 'boolean' &&
    isCount(content.commitIndex ?? 0, 0) &&
    typeof (content.isUnconfirmed ?? false) === 'boolean' &&
    isCount(content.commitTerm ?? 0, 0) &&
    (!content.stop || isEntryId(content.stop)) &&
    (content.promisedMs === undefined || content.promisedMs === null || isCount(content.promisedMs, 0))
  )
}

function hasOnlyStringValues(value: unknown): boolean {
  return typeof value === 'object' && value !== null && Object.values(value).every((each) => typeof each === 'string')
}

function isEntryId(value: unknown): boolean {
  const { index, term } = fieldsOf<EntryId>(value)
  return isCount(index, 0) && isCount(term, 0)
}

function isSnapshotFile(value: unknown): value is SnapshotFile {
  const { lastIncluded, sizeBytes, checksum } = fieldsOf<SnapshotFile>(value)
  const { index, term } = fieldsOf<EntryId>(lastIncluded)
  return isCount(index, 1) && isCount(term, 1) && isCount(sizeBytes, 1) && isCount(checksum, 0)
}

function isRun(value: unknown): value is Run {
  const run = fieldsOf<Run>(value)
  return (
    Number.isSafeInteger(run.number) &&
    typeof run.id === 'string' &&
    Array.isArray(run.former) &&
    run.former.every((id) => typeof id === 'string')
  )
}
