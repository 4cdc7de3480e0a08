// The planted bugs of early commit, of reads by a pair, and of notices. See planted-bugs.ts.

import { bug, type PlantedBug } from './bug.ts'

const counts = 'test/sim/hops/slow/counts.test.ts'
const scenes = 'test/sim/hops/slow/early-commit.test.ts'
const ofRaft = 'test/alone/raft/early-commit.test.ts'
const ofNode = 'test/alone/node/whole/early-commit.test.ts'
const early = 'server/raft/early-commit.ts'
const follower = 'server/raft/append-entries.ts'
const notices = 'server/raft/notices.ts'
const reads = 'server/raft/reads.ts'

export const hopBugs: readonly PlantedBug[] = [
  // What the leader tells
  {
    ...bug(
      'entry told before it is durable',
      early,
      'role.toldIndex = s.log.durableIndex',
      'role.toldIndex = s.log.lastIndex',
    ),
    directed: `${ofRaft}: a leader tells of an entry only when`,
  },
  {
    ...bug('leader with leases tells', early, 'if (s.options.leaseReads) return', ''),
    directed: `${ofRaft}: a leader with leases tells nothing`,
  },
  {
    ...bug('leader of five voters tells', early, 'isMajorityWith(s, id) && ', ''),
    directed: `${ofRaft}: a leader tells only if the majority is two`,
  },
  {
    ...bug(
      'leader tells during a change of the members',
      early,
      'Math.max(role.noopIndex, s.log.configuration.index)',
      'role.noopIndex',
    ),
    directed: `${ofRaft}: a leader tells nothing before its newest configuration`,
  },
  {
    ...bug('leader tells while one voter is dead', early, 'others.every(', 'others.some('),
    directed: `${scenes}: when a node is killed`,
  },
  {
    ...bug('leader tells while a voter is silent', early, 'isHeard && ', ''),
    directed: `${scenes}: when a node falls silent`,
  },
  {
    ...bug('leader tells while a disk hangs', early, 'nowMs - progress.oldestSentMs', '0'),
    directed: `${scenes}: when a disk fails, and then another node`,
  },
  // What a follower commits
  {
    ...bug(
      'told entry committed before it is saved',
      early,
      'Math.min(toldIndex, s.log.durableIndex)',
      'Math.min(toldIndex, s.log.lastIndex)',
    ),
    directed: `${counts}: a follower whose disk hangs`,
  },
  {
    ...bug('entry of an earlier term committed early', early, ' || s.log.termAt(index) !== s.currentTerm', ''),
    directed: `${ofRaft}: a follower does not commit an entry of an earlier term`,
  },
  {
    ...bug('learner commits early', early, ' && isMajorityWith(s, leader)', ''),
    directed: `${ofRaft}: a follower commits early only if`,
  },
  {
    ...bug(
      'told index outlasts its term',
      'server/raft/state.ts',
      'toldIndex: 0',
      "toldIndex: 'toldIndex' in s.role ? s.role.toldIndex : 0",
    ),
    directed: `${ofRaft}: a follower forgets what it was told`,
  },
  // What must include the told entries
  {
    ...bug('read ignores the told index', reads, 'maxCommitIndex(s, role)', 's.commitIndex'),
    directed: `${scenes}: a read through one follower sees`,
  },
  {
    ...bug(
      'node confirmed without the told entries',
      follower,
      'Math.max(message.leaderCommit, toldIndex)',
      'message.leaderCommit',
    ),
    directed: `${scenes}: a follower whose disk goes back`,
  },
  {
    ...bug(
      'repair ignores the told index',
      'server/node/application/application-changes.ts',
      'raft.maxCommitIndex',
      'store.appliedIndex',
    ),
    directed: `${ofNode}: a repair clears the results`,
  },
  {
    ...bug(
      'skip refuses a told command',
      'server/node/writes/skipping.ts',
      'if (index > store.appliedIndex) await',
      'if (false) await',
    ),
    directed: `${ofNode}: a leader does not refuse to skip`,
  },
  // Reads by a pair
  {
    ...bug('read by a pair that is not a majority', reads, '!isMajorityWith(s, from)', 'from === s.options.id'),
    directed: `${counts}: a read keeps its hops`,
  },
  // Notices
  {
    ...bug('told index taken for a sent commit', notices, 'Math.min(sentToldIndex, matchIndex)', 'sentToldIndex'),
    directed: `${counts}: a follower whose disk hangs`,
  },
  {
    ...bug('notice waits for a tick', notices, '!progress.isPatient || ', ''),
    directed: `${counts}: a command for the hooks of another machine`,
  },
]
