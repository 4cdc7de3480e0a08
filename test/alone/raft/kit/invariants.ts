// The invariants that must hold after every step of every node (Figure 3 of the paper), checked on the memory and the
// disks of all nodes.

import assert from 'node:assert/strict'
import { quorum, voterIds } from '../../../../src/server/raft/configuration.ts'
import { type EntryId, isUpToDate, type NodeId } from '../../../../src/server/raft/entry.ts'
import type { AppendEntriesResponse, Message } from '../../../../src/server/raft/messages.ts'
import type { ReadOutcome } from '../../../../src/server/raft/work.ts'
import type { FakeDisk } from '../../../tools/raft/kit/fake-disk.ts'
import type { TestNode, Watcher } from '../../../tools/raft/kit/test-node.ts'

interface Seen {
  readonly role: string
  readonly term: number
  readonly commitIndex: number
  /** The base of the log. Earlier entries were compacted, so only later ones can be compared. */
  readonly base: EntryId
  readonly terms: readonly number[]
}

function lastIndex({ base, terms }: Seen): number {
  return base.index + terms.length
}

function termAt({ base, terms }: Seen, index: number): number | undefined {
  return index === base.index ? base.term : terms[index - base.index - 1]
}

export class Invariants implements Watcher {
  /** Number of times that a leader replaced entries in a log. */
  truncations = 0
  /** Number of times that the snapshot of another node replaced a log. */
  installs = 0
  compactions = 0
  /** Number of checks that found a node with a lease. */
  leases = 0
  /** Number of committed configurations. */
  changes = 0
  /** Number of entries that a follower committed before the leader. */
  earlyCommits = 0
  readonly #nodes: ReadonlyMap<NodeId, TestNode>
  readonly #leaders = new Map<number, NodeId>()
  /** Term of every committed entry; index 0 is unused. */
  readonly #committed: number[]
  readonly #votes = new Map<string, NodeId>()
  readonly #seen = new Map<NodeId, Seen>()
  readonly #reads = new Map<number, number>()

  constructor(nodes: ReadonlyMap<NodeId, TestNode>, committed: readonly number[] = []) {
    this.#committed = [0, ...committed]
    this.#nodes = nodes
  }

  get committedIndex(): number {
    return this.#committed.length - 1
  }

  readBegins(readId: number): void {
    this.#reads.set(readId, this.committedIndex)
  }

  readAnswered(node: TestNode, outcome: ReadOutcome): void {
    const committed = this.#reads.get(outcome.readId)
    assert(committed !== undefined, `${node.id} answers read ${outcome.readId}, which was never requested`)
    if (outcome.index === null) return
    assert(
      outcome.index >= committed,
      `${node.id} answers read ${outcome.readId} at ${outcome.index}; ${committed} was committed when it began`,
    )
  }

  restarted(node: TestNode): void {
    this.#seen.delete(node.id)
    this.stepped(node)
  }

  stepped(node: TestNode): void {
    const now: Seen = {
      role: node.raft.role.name,
      term: node.raft.currentTerm,
      commitIndex: node.raft.commitIndex,
      base: node.raft.log.base,
      terms: node.terms,
    }
    const before = this.#seen.get(node.id)
    if (before !== undefined) this.#checkProgress(node, before, now)
    this.#checkElectionSafety(node, now)
    this.#checkLogMatching(node, now)
    this.#checkCommitted(node, now)
    this.#seen.set(node.id, now)
    this.#checkLeases()
  }

  diskChanged(node: TestNode): void {
    const { disk } = node
    assert(
      disk.base.index <= (disk.snapshot?.lastIncluded.index ?? 0),
      `${node.id} compacted its log through ${disk.base.index}, past the newest snapshot on its disk`,
    )
    this.#checkSurvival()
  }

