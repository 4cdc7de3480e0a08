// One node of a scenario: the real Raft core, its disk, the saves in progress, and everything that can happen to them.

import { decodeConfiguration, type Member } from '../../../../src/server/raft/configuration.ts'
import type { EncodeEntry, Entry } from '../../../../src/server/raft/entry.ts'
import type { Received } from '../../../../src/server/raft/messages.ts'
import { ownProposal } from '../../../../src/server/raft/replication.ts'
import type { SnapshotMetadata } from '../../../../src/server/raft/snapshot.ts'
import type { RaftOptions } from '../../../../src/server/raft/state.ts'
import type { HardState, Impossible, Input, ReadOutcome, Recovered, Save } from '../../../../src/server/raft/work.ts'
import type { Core, OpenRaft } from './core.ts'

/** Each letter names a node, as in `voters: 'abc'`. */
export interface Setup {
  readonly voters: string
  readonly learners?: string
  /** The saves of these nodes are steps of their own. The other nodes save immediately. */
  readonly slowDisks?: string
  /** By default, every pre-vote succeeds without messages. That allows more elections, and needs fewer states. */
  readonly hasPreVote?: boolean
  readonly entriesPerMessage?: number
}

/** `log` includes the entries that only the snapshot holds, so that the invariants can see them. */
interface Disk {
  readonly hardState: HardState
  readonly snapshot: SnapshotMetadata | null
  readonly log: readonly Entry[]
}
type Snapshot = SnapshotMetadata & Pick<Disk, 'log'>

/** When the next timer of every node expires. See `simplify` in steps.ts. */
export const soonMs = 300
export const neverMs = 1e9
const electionTimeoutMaxMs = 2000
const times = { timestampMs: 0, clusterTimeMs: 0 }
const tick: Input = { type: 'tick', isFull: false, neededFrom: Number.POSITIVE_INFINITY }
const emptyDisk: Disk = { hardState: { currentTerm: 0, votedFor: null }, snapshot: null, log: [] }

export class Node {
  readonly id: string
  readonly setup: Setup
  readonly core: Core
  readonly options: RaftOptions
  raft: OpenRaft
  disk = emptyDisk
  /** Saves in progress, each with the messages that wait for it. */
  saves: (Save & { readonly held: Received[] })[] = []
  /** The state to which `revert` sets the disk back. */
  copy: Disk | null = null
  hasGoneBack = false
  lastReadId = 0
  /** What the current step has produced. */
  output = { sent: [] as Received[], answers: [] as ReadOutcome[], impossible: [] as Impossible[] }

  constructor(id: string, setup: Setup, core: Core, encodeEntry: EncodeEntry) {
    this.id = id
    this.setup = setup
    this.core = core
    this.options = {
      ...{ id, encodeEntry, recovered: recover(emptyDisk, setup), random: () => 0.5, bootWaitMs: neverMs },
      ...{ electionTimeoutMinMs: 1000, electionTimeoutMaxMs, heartbeatIntervalMs: soonMs, replaceAfterMs: 0 },
      ...{ leaseReads: false, maxClockDriftPpm: 0, promisedMs: null, maxLogEntries: 0, maxInFlightMessages: 8 },
      // Every entry has one byte.
      ...{ maxMessageBytes: setup.entriesPerMessage ?? 100, maxUncommittedBytes: 100, maxCachedBytes: 100 },
    }
    this.raft = new core(this.options, 0)
    this.turn(tick)
  }

  get leads(): boolean {
    return this.raft.role.name === 'leader'
  }

  /** The log after all saves in progress. */
  get log(): readonly Entry[] {
    return this.saves.reduce(write, this.disk).log
  }

  /** One turn of the node's loop: gives the core an input, and carries out its work. */
  turn(input: Input | null, nowMs = this.raft.$s.nowMs): true {
    const { raft, output } = this
    if (input !== null) raft.step(nowMs, input)
    const work = raft.takeWork()
    this.saves.push(...work.saves.map((save) => ({ ...save, held: [] })))
    output.sent.push(...work.send.filter(({ type }) => this.setup.hasPreVote || type !== 'RequestPreVote'))
    const afterSave = this.saves.find(({ id }) => id === work.requiredSaveId)?.held ?? output.sent
    afterSave.push(...work.sendAfterSave)
    output.answers.push(...work.reads)
    output.impossible.push(...work.impossible)
    const { snapshot, currentTerm: term } = raft
    for (const { to } of work.snapshots)
      if (snapshot !== null) output.sent.push({ type: 'InstallSnapshot', from: this.id, to, term, snapshot })
    for (const { to, from, maxBytes } of work.loads)
      this.turn({ type: 'loaded', to, from, entries: this.disk.log.slice(from - 1, from - 1 + maxBytes) })
    return true
  }

  /** Starts again immediately from this disk. To the other nodes, a node that stays down looks like a slow one. */
  restart(disk: Disk, hasBooted: boolean): true {
    const saved = { commitIndex: 0, commitTerm: 0, isUnconfirmed: hasBooted || this.raft.unconfirmedUntilMs !== null }
    this.raft = new this.core({ ...this.options, recovered: recover(disk, this.setup), saved }, 0)
    // From here on, what was recovered affects only timing. It would keep equal states apart.
    Object.assign(this.raft.$s, { options: this.options })
    this.disk = disk
    this.saves = []
    return this.turn(tick)
  }

