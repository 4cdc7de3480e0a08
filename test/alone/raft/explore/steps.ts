// The states of single nodes, and the steps between them. The core runs once for each pair of a state and an event.
// Every state of the cluster then reuses the result, which is what makes the search fast.

import { decodeConfiguration, voterIds } from '../../../../src/server/raft/configuration.ts'
import type { Entry, EntryFields } from '../../../../src/server/raft/entry.ts'
import type { Received } from '../../../../src/server/raft/messages.ts'
import type { RoleName } from '../../../../src/server/raft/work.ts'
import type { Core } from './core.ts'
import type { Logs, News, Violation } from './invariants.ts'
import { actions, idsOf, Node, neverMs, recover, type Setup, soonMs } from './node.ts'
import { Freezer, type Frozen, Table } from './values.ts'

export type Action = keyof typeof actions | `${keyof typeof actions} ${string}`

export interface Event {
  readonly says: string
  readonly run: (node: Node) => boolean
}

/** The arrival of a message. `from` and `to` are positions in the list of nodes. */
export interface Delivery extends Event, Pick<Received, 'type' | 'term'> {
  readonly id: number
  readonly from: number
  readonly to: number
}

export interface NodeState extends Frozen<Node> {
  readonly role: RoleName
  readonly term: number
  readonly durableTerm: number
  readonly commitIndex: number
  readonly logs: Logs
  readonly steps: Table<Event, Step | null>
}

export interface Step {
  readonly next: NodeState
  readonly sent: readonly Delivery[]
  readonly news: News | null
}

export class Steps {
  readonly first: readonly NodeState[]
  readonly #ids: readonly string[]
  readonly #freezer = new Freezer()
  readonly #states = new Table<Frozen<Node>, NodeState>()
  readonly #deliveries = new Table<Frozen<Received>, Delivery>()
  readonly #actions = new Table<Action, Event>()
  readonly #logs = new Table<string, Logs>()
  readonly #news = new Table<string, News>()

