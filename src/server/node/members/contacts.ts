// Decides which members this node keeps connections to. In a managed cluster, voters connect to each other, and every
// other member only to the leader and to its source of the log. So the connections grow with the number of members, and
// not with its square. The transport also connects to each member that wants this node.

import { isMember, isVoter, nodeName } from '../../raft/configuration.ts'
import type { NodeId } from '../../raft/entry.ts'
import type { Peer } from '../ports.ts'
import type { CoreWith } from '../shared/core.ts'
import type { Duty } from '../shared/duty.ts'

type Uses = CoreWith<'isManaged' | 'members' | 'raft' | 'voters', 'clock' | 'transport'>

export interface Reachability {
  readonly connected: boolean
  /** When `connected` changed last, by the wall clock and by the monotonic one. */
  readonly sinceUnixMs: number
  readonly sinceMs: number
}

export class Contacts implements Duty {
  readonly runsOn = 'every node'
  readonly #core: Uses
  /** Members that a part needs for a while, and until when. */
  readonly #untilMs = new Map<NodeId, number>()
  #sources: readonly NodeId[] = []
  /** Null: every member. */
  #wanted: ReadonlySet<NodeId> | null = null
  #reachability: ReadonlyMap<NodeId, Reachability> = new Map()

  constructor(core: Uses) {
    this.#core = core
  }

  /** Connects to these members, too, for this time. */
  reach(ids: readonly NodeId[], forMs: number): void {
    const nowMs = this.#core.options.clock.monotonicMs()
    for (const id of ids) this.#untilMs.set(id, Math.max(this.#untilMs.get(id) ?? 0, nowMs + forMs))
    this.update(nowMs)
  }

  /** The nodes from which this one fetches the log, or would like to. */
  useSources(ids: readonly NodeId[]): void {
    this.#sources = ids
  }

  /** Whether this node should be connected to the member. */
  wants(id: NodeId): boolean {
    return this.#wanted?.has(id) ?? true
  }

  /** Null while neither node wants a connection. */
  reachability(id: NodeId): Reachability | null {
    return this.#reachability.get(id) ?? null
  }

  /** For how long the member has been connected. Null when it is not. */
  connectedMs(id: NodeId, nowMs: number): number | null {
    const known = this.#reachability.get(id)
    return known?.connected ? nowMs - known.sinceMs : null
  }

  tick(nowMs: number): void {
    this.update(nowMs)
  }

  /** Call it when the members or the leader have changed. */
  update(nowMs: number): void {
    const { transport, clock } = this.#core.options
    for (const [id, untilMs] of this.#untilMs) if (nowMs >= untilMs) this.#untilMs.delete(id)
    const before = this.#wanted
    const wanted = this.#choose()
    const isSame = before?.size === wanted?.size && [...(wanted ?? [])].every((id) => before?.has(id))
    this.#wanted = wanted
    if (!isSame) transport.setWanted(wanted)
    const peers = transport.peers()
    const isKnown = ({ id, connected }: Peer) => this.#reachability.get(id)?.connected === connected
    if (peers.length === this.#reachability.size && peers.every(isKnown)) return
    this.#reachability = new Map(
      peers.map(({ id, connected }) => {
        const known = this.#reachability.get(id)
        return [id, known?.connected === connected ? known : { connected, sinceUnixMs: clock.unixMs(), sinceMs: nowMs }]
      }),
    )
  }

  #choose(): ReadonlySet<NodeId> | null {
    const { raft, members, voters, options } = this.#core
    if (!this.#core.isManaged) return null
    const wanted = new Set<NodeId>()
    for (const id of this.#untilMs.keys()) wanted.add(id)
    for (const id of this.#sources) wanted.add(id)
    if (raft.leader !== null) wanted.add(raft.leader)
    const { configuration } = raft.log.configuration
    const committed = raft.log.configurationAt(raft.commitIndex).configuration
    // Until a change is committed, a former voter may have to campaign, and the other voters may need its vote.
    const votes = isVoter(configuration, raft.id) || isVoter(committed, raft.id)
    if (votes || !isMember(configuration, raft.id)) for (const id of voters) wanted.add(id)
    const { founders = [] } = options.discovery
    for (const { id, role, lostAtMs } of members) {
      // A joining member knows only the founders, which may be gone. And founders whose disks were emptied found a new
      // cluster unless the old one calls them (founding/README.md).
      const isOfLeader = raft.role.name === 'leader' && (lostAtMs === undefined || founders.includes(nodeName(id)))
      if (isOfLeader || (votes && role === 'joining' && lostAtMs === undefined)) wanted.add(id)
    }
    wanted.delete(raft.id)
    return wanted
  }
}