  /** Ends a step with what the scenario leaves no choice about: a fast disk saves, and a pre-vote succeeds. */
  finishStep(): void {
    const { id, setup } = this
    const grant = { type: 'RequestPreVoteResponse', to: id, voteGranted: true } as const
    for (const from of setup.hasPreVote ? '' : idsOf(setup).filter((other) => other !== id))
      if (this.raft.role.name === 'precandidate')
        this.turn({ type: 'receive', message: { ...grant, from, term: this.raft.currentTerm + 1 } })
    if (!setup.slowDisks?.includes(id) && actions.save.run(this)) this.finishStep()
  }
}

/** `says` continues a sentence about the node in a trace. `run` returns false if the action is impossible now. */
export const actions = {
  save: action('completes a save', (node) => {
    const save = node.saves.shift()
    if (save === undefined) return false
    node.disk = write(node.disk, save)
    node.output.sent.push(...save.held)
    return node.turn({ type: 'saved', id: save.id })
  }),
  propose: action('appends a write', (node) => {
    const proposals = [{ ...ownProposal('noop', new Uint8Array(0)), kind: 'bytes' } as const]
    return node.raft.proposalRefusal === null && node.turn({ type: 'propose', proposals, unixMs: 0 })
  }),
  read: action(
    'begins a read',
    (node) => node.raft.leader !== null && node.turn({ type: 'readIndex', readId: ++node.lastReadId }),
  ),
  timeout: action('reaches its election timeout', (node) => !node.leads && node.turn(tick, soonMs)),
  heartbeat: action('sends heartbeats', (node) => node.leads && node.turn(tick, soonMs)),
  abdicate: action('hears no majority, and steps down', (node) => {
    if (!node.leads) return false
    // Only a leader that has sent heartbeats until the end names a successor. Those heartbeats are lost.
    node.turn(tick, electionTimeoutMaxMs - 1)
    node.output.sent = []
    return node.turn(tick, electionTimeoutMaxMs + 1)
  }),
  compact: action('takes a snapshot, and compacts its log', (node) => {
    const { commitIndex: index, log } = node.raft
    if (node.saves.length > 0 || index <= (node.raft.snapshot?.lastIncluded.index ?? 0)) return false
    const place = { lastIncluded: { term: log.termAt(index) ?? 0, index }, configuration: log.configurationAt(index) }
    const snapshot: Snapshot = { ...place, ...times, log: node.disk.log.slice(0, index) }
    node.disk = { ...node.disk, snapshot }
    return node.turn({ type: 'snapshotTaken', snapshot }) && node.turn(tick)
  }),
  crash: action('crashes, loses its saves in progress, and restarts', (node) => node.restart(node.disk, false)),
  reboot: action('loses power and its saves in progress, and boots', (node) => node.restart(node.disk, true)),
  tear: action('crashes between the term and the entries of a save, and restarts', (node) => {
    const { hardState = null, entries = [] } = node.saves[0] ?? {}
    return hardState !== null && entries.length > 0 && node.restart({ ...node.disk, hardState }, false)
  }),
  copy: action('has its disk copied', (node) => {
    node.copy = node.disk
    return true
  }),
  revert: action('boots from the old copy of its disk', (node) => {
    const { copy } = node
    Object.assign(node, { copy: null, hasGoneBack: true })
    return copy !== null && node.restart(copy, true)
  }),
  transfer: action('transfers leadership to', (node, to) => node.turn({ type: 'transferLeadership', to })),
  reconnect: action('connects again to', (node, id) => id !== node.id && node.turn({ type: 'peerUp', id })),
  disconnect: action('loses its connection to', (node, id) => id !== node.id && node.turn({ type: 'peerDown', id })),
  promote: memberChange('promote'),
  demote: memberChange('demote'),
  remove: memberChange('remove'),
}

function action(says: string, run: (node: Node, other: string) => boolean) {
  return { says, run: (node: Node, other = '') => run(node, other) }
}

function memberChange(kind: 'promote' | 'demote' | 'remove') {
  return action(
    `${kind}s`,
    (node, id) => node.raft.changeMembers(0, { change: { kind, id }, unixMs: 0 }).accepted !== null && node.turn(null),
  )
}

export function idsOf({ voters, learners = '' }: Setup): string[] {
  return [...voters, ...learners]
}

function write(disk: Disk, { hardState, snapshot, entries }: Save): Disk {
  const before = (snapshot as Snapshot | null)?.log ?? disk.log
  const log = entries[0] === undefined ? before : [...before.slice(0, entries[0].index - 1), ...entries]
  return { hardState: hardState ?? disk.hardState, snapshot: snapshot ?? disk.snapshot, log }
}

/** What a start finds on this disk. */
export function recover({ hardState, snapshot, log }: Disk, setup: Setup): Recovered {
  const base = snapshot?.lastIncluded ?? { term: 0, index: 0 }
  const tail = log.slice(base.index)
  const termRuns = tail
    .filter(({ term }, i) => term !== tail[i - 1]?.term)
    .map(({ index, term }) => ({ from: index, term }))
  const members = idsOf(setup).map(
    (id): Member => ({ id, peerAddress: id, role: setup.voters.includes(id) ? 'voter' : 'learner' }),
  )
  const changes = tail
    .filter(({ kind }) => kind === 'configuration')
    .map(({ index, payload }) => ({ index, configuration: decodeConfiguration(payload) }))
  const configurations = [snapshot?.configuration ?? { index: 0, configuration: { members } }, ...changes]
  return { hardState, snapshot, base, termRuns, lastIndex: log.length, lastTimes: times, configurations }
}