  constructor(core: Core, setup: Setup) {
    const entries = new Table<string, Entry>()
    const encodeEntry = (fields: EntryFields) =>
      entries.ensure(`${nameOf(fields)} ${fields.payload}`, () =>
        this.#freezer.constant({ ...fields, timestampMs: 0, clusterTimeMs: 0, record: new Uint8Array(1) }),
      )
    this.#ids = idsOf(setup)
    this.first = this.#ids.map((id) => {
      const node = new Node(id, this.#freezer.constant(setup), core, encodeEntry)
      this.#freezer.constant(node.options)
      return this.#stateOf(node)
    })
  }

  action(name: Action): Event {
    const [verb, other = ''] = name.split(' ') as [keyof typeof actions, string?]
    const { says, run } = actions[verb]
    return this.#actions.ensure(name, () => ({ says: `${says} ${other}`.trim(), run: (node) => run(node, other) }))
  }

  /** Null if the event cannot happen in this state. */
  of(state: NodeState, event: Event): Step | null {
    const known = state.steps.get(event)
    return known === undefined ? state.steps.ensure(event, () => this.#run(state, event)) : known
  }

  #run(state: NodeState, event: Event): Step | null {
    const node = state.thaw()
    const { lastReadId } = node
    const broken = (violation: Violation) => ({ next: state, sent: [], news: { violation } })
    try {
      if (!event.run(node)) return null
      node.finishStep()
    } catch (error) {
      // Any other error is a mistake in the code or in a planted bug, and must not pass for a violation.
      if (!(error instanceof Error) || error.name !== 'InvariantError') throw error
      return broken({ invariant: 'the assertions of the core hold', detail: `${node.id} stops: ${error.message}` })
    }
    const { sent, answers, impossible } = node.output
    if (impossible[0] !== undefined)
      return broken({ invariant: 'no message is impossible', detail: `${node.id} refuses ${impossible[0].reason}` })
    const next = this.#stateOf(node)
    const committed = next.logs.log.slice(0, next.commitIndex)
    const facts = {
      ...(next.role === 'leader' && state.role !== 'leader' && { elected: { term: next.term, log: next.logs.log } }),
      ...(`${committed}` !== `${state.logs.log.slice(0, state.commitIndex)}` && { committed }),
      ...(node.lastReadId !== lastReadId && { beganRead: node.lastReadId }),
      ...(answers.length > 0 && { answers }),
    }
    const text = JSON.stringify([node.id, facts])
    const news = Object.keys(facts).length > 0 ? this.#news.ensure(text, () => ({ node: node.id, ...facts })) : null
    return { next, sent: sent.map((message) => this.#deliveryOf(message)), news }
  }

  #stateOf(node: Node): NodeState {
    const { raft, disk } = node
    const frozen = this.#freezer.freeze(node, (key, value) => simplify(key, value, raft.$s.nowMs))
    return this.#states.ensure(frozen, () => {
      const logs = {
        node: node.id,
        log: node.log.map(nameOf),
        disk: disk.log.map(nameOf),
        voters: voterIds(recover(disk, node.setup).configurations.at(-1)?.configuration ?? { members: [] }),
        isInDoubt: node.hasGoneBack && raft.unconfirmedUntilMs !== null,
      }
      return {
        ...{ id: frozen.id, thaw: frozen.thaw, role: raft.role.name, term: raft.currentTerm },
        ...{ durableTerm: disk.hardState.currentTerm, commitIndex: raft.commitIndex, steps: new Table() },
        logs: this.#logs.ensure(JSON.stringify(logs), (id) => ({ id, ...logs })),
      }
    })
  }

  #deliveryOf(message: Received): Delivery {
    const frozen = this.#freezer.freeze(message)
    return this.#deliveries.ensure(frozen, (id) => ({
      id,
      type: message.type,
      term: message.term,
      from: this.#ids.indexOf(message.from),
      to: this.#ids.indexOf(message.to),
      says: `receives ${message.type} from ${message.from} (${describeFields(message)})`,
      run: (node) => node.turn({ type: 'receive', message: frozen.thaw() }),
    }))
  }
}

/** Fields that a state forgets. Only the status, leases and cluster time read the first five. */
const forgotten = new Map<string, unknown>([
  ...Object.entries({ roleReason: '', reason: '', lostLeader: null, quiet: {}, rounds: [] }),
  ['output', { sent: [], answers: [], impossible: [] }],
  // A follower then helps to replace its leader at any time, as it does after a timeout.
  ['lastLeaderContactMs', Number.NEGATIVE_INFINITY],
])

/**
 * Removes time from a state, because states would otherwise never repeat. Every past instant becomes 0, and every
 * deadline becomes `soonMs`, so any timer may expire next. Only the wait after a boot never ends.
 */
function simplify(key: string, value: unknown, nowMs: number): unknown {
  if (forgotten.has(key)) return forgotten.get(key)
  if (typeof value !== 'number' || !Number.isFinite(value) || !key.endsWith('Ms')) return value
  if (value <= nowMs) return 0
  return key === 'untilMs' ? neverMs : soonMs
}

/** The name of an entry, such as `2/t1 write`. It begins with the index and the term. */
function nameOf({ index, term, kind, payload }: EntryFields): string {
  if (kind === 'configuration') return `${index}/t${term} voters=${voterIds(decodeConfiguration(payload)).join('')}`
  return `${index}/t${term} ${kind === 'noop' ? 'no-op' : 'write'}`
}

function describeFields(message: Received): string {
  const { type, from, to, leaseMs, isStorageFull, ...fields }: Record<string, unknown> = { ...message }
  if (message.type === 'AppendEntries') fields.entries = `[${message.entries.map(nameOf).join(', ')}]`
  if (message.type === 'InstallSnapshot') fields.snapshot = message.snapshot.lastIncluded
  const show = (value: unknown) => (Object(value) === value ? `${Object(value).index}/t${Object(value).term}` : value)
  return Object.entries(fields)
    .map(([key, value]) => `${key} ${show(value)}`)
    .join(', ')
}
