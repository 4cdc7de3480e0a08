// Compares messages with what the disk of their sender has synced. A vote, a candidacy or an acknowledgement is a
// promise that must survive a power loss. Also checks that each term has at most one leader (election safety), and that
// it holds every committed entry (leader completeness). A relay passes on only committed entries.

import type { PeerMessage } from '../../../src/server/node/peer-messages.ts'
import type { NodeId } from '../../../src/server/raft/entry.ts'
import type {
  AppendEntries,
  AppendEntriesResponse,
  CommittedEntries,
  RequestVote,
  RequestVoteResponse,
} from '../../../src/server/raft/messages.ts'
import type { CommittedLog } from './committed-log.ts'
import type { NodeRecord } from './node-record.ts'
import type { Truth } from './truth.ts'

export class Promises {
  readonly #truth: Truth
  readonly #log: CommittedLog
  /** Candidates by term and voter. */
  readonly #votes = new Map<string, NodeId>()

  constructor(truth: Truth, log: CommittedLog) {
    this.#truth = truth
    this.#log = log
  }

  /** A node that has lost its votes may vote again. Each term must still have only one leader. */
  forgot(id: NodeId): void {
    for (const key of this.#votes.keys()) if (key.endsWith(`/${id}`)) this.#votes.delete(key)
  }

  sent(message: PeerMessage): void {
    const record = this.#truth.record(message.from)
    switch (message.type) {
      case 'AppendEntries':
        this.#sentEntries(record, message)
        break
      case 'CommittedEntries':
        // A leader reports its commit index only at the end of its turn.
        this.#truth.world.soon(this.#truth.world.nature, () => this.#relayed(message))
        break
      case 'RequestVote':
        this.#sentCandidacy(record, message)
        break
      case 'RequestVoteResponse':
        this.#sentVote(record, message)
        break
      case 'AppendEntriesResponse':
        this.#sentAcknowledgement(record, message)
        break
      default:
    }
  }

  #sentEntries(record: NodeRecord, message: AppendEntries): void {
    this.#leads(record, message.term)
    let prevTerm = message.prev.term
    for (const entry of message.entries) {
      this.#truth.see(entry, prevTerm, record.id)
      prevTerm = entry.term
    }
  }

  #relayed({ from, to, prev, entries }: CommittedEntries): void {
    const wrong = [prev, ...entries].find(({ index, term }) => this.#truth.committedTerms[index] !== term)
    if (wrong === undefined) return
    const message = `${from} passes entry ${wrong.index}/t${wrong.term} on to ${to}, and it is not committed`
    this.#truth.world.violated('only committed entries are relayed', message)
  }

  #sentCandidacy(record: NodeRecord, { term, lastEntry }: RequestVote): void {
    this.#vote(record.id, term, record.id)
    const { currentTerm, votedFor } = record.durableHardState
    if (currentTerm < term || (currentTerm === term && votedFor !== record.id)) {
      this.#truth.world.violated(
        'promises are durable',
        `${record.id} asks for votes in term ${term}; durable is term ${currentTerm} with a vote for ${votedFor}`,
      )
    }
    const lastIndex = record.durable.length - 1
    const lastTerm = record.durable.at(-1) ?? 0
    const holds = record.durable[lastEntry.index] === lastEntry.term
    if (
      currentTerm === term &&
      !holds &&
      !(lastTerm > lastEntry.term || (lastTerm === lastEntry.term && lastIndex >= lastEntry.index))
    ) {
      this.#truth.world.violated(
        'promises are durable',
        `${record.id} is a candidate with the last entry ${lastEntry.index}/t${lastEntry.term}; durable is ${lastIndex}/t${lastTerm}`,
      )
    }
  }

  #sentVote(record: NodeRecord, { to, term, voteGranted }: RequestVoteResponse): void {
    if (!voteGranted) return
    const { currentTerm, votedFor } = record.durableHardState
    if (currentTerm < term || (currentTerm === term && votedFor !== to)) {
      this.#truth.world.violated(
        'promises are durable',
        `${record.id} votes for ${to} in term ${term}; durable is term ${currentTerm} with a vote for ${votedFor}`,
      )
    }
    this.#vote(record.id, term, to)
  }

  #vote(voter: NodeId, term: number, candidate: NodeId): void {
    const key = `${term}/${voter}`
    const earlier = this.#votes.get(key)
    if (earlier === undefined) this.#votes.set(key, candidate)
    else if (earlier !== candidate)
      this.#truth.world.violated(
        'one vote per term',
        `${voter} votes in term ${term} for ${candidate}, after its vote for ${earlier}`,
      )
  }

  #sentAcknowledgement(record: NodeRecord, message: AppendEntriesResponse): void {
    const { term, to } = message
    const { currentTerm } = record.durableHardState
    if (currentTerm < term) {
      this.#truth.world.violated(
        'promises are durable',
        `${record.id} answers ${to} in term ${term}; durable is term ${currentTerm}`,
      )
    }
    if (!message.success || currentTerm !== term) return
    const { matchIndex } = message
    const leader = this.#truth.record(to)
    if (matchIndex >= record.durable.length) {
      this.#truth.world.violated(
        'promises are durable',
        `${record.id} acknowledges ${matchIndex} to ${to}; durable are ${record.durable.length - 1} entries`,
      )
    } else if (leader.isLeading(term) && record.durable[matchIndex] !== leader.issued[matchIndex]) {
      this.#truth.world.violated(
        'promises are durable',
        `${record.id} acknowledges entry ${matchIndex} to ${to}; it has it of term ${record.durable[matchIndex]}, the leader of ${leader.issued[matchIndex]}`,
      )
    }
  }

  #leads(record: NodeRecord, term: number): void {
    if (record.leads === term) return
    record.leads = term
    const other = this.#truth.leaders.get(term)
    if (other !== undefined && other !== record.id) {
      this.#truth.world.violated('election safety', `${record.id} leads term ${term}, and so does ${other}`)
      return
    }
    const { currentTerm, votedFor } = record.durableHardState
    if (currentTerm !== term || votedFor !== record.id) {
      this.#truth.world.violated(
        'promises are durable',
        `${record.id} leads term ${term}; durable is term ${currentTerm} with a vote for ${votedFor}`,
      )
    }
    this.#vote(record.id, term, record.id)
    if (other === undefined) this.#elected(record, term)
  }

  /**
   * §5.4.3: a leader holds every entry that was committed in an earlier term. Late votes may still elect the leader of
   * an outdated term.
   */
  #elected(record: NodeRecord, term: number): void {
    this.#truth.leaders.set(term, record.id)
    for (const lease of this.#truth.leases()) {
      if (lease.term >= term || lease.id === record.id) continue
      this.#truth.world.violated(
        'a lease excludes other leaders',
        `${record.id} is elected in term ${term}, and ${lease.id} holds the lease of term ${lease.term}`,
      )
    }
    this.#truth.highestTerm = Math.max(this.#truth.highestTerm, term)
    for (let index = 1; index < this.#log.length; index++) {
      const committed = this.#log.at(index)
      const committedTerm = committed?.entry.term ?? 0
      if (committed !== null && committed.inTerm < term && record.issued[index] !== committedTerm) {
        this.#truth.world.violated(
          'leader completeness',
          `${record.id}, elected in term ${term}, lacks entry ${index} of term ${committedTerm}, which is committed`,
        )
        return
      }
    }
  }
}
