// Faults that production code must never have, each as a change of its source text. The run stops when an anchor does
// not occur exactly once, because the code has changed and the bug has to be planted again. `directed` names a test
// that fails with the bug, because a seed catches it only until the code changes.
import { bug, bugs, type PlantedBug } from './bug.ts'
import { coordinationBugs } from './coordination-bugs.ts'
import { fleetBugs } from './fleet-bugs.ts'

export const plantedBugs: readonly PlantedBug[] = [
  // Elections (§5.2, §5.4.1)
  {
    ...bug(
      'double vote after a restart',
      'storage/small-files/metafile.ts',
      'hardState: { currentTerm, votedFor },',
      'hardState: { currentTerm, votedFor: null },',
    ),
    directed: 'test/storage/small-files/slot-file.test.ts: the metafile keeps identity, term and vote',
  },
  {
    ...bug('a second vote in one term', 'raft/election.ts', 's.votedFor === message.from ||', 'true ||'),
    directed: 'test/raft/elections/election.test.ts: a node votes once per term, for the first candidate that asks',
  },
  {
    ...bug(
      'vote before it is saved',
      'raft/election.ts',
      's.outbox.promises.push(response)',
      's.outbox.send.push(response)',
    ),
    directed: 'test/raft/elections/election.test.ts: every node can win',
  },
  {
    ...bug('candidacy before it is saved', 'raft/election.ts', 's.outbox.promises.push({', 's.outbox.send.push({'),
    directed: 'test/raft/elections/election.test.ts: every node can win',
  },
  {
    ...bug(
      'candidate that steps down within its term forgets its vote',
      'raft/state.ts',
      'if (term > s.currentTerm) {\n    s.currentTerm = term',
      "if (s.role.name === 'candidate') s.votedFor = null\n  if (term > s.currentTerm) {\n    s.currentTerm = term",
    ),
    directed: 'test/raft/elections/election.test.ts: a candidate that follows the leader of its term keeps its vote',
  },
  {
    ...bug(
      'up-to-date check missing',
      'raft/entry.ts',
      'if (candidate.term !== mine.term) return candidate.term > mine.term',
      'return true',
    ),
    directed: 'test/raft/elections/election.test.ts: a vote goes only to a log that is as up to date as the voter’s',
  },
  {
    ...bug(
      'up-to-date check compares the index first',
      'raft/entry.ts',
      'if (candidate.term !== mine.term) return candidate.term > mine.term',
      'if (candidate.index !== mine.index) return candidate.index > mine.index',
    ),
    directed: 'test/raft/elections/election.test.ts: a vote goes only to a log that is as up to date as the voter’s',
  },
  {
    ...bug('pre-vote bumps the term', 'raft/raft.ts', "if (message.type === 'RequestPreVote') return true", ''),
    directed:
      'test/raft/elections/pre-vote.test.ts: a node that comes back from a partition does not disturb the leader',
  },
  {
    ...bug(
      'quorum off by one in even clusters',
      'raft/configuration.ts',
      'Math.floor(voters / 2) + 1',
      'Math.ceil(voters / 2)',
    ),
    directed:
      'test/raft/elections/election.test.ts: after a split vote, the candidate that times out first wins the next term',
  },
  {
    ...bug(
      'learner counted',
      'raft/configuration.ts',
      "configuration.members.filter((member) => member.role === 'voter')",
      'configuration.members',
    ),
    directed: 'test/raft/membership.test.ts: when it would remove the last voter',
  },
  {
    ...bug('stickiness ignored', 'raft/raft.ts', 'if (isUnwanted && (hearsLeader(s) || isBound(s))) return false', ''),
    directed: 'test/raft/elections/pre-vote.test.ts: a node that hears from its leader does not help to replace it',
  },
  {
    ...bug(
      'pre-vote granted while the leader is heard',
      'raft/election.ts',
      'const isFree = !hearsLeader(s) && !isBound(s)',
      'const isFree = !isBound(s)',
    ),
    directed:
      'test/raft/elections/leader-lost.test.ts: a node that lost only its own connection to the leader does not disturb the cluster',
  },
  {
    ...bug(
      'pre-votes of a node without a majority put off every election',
      'raft/election.ts',
      'if (voteGranted && s.role.deferredFor === null) deferFor',
      'if (voteGranted) deferFor',
    ),
    directed:
      'test/raft/elections/pre-vote.test.ts: repeated pre-vote requests do not keep a node from standing for election',
  },
  {
    ...bug(
      'survivors split the vote',
      'raft/election.ts',
      "if (voteGranted && s.role.name === 'precandidate' && isPreferred(s, message)) {",
      'if (s.nowMs < 0) {',
    ),
    directed:
      'test/raft/elections/leader-lost.test.ts: survivors that ask each other for pre-votes at the same time elect one of them in the next term',
  },

  // Membership changes (chapter 4 of Ongaro's thesis)
  {
    ...bug(
      'two changes of the members at once',
      'raft/membership.ts',
      "if (commitIndex < log.configuration.index) return 'change-in-progress'",
      '',
    ),
    directed: 'test/raft/membership.test.ts: while an earlier change is not committed',
  },
  {
    ...bugs('members changed before the first commit of the term', [
      ['raft/membership.ts', "if (commitIndex < role.noopIndex) return 'not-ready'", ''],
      // A member counts as caught up only when it has the no-op, which hides the bug.
      ['raft/membership.ts', 'return progress.hasCaughtUp && ', 'return '],
    ]),
    directed: 'test/raft/membership.test.ts: before the leader has committed an entry of its term',
  },
  {
    ...bug(
      'voters of the committed configuration counted',
      'raft/state.ts',
      'return voterIds(s.log.configuration.configuration)',
      'return voterIds(s.log.configurationAt(s.commitIndex).configuration)',
    ),
    directed: 'test/raft/membership.test.ts: takes effect when it is appended',
  },
  {
    ...bug(
      'leader that is not a voter counted',
      'raft/state.ts',
      'return voterIds(s.log.configuration.configuration)',
      'return [...new Set([s.options.id, ...voterIds(s.log.configuration.configuration)])]',
    ),
    directed: 'test/raft/membership.test.ts: does not count itself',
  },
  {
    ...bug(
      'replaced member still counted',
      'raft/membership.ts',
      '[...members.filter(isOther), change.member]',
      '[...members, change.member]',
    ),
    directed: 'test/raft/membership.test.ts: has a replacement instead of the member whose name is taken',
  },
  {
    ...bugs('removed member disturbs elections', [
      ['raft/election.ts', "if (result === 'won') startElection(", 'startElection('],
      ['raft/raft.ts', 'if (isUnwanted && (hearsLeader(s) || isBound(s))) return false', ''],
    ]),
    directed: 'test/raft/membership.test.ts: does not disturb the others',
  },
  {
    ...bug(
      'removed voter gives up before its removal is committed',
      'raft/election.ts',
      'return isSelfVoter(s) || (s.commitIndex < index && wasVoter())',
      'return isSelfVoter(s)',
    ),
    directed: 'test/raft/membership.test.ts: campaigns after a crash, because only its log may hold the change',
  },
  {
    ...bug(
      'joining member promoted before it has caught up',
      'raft/membership.ts',
      'progress.hasCaughtUp = progress.matchIndex >= role.caughtUpIndex',
      'progress.hasCaughtUp = true',
    ),
    directed: 'test/raft/membership.test.ts: is not promoted while it waits for a snapshot',
  },

  // Replication (§5.3, §5.4.2)
  {
    ...bug(
      'ack before it is synced',
      'raft/append-entries.ts',
      's.outbox.promises.push(success(s, message.from, message.round, matchIndex, leaseMs))',
      's.outbox.send.push(success(s, message.from, message.round, matchIndex, leaseMs))',
    ),
    directed: 'test/raft/append-entries.test.ts: Figure 7: the leader of term 8 repairs every follower’s log',
  },
  {
    ...bug(
      'heartbeat acknowledges what is not synced',
      'raft/append-entries.ts',
      'message.round, Math.min(matchIndex, s.log.durableIndex), leaseMs)',
      'message.round, matchIndex, leaseMs)',
    ),
    directed: 'test/raft/asynchrony.test.ts: a follower answers a heartbeat immediately, with its durable index',
  },
  {
    ...bug(
      'prevLogTerm unchecked',
      'raft/append-entries.ts',
      '!s.log.matches(message.prev)',
      'message.prev.index > s.log.lastIndex',
    ),
    directed: 'test/raft/append-entries.test.ts: a follower accepts entries only after an entry that matches its log',
  },
  {
    ...bug(
      'committed entry truncated',
      'raft/append-entries.ts',
      'message.entries.findIndex((entry) => entry.index > commitIndex && !s.log.matches(entry))',
      'message.entries.length > 0 ? 0 : -1',
    ),
    directed: 'test/raft/append-entries.test.ts: a follower replaces conflicting entries and keeps matching ones',
  },
  {
    ...bug(
      'commitIndex beyond the last new entry',
      'raft/append-entries.ts',
      'Math.min(message.leaderCommit, lastNew)',
      'Math.min(message.leaderCommit, s.log.lastIndex)',
    ),
    directed:
      'test/raft/append-entries.test.ts: a follower’s commit index never passes the last entry that the leader’s message confirms',
  },
  {
    ...bug(
      'older term committed by counting',
      'raft/replication.ts',
      'if (s.log.termAt(index) !== s.currentTerm) return',
      '',
    ),
    directed:
      'test/raft/replication.test.ts: a committed entry commits every entry before it, including those of older terms',
  },
  {
    ...bug(
      'leader counts what it has not synced',
      'raft/replication.ts',
      'id === s.options.id ? s.log.durableIndex',
      'id === s.options.id ? s.log.lastIndex',
    ),
    directed: 'test/raft/asynchrony.test.ts: the leader’s own copy of an entry counts only when it is durable',
  },
  {
    ...bug(
      'overwritten suffix not saved again',
      'raft/log.ts',
      'this.#unsavedFrom = Math.min(this.#unsavedFrom, index)',
      '',
    ),
    directed: 'test/raft/append-entries.test.ts: a follower replaces conflicting entries and keeps matching ones',
  },
  {
    ...bug(
      'stale save marks newer entries as durable',
      'raft/log.ts',
      'for (const save of this.#inFlight) save.through = Math.min(save.through, index - 1)',
      '',
    ),
    directed: 'test/raft/asynchrony.test.ts: makes only the entries before them durable',
  },
  {
    ...bug(
      'durable mark kept over a truncation',
      'raft/log.ts',
      'this.#durableIndex = Math.min(this.#durableIndex, index - 1)',
      '',
    ),
    directed: 'test/raft/log.test.ts: goes back when durable entries are truncated',
  },
  {
    ...bug(
      'entries loaded in an earlier term are sent',
      'raft/replication.ts',
      'isCurrent && last !== undefined && s.log.matches(last)',
      'isCurrent && last !== undefined',
    ),
    directed: 'test/raft/flow.test.ts: are not sent when another leader replaced them during the load',
  },
  {
    ...bug(
      'hard state taken for durable',
      'raft/state.ts',
      'return s.durable.currentTerm === s.currentTerm && s.durable.votedFor === s.votedFor',
      'return true',
    ),
    directed:
      'test/raft/figure-8.test.ts: (d) n5 can still win with its entry of term 3, and overwrites entry 2 on every node',
  },
  {
    ...bug(
      'promises do not wait for their save',
      'node/disk/saves.ts',
      'if (after > this.#savedId) this.',
      'if (after > this.#savedId + 1) this.',
    ),
    directed:
      'test/whole-node/node.test.ts: promises leave in the order in which they were made, each after its own save',
  },
  {
    ...bug('timestamps going back', 'raft/replication.ts', 'Math.max(unixMs, s.log.lastTimes.timestampMs)', 'unixMs'),
    directed:
      'test/raft/cluster-time.test.ts: timestamps never decrease along the log, even when the wall clocks of its leaders do',
  },
  {
    ...bug(
      'cluster time begins again with each leader',
      'raft/leader.ts',
      'clusterTimeOffsetMs: s.log.lastTimes.clusterTimeMs - Math.floor(s.nowMs)',
      'clusterTimeOffsetMs: 0',
    ),
    directed: 'test/raft/cluster-time.test.ts: continues under a new leader from the value in the last entry',
  },
  {
    ...bug(
      'wall clock taken for cluster time',
      'raft/replication.ts',
      'Math.min(Math.floor(s.nowMs) + role.clusterTimeOffsetMs, 2 ** 48 - 1)',
      'timestampMs',
    ),
    directed: 'test/raft/cluster-time.test.ts: does not move with the wall clock',
  },
  {
    ...bug(
      'own clock taken for that of the quorum',
      'node/time/clocks.ts',
      'const median = offsets[Math.floor((offsets.length - 1) / 2)] ?? this.#ownOffset',
      'const median = this.#ownOffset',
    ),
    directed:
      'test/node/time/clocks.test.ts: a leader with a wrong clock gives its entries the timestamps of the quorum',
  },

  // Reads
  {
    ...bug(
      'read answered without a round',
      'raft/reads.ts',
      'role.reads.push({ readId, from, ready: { index: s.commitIndex, round: role.round } })',
      'role.reads.push({ readId, from, ready: { index: s.commitIndex, round: 0 } })',
    ),
    directed:
      'test/raft/reads.test.ts: a leader answers a read when a quorum has answered a round that began after the read',
  },
  {
    ...bug(
      'read answered before the first commit of the term',
      'raft/reads.ts',
      'if (s.commitIndex < role.noopIndex) {',
      'if (s.commitIndex < 0) {',
    ),
    directed: 'test/raft/reads.test.ts: a new leader answers no read until it has committed an entry of its own term',
  },
  {
    ...bug(
      'read answered before it is applied',
      'node/reads/reads.ts',
      'if (reached >= index) return\n',
      'if (reached >= 0) return\n',
    ),
    directed: 'test/node/reads/reads.test.ts: a read waits until this node has applied the index in the answer',
  },

  {
    ...bug(
      'read answered by the response to an earlier process',
      'node/reads/reads.ts',
      'this.#lastReadId = firstReadId',
      'this.#lastReadId = 0',
    ),
    directed:
      'test/node/reads/reads.test.ts: question numbers start at a random value, so that answers for an earlier process are ignored',
  },

  {
    ...bug(
      'standing lags behind the promises',
      'node/peer-events.ts',
      'const { durable } = this.#neighbours.saves',
      'const durable = { term: 0, lastIndex: 0 }',
    ),
    directed:
      'test/whole-node/members/lost-data.test.ts: a standing covers an acknowledgement as soon as that has left',
  },

  // Proposals
  {
    ...bugs('lines of a batch overtake each other', [
      ['node/writes/routing.ts', 'commands.length > 1 ? new Batch() : null', 'null'],
      ['node/writes/pending.ts', 'this.#isShuffled = true', ''],
    ]),
    directed: 'test/whole-node/writes/batch-order.test.ts: a new leader gets the lines of a batch in order',
  },
  {
    ...bug(
      'batch goes on after a failed line',
      'node/writes/outcomes.ts',
      'if (mayCommitLater) pending',
      'if (false) pending',
    ),
    directed: 'test/whole-node/writes/batch-order.test.ts: the lines after a line that is refused',
  },
  {
    ...bug(
      'results answered to the wrong proposer',
      'node/writes/pending.ts',
      'return origin === this.#origin ? this.#all.get(sequence) : undefined',
      'return this.#all.get(sequence)',
    ),
    directed:
      'test/node/writes/proposals.test.ts: an entry of another process with the same sequence does not answer a request',
  },
  {
    ...bug(
      'proposal that may still commit queued again',
      'node/writes/proposals.ts',
      "stage.state === 'repeating') && stage.term < term",
      "stage.state === 'repeating') && stage.term <= term",
    ),
    directed:
      'test/node/writes/proposals.test.ts: a command that was sent to the leader of the committed term is not proposed again, because it may follow',
  },
  {
    ...bug(
      'refusal of an earlier term accepted',
      'node/writes/proposals.ts',
      "pending?.stage.state === 'sent' && pending.stage.term === term ?",
      "pending?.stage.state === 'sent' ?",
    ),
    directed: 'test/node/writes/proposals.test.ts: a refusal',
  },
  {
    ...bug(
      'forwarded proposals accepted in another term',
      'node/writes/routing.ts',
      'message.term !== raft.currentTerm',
      'message.term > raft.currentTerm',
    ),
    directed: 'test/whole-node/writes/forwarding.test.ts: a leader refuses commands that were forwarded for',
  },
  {
    ...bug(
      'timeout taken for a refusal',
      'node/writes/outcomes.ts',
      "'commit-timeout', 'unknown'",
      "'commit-timeout', 'not_applied'",
    ),
    directed: 'test/node/writes/proposals.test.ts: a command that times out reports its known state',
  },

  // Exactly once
  {
    ...bug(
      'proposals taken before every key of the log is known',
      'node/writes/routing.ts',
      'if (store.appliedIndex < role.noopIndex) return',
      '',
    ),
    directed:
      'test/whole-node/writes/keys.test.ts: a new leader appends no proposals before it knows every key of its log',
  },
  {
    ...bug(
      'uncommitted keys forgotten',
      'node/writes/repeated-keys.ts',
      'if (proposal.key === null) continue\n',
      "if (proposal.key !== '') continue\n",
    ),
    directed:
      'test/whole-node/writes/keys.test.ts: only the first of several commands with the same key in one turn enters the log',
  },
  {
    ...bug(
      'committed keys forgotten',
      'node/writes/repeated-keys.ts',
      'const committed = store.find(key)',
      "const committed = store.find('')",
    ),
    directed:
      'test/whole-node/writes/keys.test.ts: a new leader appends no proposals before it knows every key of its log',
  },
  {
    ...bug(
      'key that comes twice in a turn appended twice',
      'node/writes/repeated-keys.ts',
      'else if (key !== null && keys.has(key)) again.push(proposal)',
      "else if (key !== null && keys.has('')) again.push(proposal)",
    ),
    directed:
      'test/whole-node/writes/keys.test.ts: only the first of several commands with the same key in one turn enters the log',
  },
  {
    ...bug(
      'uncommitted key of an earlier term taken for a duplicate',
      'node/writes/repeated-keys.ts',
      'this.#uncommitted.clear()',
      '',
    ),
    directed:
      'test/node/writes/repeated-keys.test.ts: a key of an earlier term can be appended again, because its entry may be lost',
  },
  {
    ...bug('digest ignored', 'store/store.ts', 'return this.#digest(kind, payload) === first.digest', 'return true'),
    directed:
      'test/store/idempotency-table.test.ts: a key leads to its command, and a different command with the same key is recognised',
  },
  {
    ...bug(
      'another command taken for an uncommitted one with the same key',
      'node/writes/repeated-keys.ts',
      'kind === proposal.kind && isSame',
      'kind === proposal.kind',
    ),
    directed:
      'test/whole-node/writes/keys.test.ts: a different command with a used key is refused, whether or not the first one is committed',
  },
  {
    ...bug(
      'repeat answered before the first is committed',
      'node/writes/proposals.ts',
      "this.#pending.become(pending, { state: 'repeating', term, first })\n",
      'this.#commitAsRepeat(pending, { id: first, timestampMs: 0 })\n',
    ),
    directed:
      'test/whole-node/writes/keys.test.ts: a repeated command on the leader waits for the first one, and gets its index and result',
  },
  {
    ...bug(
      'repeat not marked as a duplicate',
      'node/writes/proposals.ts',
      'const command = { ...id, timestampMs, duplicate: true }',
      'const command = { ...id, timestampMs, duplicate: false }',
    ),
    directed:
      'test/whole-node/writes/keys.test.ts: a repeated command on the leader waits for the first one, and gets its index and result',
  },
  {
    ...bug(
      'not_applied answered for a command that may be in a snapshot',
      'node/writes/outcomes.ts',
      "if (pending.doubt === null) this.fail(pending, code, 'not_applied', sentence)",
      "if (pending.sequence > 0) this.fail(pending, code, 'not_applied', sentence)",
    ),
    directed: 'test/whole-node/writes/keys.test.ts: reports an unknown outcome',
  },
  {
    ...bug(
      'commands without a key forwarded again after a reconnect',
      'node/writes/proposals.ts',
      'if (pending.key === null) continue',
      '',
    ),
    directed:
      'test/whole-node/writes/forwarding.test.ts: after a reconnect a follower forwards commands with a key again, and no others',
  },
  {
    ...bug(
      'keyed command answered by its last entry instead of the first',
      'node/writes/proposals.ts',
      "if (pending === undefined || pending.stage.state === 'committed') continue",
      'if (pending === undefined) continue',
    ),
    directed:
      'test/node/writes/proposals.test.ts: a command that is in the log twice, because its key had expired, is answered by its first entry',
  },
  {
    ...bug(
      'lost answer taken for the answer null',
      'delivery/position.ts',
      'this.#events.applied(position, unacknowledged, null)',
      'this.#events.applied(position, unacknowledged, unacknowledged.map(() => null))',
    ),
    directed: 'test/delivery/delivery.test.ts: commands whose acknowledgement was lost are not delivered again',
  },
  {
    ...bug('later result replaces the first', 'delivery/results.ts', 'if (this.#results.has(index)) return false', ''),
    directed: 'test/delivery/results.test.ts: the first answer to a keyed command is kept',
  },
  {
    ...bug(
      'result learned for another command',
      'delivery/results.ts',
      'this.keep(index, resultJson)',
      'this.keep(index + 1, resultJson)',
    ),
    directed:
      'test/delivery/results.test.ts: the result of a command whose acknowledgement was lost is learned from other nodes',
  },
  {
    ...bug('result kept for another command', 'delivery/results.ts', 'results[i] as string', 'results[0] as string'),
    directed:
      'test/delivery/results.test.ts: a result of more than 4096 bytes is not kept, and delivery reports that it was too long',
  },
  {
    ...bug('idempotency keys not taken from the snapshot', 'store/snapshot.ts', 'table.add({', 'void ({'),
    directed: 'test/store/snapshot.test.ts: a store that is restored from a snapshot equals the original',
  },
  {
    ...bug('skips not taken from the snapshot', 'store/snapshot.ts', 'this.#tables.skips.skip({ index, reason })', ''),
    directed: 'test/store/snapshot.test.ts: a store that is restored from a snapshot equals the original',
  },
  {
    ...bug(
      'result of a store command forgotten',
      'store/store.ts',
      'resultJson: result === null ? null : JSON.stringify(result)',
      'resultJson: null',
    ),
    directed: 'test/store/idempotency-table.test.ts: a key of a store command keeps the result of the command',
  },
  {
    ...bug(
      'wrong clock uses up the time for which keys are kept',
      'store/store.ts',
      'Math.max(now.clusterTimeMs, clusterTimeMs)',
      'Math.max(now.clusterTimeMs, entry.timestampMs)',
    ),
    directed: 'test/store/idempotency-table.test.ts: a key expires after a day in cluster time, and not before',
  },
  {
    ...bug('keys never expire by time', 'store/idempotency-table.ts', 'ageMs >= keyLifetimeMs', 'ageMs < 0'),
    directed: 'test/store/idempotency-table.test.ts: a key expires after a day in cluster time, and not before',
  },
  {
    ...bug('one key too many kept', 'store/idempotency-table.ts', 'count > maxKeys &&', 'count > maxKeys + 1 &&'),
    directed: 'test/store/idempotency-table.test.ts: keys above the limit expire after a minute, the oldest first',
  },
  {
    ...bug(
      'keys expire before a client can repeat its request',
      'store/idempotency-table.ts',
      'count > maxKeys && ageMs >= minKeyLifetimeMs',
      'count > maxKeys',
    ),
    directed: 'test/store/idempotency-table.test.ts: keys above the limit expire after a minute, the oldest first',
  },

  // Skips
  {
    ...bug(
      'command skipped that an application has applied',
      'node/writes/skipping.ts',
      'const problem = isForced ? null : problemOf(index, states)',
      'const problem = index < 0 ? problemOf(index, states) : null',
    ),
    directed:
      'test/node/writes/skipping.test.ts: is not skipped when an application has applied it, and delivery continues',
  },
  {
    ...bug(
      'command skipped although it was released',
      'store/store.ts',
      'if (this.skips.holdOf(command.index)?.at.index !== command.heldAt) return notHeld',
      '',
    ),
    directed: 'test/store/store.test.ts: a command is skipped only while its hold lasts',
  },
  {
    ...bug(
      'member answers for a command that it may still deliver',
      'node/writes/skipping.ts',
      'if (store.skips.holdOf(index)?.at.index !== heldAt) return',
      '',
    ),
    directed: 'test/node/writes/skipping.test.ts: is not skipped before every member holds it',
  },
  {
    ...bug(
      'held command delivered',
      'delivery/batches.ts',
      'const isHeld = source.isHeld(index)',
      'const isHeld = source.isHeld(-1)',
    ),
    directed:
      'test/delivery/skip.test.ts: delivery stops before a held command, and continues when the cluster has decided about it',
  },
  {
    ...bug(
      'commands delivered before it is known what is skipped',
      'node/applying/readers.ts',
      'if (this.isCaughtUp) this.#deliverThrough(store.appliedIndex)',
      'this.#deliverThrough(store.appliedIndex)',
    ),
    directed: 'test/whole-node/applying/catch-up.test.ts: a node does not deliver a command that was skipped while',
  },
  {
    ...bug(
      'skipped command delivered',
      'delivery/batches.ts',
      'if (isCommand(entry) && !source.isSkipped(index)) {',
      'if (isCommand(entry)) {',
    ),
    directed: 'test/delivery/skip.test.ts: a skipped command is not delivered, and the commands around it are',
  },

  // Leadership
  {
    ...bug(
      'acquired before the application has caught up',
      'node/status/events.ts',
      "this.#acquiredTerm === null && this.#core.appliedIndex('application') >= role.noopIndex",
      'this.#acquiredTerm === null',
    ),
    directed:
      'test/whole-node/status/leadership.test.ts: a leader acquires leadership only when its application holds everything through the first entry of the term',
  },
  {
    ...bug(
      'lost event not sent',
      'node/status/events.ts',
      "this.#acquiredTerm = null\n      tell('lost')",
      'this.#acquiredTerm = null',
    ),
    directed:
      'test/whole-node/status/leadership.test.ts: a node reports the leader, and its own leadership after its application has caught up',
  },
  {
    ...bugs('interrupted transfer blocks proposals after the next election', [
      [
        'raft/state.ts',
        'for (const read of s.role.reads) answerRead(s, read, null)',
        "for (const read of s.role.reads) answerRead(s, read, null)\n    if (s.role.transfer !== null) Reflect.set(s, 'interrupted', { ...s.role.transfer, deadlineMs: Infinity })",
      ],
      ['raft/leader.ts', 'transfer: null,', "transfer: Reflect.get(s, 'interrupted') ?? null,"],
    ]),
    directed:
      'test/raft/elections/transfer.test.ts: a leader that is deposed during a transfer accepts proposals when it leads again',
  },
  {
    ...bug(
      'read before the application has shown what it holds',
      'node/reads/reads.ts',
      'if (confirmation === null) return\n',
      'if (confirmation !== undefined) return\n',
    ),
    directed:
      'test/whole-node/reads/reads.test.ts: a barrier waits until the application has confirmed its state, and has applied again what it lost',
  },

  // Leases
  {
    ...bug(
      'lease counted from the answer instead of the request',
      'raft/lease.ts',
      'sent.startedMs + leaseMs)',
      's.nowMs + leaseMs)',
    ),
    directed:
      'test/raft/lease.test.ts: lasts from the start of an answered round for the promised time, less the drift of two clocks',
  },
  {
    ...bug('clock drift ignored by leases', 'raft/lease.ts', '* (1 - (2 * maxClockDriftPpm) / 1_000_000)', ''),
    directed:
      'test/raft/lease.test.ts: lasts from the start of an answered round for the promised time, less the drift of two clocks',
  },
  {
    ...bug('lease promises ignored', 'raft/lease.ts', 'return s.nowMs < s.boundUntilMs', 'return s.nowMs < 0'),
    directed: 'test/raft/lease.test.ts: does not vote for an election timeout after the last request of the leader',
  },
  {
    ...bug('lease outlives a transfer', 'raft/transfer.ts', 'role.isLeaseGivenUp = true', ''),
    directed: 'test/raft/lease.test.ts: gives up its lease when it sends TimeoutNow, for the rest of its term',
  },
  {
    ...bug(
      'lease held before the first commit of the term',
      'raft/lease.ts',
      'if (s.commitIndex < role.noopIndex) return null',
      '',
    ),
    directed: 'test/raft/lease.test.ts: before the no-op of the term is committed',
  },
  {
    ...bug(
      'promises forgotten over a restart',
      'raft/lease.ts',
      'return nowMs + Math.max(promisedMs, electionTimeoutMinMs)',
      'return Number.NEGATIVE_INFINITY',
    ),
    directed: 'test/raft/lease.test.ts: keeps promises from before the restart',
  },

  // Storage
  {
    ...bug(
      'append not synced',
      'storage/log/log.ts',
      'await this.#put(bytes, position.offset)\n    await this.#file.sync()',
      'await this.#put(bytes, position.offset)',
    ),
    directed: 'test/storage/log/append.test.ts: every pending and later save rejects after a failed',
  },
  {
    ...bug(
      'term and vote not synced',
      'storage/small-files/slot-file.ts',
      'await this.#file.sync().catch(neverAgain)\n    this.#doubled',
      'this.#doubled',
    ),
    directed:
      'test/storage/small-files/slot-file.test.ts: a value that an opened file returns is durable, even if the last sync had failed',
  },
  {
    ...bug(
      'metafile slot reused',
      'storage/small-files/slot-file.ts',
      'this.#newest.number === 0 ? 1 : 0',
      'this.#newest.number',
    ),
    directed:
      'test/storage/small-files/slot-file.test.ts: writes alternate between the slots, and the newest value is read',
  },
  {
    ...bug(
      'entries saved before their term',
      'storage/storage.ts',
      'await this.#whenRoom(() => this.#metafile.save(hardState))\n',
      'await this.#log.append(group.entries, () => Math.min(...this.#pending.map((each) => each.replacesFrom)))\n      await this.#whenRoom(() => this.#metafile.save(hardState))\n      group.entries.length = 0\n',
    ),
    directed: 'test/storage/crash.test.ts: loses nothing acknowledged, and recovered data is durable',
  },
  {
    ...bug(
      'torn tail accepted',
      'storage/log/segment.ts',
      'return crc32(content) === header.contentChecksum ? content : null',
      'return content',
    ),
    directed: 'test/storage/directory/recovery.test.ts: is cut off durably and reported',
  },
  {
    ...bug('torn tail left behind', 'storage/log/recover-log.ts', 'if (torn) await cut(disk, directory, torn)', ''),
    directed:
      'test/storage/directory/recovery.test.ts: a torn batch that was cut off does not return when the log continues in the next segment',
  },
  {
    ...bug(
      'corrupt record truncated as torn',
      'storage/log/recover-log.ts',
      'if (bad.mark && isBefore(log.torn.at, bad.mark)) {',
      'if (bad.mark && isBefore(bad.mark, log.torn.at)) {',
    ),
    directed: 'test/storage/directory/recovery.test.ts: damage in a batch that is not the last one is refused',
  },
  {
    ...bug(
      'last batch trusted from the page cache',
      'storage/log/recover-log.ts',
      'await makeCertain(disk, directory, log)',
      '',
    ),
    directed: 'test/storage/log/append.test.ts: every pending and later save rejects after a failed',
  },
  {
    ...bug('name of a new file not synced', 'storage/disk/disk.ts', 'await disk.syncDirectory(directory)', ''),
    directed:
      'test/storage/small-files/slot-file.test.ts: crashes while a slot file is being opened never lose its newest value',
  },

  {
    ...bug(
      'mark written too early',
      'storage/log/log.ts',
      'position, mark: this.#durableEnd, records, firstIndex })',
      'position, mark: { ...position, offset: position.offset + bytes.length }, records, firstIndex })',
    ),
    directed: 'test/storage/log/append.test.ts: records can have any size, even larger than a segment or a batch',
  },
  {
    ...bug(
      'new file named before its content is synced',
      'storage/disk/disk.ts',
      'await fill(file)\n    await file.sync()',
      'await fill(file)',
    ),
    directed: 'test/storage/crash.test.ts: loses nothing acknowledged, and recovered data is durable',
  },

  // Snapshots and what leaves the log (§7)
  {
    ...bugs('compacts past the snapshot', [
      ['raft/compaction.ts', 's.snapshot.lastIncluded.index - (s.storage.isFull ? 0 : maxLogEntries)', 's.commitIndex'],
      ['storage/storage.ts', 'assert(through.index <= newest,', 'assert(through.index <= newest || true,'],
    ]),
    directed:
      'test/raft/compaction.test.ts: a snapshot through entry 8 of 10 keeps the last maxLogEntries entries that it covers',
  },
  {
    ...bug(
      'log compacted while a follower receives a snapshot',
      'raft/compaction.ts',
      '...snapshotsInTransfer(s),',
      '',
    ),
    directed: 'test/raft/compaction.test.ts: while a follower is being sent a snapshot',
  },
  {
    ...bug('log compacted while a follower catches up', 'raft/compaction.ts', '...recoveringFollowers(s),', ''),
    directed: 'test/raft/compaction.test.ts: after a follower has received a snapshot',
  },
  {
    ...bug(
      'install acknowledged before it is durable',
      'raft/install-snapshot.ts',
      's.outbox.promises.push(success(s, from, 0, s.commitIndex, 0))',
      's.outbox.send.push(success(s, from, 0, s.commitIndex, 0))',
    ),
    directed:
      'test/raft/install-snapshot.test.ts: the follower acknowledges neither the snapshot nor the entries after it',
  },
  {
    ...bug(
      'snapshot taken for durable at once',
      'raft/log.ts',
      'this.#durableIndex = Math.min(this.#durableIndex, commitIndex)',
      'this.#durableIndex = lastIncluded.index',
    ),
    directed: 'test/raft/log.test.ts: keeps its old durable and held indexes until the save of the snapshot ends',
  },
  {
    ...bug(
      'snapshot installed although the log contains it',
      'raft/install-snapshot.ts',
      'if (!s.log.matches(lastIncluded)) {',
      'if (lastIncluded.index > 0) {',
    ),
    directed: 'test/raft/install-snapshot.test.ts: and every entry through the snapshot is committed',
  },
  {
    ...bugs('snapshot installed that is older than the log', [
      ['raft/install-snapshot.ts', 'if (lastIncluded.index > s.commitIndex) {', 'if (lastIncluded.index > 0) {'],
      ['raft/log.ts', 'lastIncluded.index > commitIndex,', 'lastIncluded.index > 0,'],
    ]),
    directed: 'test/raft/install-snapshot.test.ts: changes nothing, and is answered with the commit index',
  },
  {
    ...bug(
      'snapshot installed over a conflicting tail is offered again and again',
      'raft/term-runs.ts',
      'reset(base: EntryId): void {\n    this.#base = base',
      'reset(base: EntryId): void {\n    this.#base = { index: base.index, term: this.termAt(base.index) ?? base.term }',
    ),
    directed: 'test/raft/install-snapshot.test.ts: conflicts there',
  },
  {
    ...bug(
      'snapshot ignored after a restart',
      'raft/raft.ts',
      'commitIndex: snapshot?.lastIncluded.index ?? 0',
      'commitIndex: base.index',
    ),
    directed: 'test/raft/compaction.test.ts: a cluster of one node compacts its log and restarts from its snapshot',
  },
  {
    ...bug(
      'cluster time of a snapshot forgotten',
      'raft/log.ts',
      'this.#lastTimes = timesOf(snapshot)\n    this.#configurations = [configuration]',
      'this.#configurations = [configuration]',
    ),
    directed: 'test/raft/log.test.ts: is empty after the snapshot',
  },
  {
    ...bug(
      'older configuration kept over a snapshot',
      'raft/log.ts',
      'this.#lastTimes = timesOf(snapshot)\n    this.#configurations = [configuration]',
      'this.#lastTimes = timesOf(snapshot)',
    ),
    directed: 'test/raft/install-snapshot.test.ts: replaces the configuration of the log, and is reported',
  },
  {
    ...bug(
      'store captured after the application has answered',
      'node/disk/snapshot-taker.ts',
      'const copy = encodeStore(store.copy(), this.#core.nextTurn)',
      'await application\n    const copy = encodeStore(store.copy(), this.#core.nextTurn)',
    ),
    directed: 'test/whole-node/disk/take-snapshot.test.ts: a snapshot contains the store as it was at the beginning',
  },
  {
    ...bug(
      'snapshot named for an earlier entry',
      'node/disk/snapshot-taker.ts',
      'const metadata = this.#describe(appliedIndex)',
      'const metadata = this.#describe(Math.max(appliedIndex - 1, 1))',
    ),
    directed: 'test/node/disk/snapshot-taker.test.ts: a snapshot is taken at every threshold of applied entries',
  },
  {
    ...bug(
      'copy of a store changes with the store',
      'store/key-values.ts',
      'if (changedIndexOf(old) <= this.#index) this',
      'if (changedIndexOf(old) < 0) this',
    ),
    directed: 'test/store/snapshot.test.ts: a snapshot is not changed by writes while it is being read',
  },
  {
    ...bug(
      'log reset before its snapshot is durable',
      'storage/storage.ts',
      'await this.#snapshots.install(group.snapshot.lastIncluded)\n      await this.#log.beginAfter(group.snapshot.lastIncluded)',
      'await this.#log.beginAfter(group.snapshot.lastIncluded)\n      await this.#snapshots.install(group.snapshot.lastIncluded)',
    ),
    directed: 'test/storage/crash.test.ts: loses nothing acknowledged, and recovered data is durable',
  },
  {
    ...bug(
      'log not reset after a snapshot is installed',
      'storage/storage.ts',
      'await this.#log.beginAfter(group.snapshot.lastIncluded)\n    }',
      '}',
    ),
    directed: 'test/storage/crash.test.ts: loses nothing acknowledged, and recovered data is durable',
  },
  {
    ...bug(
      'log kept after its snapshot has replaced it',
      'storage/snapshots/recover-snapshots.ts',
      'return snapshot === null || contents.termAt(snapshot.index) === snapshot.term',
      'return true',
    ),
    directed: 'test/storage/crash.test.ts: loses nothing acknowledged, and recovered data is durable',
  },
  {
    ...bug(
      'segment removed that still holds entries',
      'storage/log/log.ts',
      'this.#wantedFrom = position.segment',
      'this.#wantedFrom = position.segment + 1',
    ),
    directed:
      'test/storage/log/compaction.test.ts: a compaction hides entries immediately, and removes only segments that hold no other entries',
  },
  {
    ...bug(
      'segments never removed',
      'storage/log/log.ts',
      'for (; this.#firstSegment < this.#wantedFrom; this.#firstSegment++) {',
      'for (; this.#firstSegment < 0; this.#firstSegment++) {',
    ),
    directed:
      'test/storage/log/compaction.test.ts: a compaction hides entries immediately, and removes only segments that hold no other entries',
  },
  {
    ...bugs('segments removed from the end', [
      [
        'storage/log/log.ts',
        'for (; this.#firstSegment < this.#wantedFrom; this.#firstSegment++) {',
        'for (const first = this.#firstSegment; this.#firstSegment < this.#wantedFrom; this.#firstSegment++) {',
      ],
      [
        'storage/log/log.ts',
        'segmentName(this.#firstSegment)',
        'segmentName(first + this.#wantedFrom - 1 - this.#firstSegment)',
      ],
    ]),
    directed:
      'test/storage/log/compaction.test.ts: segments are removed in order, and each removal is durable before the next',
  },
  {
    ...bug(
      'name of a snapshot not synced',
      'storage/snapshots/snapshot-store.ts',
      'await disk.syncDirectory(directory).catch((error: unknown) => {\n        throw failed(error)\n      })',
      'void failed',
    ),
    directed: 'test/storage/snapshots/snapshots.test.ts: the storage fails when the disk fails at',
  },
  {
    ...bug(
      'newest snapshot is the one that was named last',
      'storage/snapshots/snapshot-store.ts',
      'if (this.#stored.at(-1) === lastIncluded) this.#newest = verified',
      'this.#newest = verified',
    ),
    directed:
      'test/storage/snapshots/snapshots.test.ts: an older snapshot that is finished later does not become the newest one',
  },
  {
    ...bugs('corrupt snapshot accepted', [
      [
        'storage/snapshots/snapshot-file.ts',
        'if (crc32(content, beforeContent) !== stored) throw chunkDamaged(this.#offset)',
        '',
      ],
      [
        'storage/snapshots/snapshot-file.ts',
        'if (readU32(yield checksumBytes, 0) !== checksum)',
        'if ((yield checksumBytes).length === 0)',
      ],
      [
        'storage/snapshots/snapshot-file.ts',
        'if (crc32(chunk.subarray(4)) !== readU32(chunk, 0)) throw chunkDamaged(offset)',
        '',
      ],
    ]),
    directed:
      'test/storage/snapshots/snapshot-file.test.ts: a flipped bit anywhere is detected at or before its offset',
  },
  {
    ...bugs('transfer continues with another file, and is not verified', [
      [
        'node/disk/installation.ts',
        'isDeepStrictEqual(current.file, file)',
        'isDeepStrictEqual({ ...current.file, checksum: file.checksum }, file)',
      ],
      [
        'storage/snapshots/snapshot-store.ts',
        'isDeepStrictEqual(current.file, file)',
        'isDeepStrictEqual({ ...current.file, checksum: file.checksum }, file)',
      ],
      [
        'storage/snapshots/snapshot-file.ts',
        'if (crc32(content, beforeContent) !== stored) throw chunkDamaged(this.#offset)',
        '',
      ],
      [
        'storage/snapshots/snapshot-file.ts',
        'if (readU32(yield checksumBytes, 0) !== checksum)',
        'if ((yield checksumBytes).length === 0)',
      ],
      [
        'storage/snapshots/incoming-snapshot.ts',
        'isDeepStrictEqual(verified.file, this.file)',
        'isDeepStrictEqual({ ...verified.file, checksum: this.file.checksum }, this.file)',
      ],
    ]),
    directed: 'test/storage/snapshots/receive-snapshot.test.ts: is refused, and can be received again',
  },
  {
    ...bug(
      'chunks accepted at any offset',
      'node/disk/installation.ts',
      'if (length === 0 || offset !== transfer.receivedBytes || offset + length > file.sizeBytes) return',
      'if (length === 0 || transfer.receivedBytes + length > file.sizeBytes) return',
    ),
    directed: 'test/node/disk/installation.test.ts: a repeated chunk is written once',
  },
  {
    ...bug(
      'commands lost after a restore',
      'delivery/position.ts',
      'this.#move(appliedIndex, position)',
      'this.#move(appliedIndex + 1, position)',
    ),
    directed:
      'test/delivery/restore.test.ts: an empty application is restored, and gets the commands after the snapshot',
  },
  {
    ...bug(
      'commands repeated after a restore',
      'delivery/position.ts',
      'this.#move(appliedIndex, position)',
      'this.#move(position - 1, position)',
    ),
    directed:
      'test/delivery/restore.test.ts: an empty application is restored, and gets the commands after the snapshot',
  },
  {
    ...bug(
      'restored to another position',
      'delivery/restoration.ts',
      'hooks.restore({ position, body',
      'hooks.restore({ position: appliedIndex, body',
    ),
    directed:
      'test/delivery/restore.test.ts: an empty application is restored, and gets the commands after the snapshot',
  },
  {
    ...bug(
      'application restored from a snapshot that is not installed yet',
      'node/loop.ts',
      'await storeApplier.loaded()\n',
      'await null\n',
    ),
    directed:
      'test/whole-node/disk/install-snapshot.test.ts: a snapshot is neither acknowledged nor given to the application before it is durable',
  },
  {
    ...bug(
      'application restored from a snapshot that is too old for the log',
      'delivery/restoration.ts',
      'if (appliedIndex < source.firstIndex - 1) {',
      'if (appliedIndex < 0) {',
    ),
    directed: 'test/delivery/restore.test.ts: delivery stops and says what to do when the log begins too late and…',
  },
  {
    ...bug(
      'proposals repeated that a snapshot may hold',
      'node/writes/proposals.ts',
      "this.#outcomes.fail(pending, 'leadership-lost', 'unknown', sentence)",
      'void sentence\n        this.#queue(pending, nowMs)',
    ),
    directed:
      'test/whole-node/disk/install-snapshot.test.ts: after an installation, the fate of forwarded commands is unknown',
  },
  {
    ...bug(
      'results invented for commands in a snapshot',
      'node/writes/proposals.ts',
      'if (key === null) this.#outcomes.resultUnknown(pending, why)',
      'if (key === null) this.#outcomes.answerResult(pending, stage.command, { ok: true, why })',
    ),
    directed:
      'test/whole-node/disk/install-snapshot.test.ts: the result of a command is unknown when the application was restored from a snapshot that covers it',
  },

  // Disks that fail
  {
    ...bug(
      'leader keeps leadership with a disk that hangs',
      'raft/storage.ts',
      'if (faster !== null) {',
      "if (faster === '') {",
    ),
    directed: 'test/raft/storage.test.ts: hands over after half an election timeout to a voter that has saved…',
  },
  {
    ...bug(
      'leader gives up leadership although the other disks are as slow',
      'raft/storage.ts',
      'appendMs * writesOfElection <= waitedMs',
      'appendMs >= 0',
    ),
    directed: 'test/raft/storage.test.ts: keeps leading while the followers are as slow…',
  },
  {
    ...bug(
      'elections end before slow disks have answered',
      'raft/election.ts',
      'role.electionDeadlineMs = s.nowMs + randomElectionTimeoutMs(options) + ',
      'void slowestMs * ',
    ),
    directed: 'test/raft/storage.test.ts: elects a leader, which stays and commits…',
  },
  {
    ...bug(
      'write to a full disk taken for complete',
      'storage/log/log.ts',
      'await this.#options.space.retry(error, bytes.length, () => this.#file.write(bytes, offset))',
      'void error',
    ),
    directed: 'test/storage/disk/full-disk.test.ts: the storage continues after the disk was full for a moment',
  },
  {
    ...bug(
      'full disk taken for a fatal error',
      'storage/disk/space.ts',
      'if (!isDiskFull(error)) throw error\n    this.#needs++',
      'if (error) throw error\n    this.#needs++',
    ),
    directed: 'test/storage/disk/full-disk.test.ts: the storage continues after the disk was full for a moment',
  },
  {
    ...bug(
      'waiting write not repeated when there is room',
      'storage/disk/space.ts',
      'for (const wake of woken) wake()',
      'for (const wake of woken.slice(1)) wake()',
    ),
    directed: 'test/storage/disk/full-disk.test.ts: saves wait for room when the disk stays full',
  },
  {
    ...bug(
      'failed sync of a snapshot overlooked',
      'storage/snapshots/snapshot-store.ts',
      'throw this.#options.failed(error)',
      "throw new StorageFullError('Cannot take a snapshot', { cause: error })",
    ),
    directed: 'test/storage/snapshots/snapshots.test.ts: the storage fails when the disk fails at',
  },

  // Members that lost data
  {
    ...bug(
      'member with an emptied disk accepted',
      'node/members/known-peers.ts',
      'const what = this.#otherDirectory(known, shown) ?? this.#lessThanBefore',
      'const what = this.#lessThanBefore',
    ),
    directed:
      'test/node/members/known-peers.test.ts: is not replaced by a node with another data directory that connects during the save',
  },
  {
    ...bug(
      'member with an older copy of its directory accepted',
      'node/members/known-peers.ts',
      'if (then === null || then === run.id) return null',
      'if (then !== undefined) return null',
    ),
    directed:
      'test/node/members/known-peers.test.ts: is refused when it lacks a term or an entry that it acknowledged, even after a restart of this node',
  },
  {
    ...bug(
      'member with an older term accepted',
      'node/members/known-peers.ts',
      'if (shown.currentTerm < known.currentTerm)',
      'if (shown.currentTerm < 0)',
    ),
    directed:
      'test/node/members/known-peers.test.ts: is refused when it lacks a term or an entry that it acknowledged, even after a restart of this node',
  },
  {
    ...bug(
      'member without its acknowledged entries accepted',
      'node/members/known-peers.ts',
      'if (shown.lastIndex < index)',
      'if (shown.lastIndex < 0)',
    ),
    directed:
      'test/node/members/known-peers.test.ts: is refused when it lacks a term or an entry that it acknowledged, even after a restart of this node',
  },
  {
    ...bug(
      'member accepted before its identity is saved',
      'node/members/known-peers.ts',
      'await this.#remember(id, standing).durable\n',
      'void this.#remember(id, standing).durable\n',
    ),
    directed: 'test/node/members/known-peers.test.ts: is accepted only when its incarnation and its run are durable',
  },
  {
    ...bug(
      'cluster version raised while a member of the previous release is away',
      'node/core.ts',
      'return peer?.connected ? peer.version : null',
      'return peer?.connected ? peer.version : version',
    ),
    directed:
      'test/whole-node/writes/leader-duties.test.ts: the cluster version rises only when every member is connected and supports the next version',
  },

  // Delivery
  {
    ...bug(
      'application receives entries beyond the commit index',
      'node/applying/readers.ts',
      'delivery?.commit(index)',
      'delivery?.commit(this.#core.raft.log.lastIndex)',
    ),
    directed:
      'test/whole-node/disk/install-snapshot.test.ts: a snapshot of entries that the log holds commits these entries and replaces nothing',
  },
  bug(
    'applied twice',
    'delivery/batches.ts',
    'this.#entries = this.#entries.filter(({ index }) => index > appliedIndex)',
    '',
  ),
  {
    ...bug(
      'lost acknowledgement never corrected',
      'delivery/position.ts',
      'if (position <= this.#appliedIndex) return false',
      'return false',
    ),
    directed: 'test/delivery/delivery.test.ts: commands whose acknowledgement was lost are not delivered again',
  },
  {
    ...bug(
      'cursor ahead of the application',
      'delivery/position.ts',
      'this.#cursor.note(position)',
      'this.#cursor.note(position + 1)',
    ),
    directed:
      'test/delivery/delivery.test.ts: an application without GET /position continues after the cursor, which is never ahead of an acknowledgement',
  },
  {
    ...bug(
      'position from before a restart taken for that of the restarted application',
      'delivery/loop.ts',
      'this.#continueAfter(outcome.position, before)',
      'this.#continueAfter(outcome.position, this.#state)',
    ),
    directed:
      'test/delivery/health-gate.test.ts: a position from before a possible restart does not count as that of the restarted application',
  },

  // Moved machines, and several clusters with one name
  {
    ...bug('moved members never dialled', 'node/members/rivals.ts', 'options.transport.dialAt(id, peerAddress)', '{}'),
    directed:
      'test/whole-node/members/rivals.test.ts: a member that answers at another address is dialled there, and no more visited once it is connected',
  },
  {
    ...bug(
      'clusters accept writes side by side',
      'node/members/rivals.ts',
      'return other.hasQuorum && isStronger(other, this.#strength)',
      'return false',
    ),
    directed: 'test/whole-node/members/rivals.test.ts: a cluster gives way while a stronger one answers',
  },
  {
    ...bugs('two founders win the same members', [
      [
        'storage/small-files/newcomer-file.ts',
        'if (founder === this.#founder) return this.#incarnation',
        'return this.#incarnation',
      ],
      ['founding/search.ts', 'if (this.#founding !== null && this.#founding.by !== founder)', 'if (founder === null)'],
      // The losing cluster would give way, which hides the bug.
      ['node/members/rivals.ts', 'return other.hasQuorum && isStronger(other, this.#strength)', 'return false'],
    ]),
    directed:
      'test/founding/search.test.ts: two machines with the NODE_ID of the founder found at most one cluster, whichever of them the others reach',
  },
  {
    ...bug(
      'smaller of two clusters continues',
      'node/members/rivals.ts',
      'if (other.voters !== own.voters) return other.voters > own.voters',
      'if (other.voters !== own.voters) return other.voters < own.voters',
    ),
    directed:
      'test/whole-node/members/rivals.test.ts: of any two clusters that were founded separately, exactly one continues',
  },
  {
    ...bug(
      'both of two clusters give way',
      'node/members/rivals.ts',
      'if (other.after.index !== own.after.index) return other.after.index > own.after.index',
      'if (other.after.index !== own.after.index) return true',
    ),
    directed:
      'test/whole-node/members/rivals.test.ts: of any two clusters that were founded separately, exactly one continues',
  },
  {
    ...bugs('silent cluster still stops the other one', [
      [
        'node/members/rivals.ts',
        'place.found !== null && nowMs - place.found.heardMs < this.#holdMs',
        'place.found !== null',
      ],
      [
        'node/members/rivals.ts',
        'hasQuorum: nowMs - quorumMs < this.#holdMs || isStarting',
        'hasQuorum: true || isStarting',
      ],
    ]),
    directed: 'test/whole-node/members/rivals.test.ts: and continues when that one is silent',
  },
  {
    ...bug(
      'position of another cluster counts',
      'founding/judge.ts',
      'after: beginsLater ? beginningAfter(noEntry, agreedUnixMs(clocks)) : noEntry',
      'after: noEntry',
    ),
    directed: 'test/founding/judge.test.ts: the founder lists the directories of all nodes',
  },
  ...coordinationBugs,
  ...fleetBugs,
]