  /**
   * If all nodes crashed now, only nodes that hold every committed entry could win an election. Each node counts the
   * voters that it knows.
   */
  #checkSurvival(): void {
    for (const { id, disk } of this.#nodes.values()) {
      const held = this.#committedOnDisk(disk)
      if (held >= this.committedIndex) continue
      const voters = voterIds((disk.configurations.at(-1) ?? disk.configurations[0]).configuration)
      const supporters = voters.filter((voter) => {
        const other = this.#nodes.get(voter)?.disk
        return other !== undefined && isUpToDate(disk.lastEntry, other.lastEntry)
      })
      assert(
        supporters.length < quorum(voters.length),
        `${id} could win the votes of ${supporters.join(' ')} without the committed entry ${held + 1}`,
      )
    }
  }

  #committedOnDisk(disk: FakeDisk): number {
    let index = disk.snapshot?.lastIncluded.index ?? 0
    while (index < this.committedIndex && disk.termAt(index + 1) === this.#committed[index + 1]) index++
    return index
  }

  /** A message may leave only when what it promises would survive a crash right now. */
  leaving(node: TestNode, message: Message): void {
    const { currentTerm, votedFor } = node.disk.hardState
    const what = `${node.id} sends ${JSON.stringify(message, withoutEntries)}`
    if (message.type === 'AppendEntries') {
      assert(currentTerm >= message.term, `${what} while its disk is at term ${currentTerm}`)
    }
    if (message.type === 'AppendEntriesResponse') {
      assert(currentTerm >= message.term, `${what} while its disk is at term ${currentTerm}`)
      if (message.success && currentTerm === message.term) this.#checkAcknowledgement(node, message, what)
    }
    if (message.type === 'RequestVote' || (message.type === 'RequestVoteResponse' && message.voteGranted)) {
      const choice = message.type === 'RequestVote' ? node.id : message.to
      assert(
        currentTerm > message.term || (currentTerm === message.term && votedFor === choice),
        `${what} while its disk holds term ${currentTerm}, vote ${votedFor}`,
      )
      const key = `${node.id} in term ${message.term}`
      assert.equal(this.#votes.get(key) ?? choice, choice, `Two votes of ${key}`)
      this.#votes.set(key, choice)
    }
  }

  #checkAcknowledgement(
    node: TestNode,
    message: AppendEntriesResponse & { readonly success: true },
    what: string,
  ): void {
    const inSnapshot = node.disk.snapshot?.lastIncluded.index ?? 0
    const reached = Math.max(node.disk.lastIndex, inSnapshot)
    assert(reached >= message.matchIndex, `${what} while its disk ends at ${reached}`)
    const leader = this.#nodes.get(message.to)
    if (leader === undefined || !leader.alive || leader.role !== 'leader' || leader.raft.currentTerm !== message.term) {
      return
    }
    for (let index = Math.max(leader.raft.log.base.index, 1); index <= message.matchIndex; index++) {
      const term: number | null = leader.raft.log.termAt(index)
      assert(
        term !== null && node.disk.holds({ index, term }),
        `${what}, but entry ${index} is of term ${node.disk.termAt(index)} on disk, not ${term}`,
      )
    }
  }

  #checkProgress(node: TestNode, before: Seen, now: Seen): void {
    assert(now.term >= before.term, `${node.id} went back from term ${before.term} to ${now.term}`)
    assert(now.commitIndex >= before.commitIndex, `${node.id} went back from commit ${before.commitIndex}`)
    assert(
      now.base.index >= before.base.index,
      `${node.id} has entries before ${before.base.index} again, which it had compacted`,
    )
    const replaced = differsFrom(before, now)
    if (replaced !== null) this.truncations++
    if (termAt(before, now.base.index) !== now.base.term) this.installs++
    else if (now.base.index > before.base.index) this.compactions++
    if (before.role !== 'leader' || now.role !== 'leader' || before.term !== now.term) return
    assert.equal(replaced, null, `Leader ${node.id} replaced its entry ${replaced}`)
    assert(
      now.base.index <= (node.disk.snapshot?.lastIncluded.index ?? 0),
      `Leader ${node.id} compacted entries through ${now.base.index}, past its snapshot`,
    )
  }

  #checkElectionSafety(node: TestNode, now: Seen): void {
    if (now.role !== 'leader') return
    const known = this.#leaders.get(now.term) ?? node.id
    assert.equal(known, node.id, `Two leaders of term ${now.term}`)
    if (this.#leaders.has(now.term)) return
    this.#leaders.set(now.term, node.id)
    for (const [index, term] of this.#committed.entries()) {
      if (index < now.base.index) continue
      assert.equal(termAt(now, index), term, `Leader ${node.id} of term ${now.term} lacks committed entry ${index}`)
    }
  }

  /** A node that can answer reads by its lease must know every committed entry. */
  #checkLeases(): void {
    for (const { id, alive, raft, clock } of this.#nodes.values()) {
      const index = alive ? raft.leaseReadIndex(clock.nowMs) : null
      if (index === null) continue
      this.leases++
      assert(
        index >= this.committedIndex,
        `${id} answers by its lease at ${index}, and ${this.committedIndex} is committed`,
      )
    }
  }

  #checkLogMatching(node: TestNode, now: Seen): void {
    for (const [id, other] of this.#seen) {
      if (id === node.id) continue
      const from = Math.max(now.base.index, other.base.index)
      let agree = Math.min(lastIndex(now), lastIndex(other))
      while (agree >= from && termAt(now, agree) !== termAt(other, agree)) agree--
      for (let index = agree; index >= from; index--) {
        if (termAt(now, index) !== termAt(other, index)) {
          assert.fail(`The logs of ${node.id} and ${id} agree at ${agree} and differ at ${index}`)
        }
      }
    }
  }

  #checkCommitted(node: TestNode, now: Seen): void {
    assert(now.commitIndex <= lastIndex(now), `${node.id} commits ${now.commitIndex}, past its log`)
    assert(now.commitIndex >= now.base.index, `${node.id} compacted entry ${now.base.index}, past its commit index`)
    const before = this.committedIndex
    for (let index = now.base.index; index <= now.commitIndex; index++) {
      const term = termAt(now, index) ?? -1
      const known = this.#committed[index]
      if (known !== undefined) {
        if (known !== term) assert.fail(`${node.id} holds ${term}/${index}, committed was ${known}/${index}`)
        continue
      }
      assert.equal(index, this.#committed.length, `${node.id} commits ${term}/${index}, past what was committed`)
      this.#committed.push(term)
      if (now.role === 'follower') this.earlyCommits++
      if (node.raft.log.configurationAt(index).index === index) this.changes++
    }
    if (this.committedIndex > before) this.#checkSurvival()
  }
}

/** Index of the first entry of `before` that `now` lacks or holds with another term. Null when there is none. */
function differsFrom(before: Seen, now: Seen): number | null {
  for (let index = Math.max(before.base.index, now.base.index); index <= lastIndex(before); index++) {
    if (termAt(now, index) !== termAt(before, index)) return index
  }
  return null
}

function withoutEntries(key: string, value: unknown): unknown {
  return key === 'entries' && Array.isArray(value) ? value.length : value
}
