// The planted bugs of src/server/raft/. See planted-bugs.ts.

import { bug, bugs, inFleets, type PlantedBug, withSessions } from './bug.ts'

export const raftBugs: readonly PlantedBug[] = [
  // Elections (§5.2, §5.4.1)
  {
    ...bug('a second vote in one term', 'server/raft/election.ts', 's.votedFor === message.from ||', 'true ||'),
    directed:
      'test/alone/raft/elections/election.test.ts: a node votes once per term, for the first candidate that asks',
  },
  {
    ...bug(
      'vote before it is saved',
      'server/raft/election.ts',
      's.outbox.sendAfterSave.push(response)',
      's.outbox.send.push(response)',
    ),
    directed: 'test/alone/raft/elections/election.test.ts: every node can win',
  },
  {
    ...bug(
      'candidacy before it is saved',
      'server/raft/election.ts',
      's.outbox.sendAfterSave.push({',
      's.outbox.send.push({',
    ),
    directed: 'test/alone/raft/elections/election.test.ts: every node can win',
  },
  {
    ...bug(
      'candidate that steps down within its term forgets its vote',
      'server/raft/state.ts',
      'if (term > s.currentTerm) {\n    s.currentTerm = term',
      "if (s.role.name === 'candidate') s.votedFor = null\n  if (term > s.currentTerm) {\n    s.currentTerm = term",
    ),
    directed:
      'test/alone/raft/elections/election.test.ts: a candidate that follows the leader of its term keeps its vote',
  },
  {
    ...bug(
      'up-to-date check missing',
      'server/raft/entry.ts',
      'if (candidate.term !== mine.term) return candidate.term > mine.term',
      'return true',
    ),
    directed:
      'test/alone/raft/elections/election.test.ts: a vote goes only to a log that is as up to date as the voter’s',
  },
  {
    ...bug(
      'up-to-date check compares the index first',
      'server/raft/entry.ts',
      'if (candidate.term !== mine.term) return candidate.term > mine.term',
      'if (candidate.index !== mine.index) return candidate.index > mine.index',
    ),
    directed:
      'test/alone/raft/elections/election.test.ts: a vote goes only to a log that is as up to date as the voter’s',
  },
  {
    ...bug('pre-vote bumps the term', 'server/raft/raft.ts', "if (message.type === 'RequestPreVote') return true", ''),
    directed:
      'test/alone/raft/elections/pre-vote.test.ts: a node that comes back from a partition does not disturb the leader',
  },
  {
    ...bug(
      'quorum off by one in even clusters',
      'server/raft/configuration.ts',
      'Math.floor(voters / 2) + 1',
      'Math.ceil(voters / 2)',
    ),
    directed:
      'test/alone/raft/elections/election.test.ts: after a split vote, the candidate that times out first wins the next term',
  },
  {
    ...bug(
      'learner counted',
      'server/raft/configuration.ts',
      "configuration.members.filter((member) => member.role === 'voter')",
      'configuration.members',
    ),
    directed: 'test/alone/raft/membership.test.ts: when it would remove the last voter',
  },
  {
    ...bug(
      'stickiness ignored',
      'server/raft/raft.ts',
      'if (isUnwanted && (hearsLeader(s) || isBound(s))) return false',
      '',
    ),
    directed:
      'test/alone/raft/elections/pre-vote.test.ts: a node that hears from its leader does not help to replace it',
  },
  {
    ...bug(
      'pre-vote granted while the leader is heard',
      'server/raft/election.ts',
      'const isFree = !hearsLeader(s) && !isBound(s)',
      'const isFree = !isBound(s)',
    ),
    directed:
      'test/alone/raft/elections/leader-lost.test.ts: a node that lost only its own connection to the leader does not disturb the cluster',
  },
  {
    ...bug(
      'pre-votes of a node without a majority put off every election',
      'server/raft/election.ts',
      'if (voteGranted && s.role.deferredFor === null) deferFor',
      'if (voteGranted) deferFor',
    ),
    directed:
      'test/alone/raft/elections/pre-vote.test.ts: repeated pre-vote requests do not keep a node from standing for election',
  },
  {
    ...bug(
      'survivors split the vote',
      'server/raft/election.ts',
      "if (voteGranted && s.role.name === 'precandidate' && isPreferred(s, message)) {",
      'if (s.nowMs < 0) {',
    ),
    directed:
      'test/alone/raft/elections/leader-lost.test.ts: survivors that ask each other for pre-votes at the same time elect one of them in the next term',
  },
  // Membership changes (chapter 4 of Ongaro's thesis)
  {
    ...bug(
      'two changes of the members at once',
      'server/raft/membership.ts',
      "if (commitIndex < log.configuration.index) return 'change-in-progress'",
      '',
    ),
    directed: 'test/alone/raft/membership.test.ts: while an earlier change is not committed',
  },
  {
    ...bug(
      'members changed before the first commit of the term',
      'server/raft/membership.ts',
      "if (commitIndex < role.noopIndex) return 'not-ready'",
      '',
    ),
    directed: 'test/alone/raft/membership.test.ts: while it could compete with the change of an earlier leader',
  },
  {
    ...bug(
      'voters of the committed configuration counted',
      'server/raft/state.ts',
      'return voterIds(s.log.configuration.configuration)',
      'return voterIds(s.log.configurationAt(s.commitIndex).configuration)',
    ),
    directed: 'test/alone/raft/membership.test.ts: takes effect when it is appended',
  },
  {
    ...bug(
      'leader that is not a voter counted',
      'server/raft/state.ts',
      'return voterIds(s.log.configuration.configuration)',
      'return [...new Set([s.options.id, ...voterIds(s.log.configuration.configuration)])]',
    ),
    directed: 'test/alone/raft/membership.test.ts: does not count itself',
  },
  {
    ...bug(
      'replaced member still counted',
      'server/raft/membership.ts',
      '[...members.filter(isOther), change.member]',
      '[...members, change.member]',
    ),
    directed: 'test/alone/raft/membership.test.ts: has a replacement instead of the member whose name is taken',
  },
  {
    ...bugs('removed member disturbs elections', [
      ['server/raft/election.ts', "if (result === 'won') startElection(", 'startElection('],
      ['server/raft/raft.ts', 'if (isUnwanted && (hearsLeader(s) || isBound(s))) return false', ''],
    ]),
    directed: 'test/alone/raft/membership.test.ts: does not disturb the others',
  },
  {
    ...bug(
      'removed voter gives up before its removal is committed',
      'server/raft/election.ts',
      'return isSelfVoter(s) || (s.commitIndex < index && wasVoter())',
      'return isSelfVoter(s)',
    ),
    directed: 'test/alone/raft/membership.test.ts: campaigns after a crash, because only its log may hold the change',
  },
  {
    ...bug(
      'joining member promoted before it has caught up',
      'server/raft/membership.ts',
      'progress.hasCaughtUp = progress.matchIndex >= role.caughtUpIndex',
      'progress.hasCaughtUp = true',
    ),
    directed: 'test/alone/raft/membership.test.ts: is not promoted while it waits for a snapshot',
  },
  // Replication (§5.3, §5.4.2)
  {
    ...bug(
      'ack before it is synced',
      'server/raft/append-entries.ts',
      's.outbox.sendAfterSave.push(success(s, message.from, message.round, matchIndex, leaseMs))',
      's.outbox.send.push(success(s, message.from, message.round, matchIndex, leaseMs))',
    ),
    directed: 'test/alone/raft/append-entries.test.ts: Figure 7: the leader of term 8 repairs every follower’s log',
  },
  {
    ...bug(
      'heartbeat acknowledges what is not synced',
      'server/raft/append-entries.ts',
      'message.round, Math.min(matchIndex, s.log.durableIndex), leaseMs)',
      'message.round, matchIndex, leaseMs)',
    ),
    directed: 'test/alone/raft/asynchrony.test.ts: a follower answers a heartbeat immediately, with its durable index',
  },
  {
    ...bug(
      'prevLogTerm unchecked',
      'server/raft/append-entries.ts',
      '!s.log.matches(message.prev)',
      'message.prev.index > s.log.lastIndex',
    ),
    directed:
      'test/alone/raft/append-entries.test.ts: a follower accepts entries only after an entry that matches its log',
  },
  {
    ...bug(
      'committed entry truncated',
      'server/raft/append-entries.ts',
      'message.entries.findIndex((entry) => entry.index > commitIndex && !s.log.matches(entry))',
      'message.entries.length > 0 ? 0 : -1',
    ),
    directed: 'test/alone/raft/append-entries.test.ts: a follower replaces conflicting entries and keeps matching ones',
  },
  {
    ...bug(
      'commitIndex beyond the last new entry',
      'server/raft/append-entries.ts',
      'Math.min(message.leaderCommit, lastNew)',
      'Math.min(message.leaderCommit, s.log.lastIndex)',
    ),
    directed:
      'test/alone/raft/append-entries.test.ts: a follower’s commit index never passes the last entry that the leader’s message confirms',
  },
  {
    ...bug(
      'older term committed by counting',
      'server/raft/replication.ts',
      'if (s.log.termAt(index) !== s.currentTerm) return',
      '',
    ),
    directed:
      'test/alone/raft/replication.test.ts: a committed entry commits every entry before it, including those of older terms',
  },
  {
    ...bug(
      'leader counts what it has not synced',
      'server/raft/replication.ts',
      'id === s.options.id ? s.log.durableIndex',
      'id === s.options.id ? s.log.lastIndex',
    ),
    directed: 'test/alone/raft/asynchrony.test.ts: the leader’s own copy of an entry counts only when it is durable',
  },
  {
    ...bug(
      'overwritten suffix not saved again',
      'server/raft/log.ts',
      'this.#unsavedFrom = Math.min(this.#unsavedFrom, index)',
      '',
    ),
    directed: 'test/alone/raft/append-entries.test.ts: a follower replaces conflicting entries and keeps matching ones',
  },
  {
    ...bug(
      'stale save marks newer entries as durable',
      'server/raft/log.ts',
      'for (const save of this.#inFlight) save.through = Math.min(save.through, index - 1)',
      '',
    ),
    directed: 'test/alone/raft/asynchrony.test.ts: makes only the entries before them durable',
  },
  {
    ...bug(
      'durable mark kept over a truncation',
      'server/raft/log.ts',
      'this.#durableIndex = Math.min(this.#durableIndex, index - 1)',
      '',
    ),
    directed: 'test/alone/raft/log.test.ts: goes back when durable entries are truncated',
  },
  {
    ...bug(
      'entries loaded in an earlier term are sent',
      'server/raft/replication.ts',
      'isCurrent && last !== undefined && s.log.matches(last)',
      'isCurrent && last !== undefined',
    ),
    directed: 'test/alone/raft/flow.test.ts: are not sent when another leader replaced them during the load',
  },
  {
    ...bug(
      'hard state taken for durable',
      'server/raft/state.ts',
      'return s.durable.currentTerm === s.currentTerm && s.durable.votedFor === s.votedFor',
      'return true',
    ),
    directed:
      'test/alone/raft/figure-8.test.ts: (d) n5 can still win with its entry of term 3, and overwrites entry 2 on every node',
  },
  {
    ...bug(
      'timestamps going back',
      'server/raft/replication.ts',
      'Math.max(unixMs, s.log.lastTimes.timestampMs)',
      'unixMs',
    ),
    directed:
      'test/alone/raft/cluster-time.test.ts: timestamps never decrease along the log, even when the wall clocks of its leaders do',
  },
  {
    ...bug(
      'cluster time begins again with each leader',
      'server/raft/leader.ts',
      'clusterTimeOffsetMs: s.log.lastTimes.clusterTimeMs - Math.floor(s.nowMs)',
      'clusterTimeOffsetMs: 0',
    ),
    directed: 'test/alone/raft/cluster-time.test.ts: continues under a new leader from the value in the last entry',
  },
  {
    ...bug(
      'wall clock taken for cluster time',
      'server/raft/replication.ts',
      'Math.min(Math.floor(s.nowMs) + role.clusterTimeOffsetMs, 2 ** 48 - 1)',
      'timestampMs',
    ),
    directed: 'test/alone/raft/cluster-time.test.ts: does not move with the wall clock',
  },
  // Reads
  {
    ...bug('read answered without a round', 'server/raft/reads.ts', 'round: needsRound ? role.round : 0', 'round: 0'),
    directed:
      'test/alone/raft/reads.test.ts: a leader answers a read when a quorum has answered a round that began after the read',
  },
  {
    ...bug(
      'read answered before the first commit of the term',
      'server/raft/reads.ts',
      'if (s.commitIndex < role.noopIndex) {',
      'if (s.commitIndex < 0) {',
    ),
    directed:
      'test/alone/raft/reads.test.ts: a new leader answers no read until it has committed an entry of its own term',
  },
  // Leadership
  {
    ...bugs('interrupted transfer blocks proposals after the next election', [
      [
        'server/raft/state.ts',
        'for (const read of s.role.reads) answerRead(s, read, null)',
        "for (const read of s.role.reads) answerRead(s, read, null)\n    if (s.role.transfer !== null) Reflect.set(s, 'interrupted', { ...s.role.transfer, deadlineMs: Infinity })",
      ],
      ['server/raft/leader.ts', 'transfer: null,', "transfer: Reflect.get(s, 'interrupted') ?? null,"],
    ]),
    directed:
      'test/alone/raft/elections/transfer.test.ts: a leader that is deposed during a transfer accepts proposals when it leads again',
  },
  // Leases
  {
    ...bug(
      'lease counted from the answer instead of the request',
      'server/raft/lease.ts',
      'sent.startedMs + leaseMs)',
      's.nowMs + leaseMs)',
    ),
    directed:
      'test/alone/raft/lease.test.ts: lasts from the start of an answered round for the promised time, less the drift of two clocks',
  },
  {
    ...bug('clock drift ignored by leases', 'server/raft/lease.ts', '* (1 - (2 * maxClockDriftPpm) / 1_000_000)', ''),
    directed:
      'test/alone/raft/lease.test.ts: lasts from the start of an answered round for the promised time, less the drift of two clocks',
  },
  {
    ...bug('lease promises ignored', 'server/raft/lease.ts', 'return s.nowMs < s.boundUntilMs', 'return s.nowMs < 0'),
    directed:
      'test/alone/raft/lease.test.ts: does not vote for an election timeout after the last request of the leader',
  },
  {
    ...bug('lease outlives a transfer', 'server/raft/transfer.ts', 'role.isLeaseGivenUp = true', ''),
    directed: 'test/alone/raft/lease.test.ts: gives up its lease when it sends TimeoutNow, for the rest of its term',
  },
  {
    ...bug(
      'lease held before the first commit of the term',
      'server/raft/lease.ts',
      'if (s.commitIndex < role.noopIndex) return null',
      '',
    ),
    directed: 'test/alone/raft/lease.test.ts: before the no-op of the term is committed',
  },
  {
    ...bug(
      'promises forgotten over a restart',
      'server/raft/lease.ts',
      'return nowMs + Math.max(promisedMs, electionTimeoutMinMs)',
      'return Number.NEGATIVE_INFINITY',
    ),
    directed: 'test/alone/raft/lease.test.ts: keeps promises from before the restart',
  },
  // Snapshots and what leaves the log (§7)
  {
    ...bugs('compacts past the snapshot', [
      [
        'server/raft/compaction.ts',
        's.snapshot.lastIncluded.index - (s.storage.isFull ? 0 : maxLogEntries)',
        's.commitIndex',
      ],
      ['server/storage/storage.ts', 'assert(through.index <= newest,', 'assert(through.index <= newest || true,'],
    ]),
    directed:
      'test/alone/raft/compaction.test.ts: a snapshot through entry 8 of 10 keeps the last maxLogEntries entries that it covers',
  },
  {
    ...bug(
      'log compacted while a follower receives a snapshot',
      'server/raft/compaction.ts',
      'smallestOf(snapshotsInTransfer(s)),',
      '',
    ),
    directed: 'test/alone/raft/compaction.test.ts: while a follower is being sent a snapshot',
  },
  {
    ...bug(
      'log compacted while a follower catches up',
      'server/raft/compaction.ts',
      'smallestOf(recoveringFollowers(s)),',
      '',
    ),
    directed: 'test/alone/raft/compaction.test.ts: after a follower has received a snapshot',
  },
  {
    ...bug(
      'install acknowledged before it is durable',
      'server/raft/install-snapshot.ts',
      's.outbox.sendAfterSave.push(success(s, from, 0, s.commitIndex, 0))',
      's.outbox.send.push(success(s, from, 0, s.commitIndex, 0))',
    ),
    directed:
      'test/alone/raft/install-snapshot.test.ts: the follower acknowledges neither the snapshot nor the entries after it',
  },
  {
    ...bug(
      'snapshot taken for durable at once',
      'server/raft/log.ts',
      'this.#durableIndex = Math.min(this.#durableIndex, commitIndex)',
      'this.#durableIndex = lastIncluded.index',
    ),
    directed: 'test/alone/raft/log.test.ts: keeps its old durable and held indexes until the save of the snapshot ends',
  },
  {
    ...bug(
      'snapshot installed although the log contains it',
      'server/raft/install-snapshot.ts',
      'if (!s.log.matches(lastIncluded)) {',
      'if (lastIncluded.index > 0) {',
    ),
    directed: 'test/alone/raft/install-snapshot.test.ts: and every entry through the snapshot is committed',
  },
  {
    ...bugs('snapshot installed that is older than the log', [
      ['server/raft/install-snapshot.ts', 'if (lastIncluded.index > s.commitIndex) {', 'if (lastIncluded.index > 0) {'],
      ['server/raft/log.ts', 'lastIncluded.index > commitIndex,', 'lastIncluded.index > 0,'],
    ]),
    directed: 'test/alone/raft/install-snapshot.test.ts: changes nothing, and is answered with the commit index',
  },
  {
    ...bug(
      'snapshot installed over a conflicting tail is offered again and again',
      'server/raft/term-runs.ts',
      'reset(base: EntryId): void {\n    this.#base = base',
      'reset(base: EntryId): void {\n    this.#base = { index: base.index, term: this.termAt(base.index) ?? base.term }',
    ),
    directed: 'test/alone/raft/install-snapshot.test.ts: conflicts there',
  },
  {
    ...bug(
      'snapshot ignored after a restart',
      'server/raft/raft.ts',
      'commitIndex: snapshot?.lastIncluded.index ?? 0',
      'commitIndex: base.index',
    ),
    directed:
      'test/alone/raft/compaction.test.ts: a cluster of one node compacts its log and restarts from its snapshot',
  },
  {
    ...bug(
      'cluster time of a snapshot forgotten',
      'server/raft/log.ts',
      'this.#lastTimes = timesOf(snapshot)\n    this.#configurations = [configuration]',
      'this.#configurations = [configuration]',
    ),
    directed: 'test/alone/raft/log.test.ts: is empty after the snapshot',
  },
  {
    ...bug(
      'older configuration kept over a snapshot',
      'server/raft/log.ts',
      'this.#lastTimes = timesOf(snapshot)\n    this.#configurations = [configuration]',
      'this.#lastTimes = timesOf(snapshot)',
    ),
    directed: 'test/alone/raft/install-snapshot.test.ts: replaces the configuration of the log, and is reported',
  },
  // Disks that fail
  {
    ...bug(
      'leader keeps leadership with a disk that hangs',
      'server/raft/storage.ts',
      'if (faster !== null) {',
      "if (faster === '') {",
    ),
    directed: 'test/alone/raft/storage.test.ts: hands over after half an election timeout to a voter that has saved…',
  },
  {
    ...bug(
      'leader gives up leadership although the other disks are as slow',
      'server/raft/storage.ts',
      'appendMs * writesOfElection <= waitedMs',
      'appendMs >= 0',
    ),
    directed: 'test/alone/raft/storage.test.ts: keeps leading while the followers are as slow…',
  },
  {
    ...bug(
      'elections end before slow disks have answered',
      'server/raft/election.ts',
      'role.electionDeadlineMs = s.nowMs + randomElectionTimeoutMs(options) + ',
      'void slowestMs * ',
    ),
    directed: 'test/alone/raft/storage.test.ts: elects a leader, which stays and commits…',
  },
  // Members without a vote
  bug(
    'even number of voters splits into two halves',
    'server/raft/confirmation.ts',
    'const majority = quorum(votes.length)',
    'const majority = Math.ceil(votes.length / 2)',
  ),
  bug(
    'voter counted twice for a commit',
    'server/raft/replication.ts',
    'const index = majorityReached(matched)',
    'const index = majorityReached(role.sources.size > 0 ? [...matched.slice(1), s.log.durableIndex] : matched)',
  ),
  bug(
    'member without a vote counts for a commit',
    'server/raft/replication.ts',
    'const matched = voters(s).map((id) =>',
    'const matched = [...new Set([...voters(s), ...role.progress.keys()])].map((id) =>',
  ),
  bug(
    'learner vouches for a read',
    'server/raft/reads.ts',
    'if (leader === null) answerRead(s, { readId, from: id }, null)',
    `if (leader !== null && !voters(s).includes(id)) answerRead(s, { readId, from: id }, s.commitIndex)
  else if (leader === null) answerRead(s, { readId, from: id }, null)`,
  ),
  ...withSessions([
    bug(
      'key expires early after an election',
      'server/raft/leader.ts',
      's.log.lastTimes.clusterTimeMs - Math.floor(s.nowMs)',
      's.log.lastTimes.clusterTimeMs - Math.floor(s.nowMs) + (s.log.lastTimes.clusterTimeMs > 20_000 ? 5000 : 0)',
    ),
  ]),
  ...inFleets([
    bug(
      'voter counted twice when it returns',
      'server/raft/membership.ts',
      'members: [...members.filter(isOther), change.member]',
      "members: [...members.filter(isOther), ...(hasDeparted(before, change.member.id) ? [0, 1].map(() => ({ ...change.member, role: 'voter' })) : [change.member])]",
    ),
  ]),
]
