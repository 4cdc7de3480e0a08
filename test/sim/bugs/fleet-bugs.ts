// The planted bugs of members without a vote, and of the choice of voters. See planted-bugs.ts.

import { bug, bugs, type PlantedBug } from './bug.ts'

const relaysItsWholeLog = [
  [
    'node/standby/relay.ts',
    '!needsSnapshot && index < raft.commitIndex',
    '!needsSnapshot && index < raft.log.durableIndex',
  ],
  [
    'node/standby/relay.ts',
    'const { currentTerm: term, commitIndex } = raft',
    'const term = raft.currentTerm, commitIndex = raft.log.durableIndex',
  ],
] as const

/** Short histories reach these, because they have members that stand by. */
const short: readonly PlantedBug[] = [
  bug(
    'even number of voters splits into two halves',
    'raft/election.ts',
    'const needed = quorum(ids.length)',
    'const needed = Math.ceil(ids.length / 2)',
  ),
  bug(
    'voter counted twice for a commit',
    'raft/replication.ts',
    'const index = majorityReached(matched)',
    'const index = majorityReached(role.sources.size > 0 ? [...matched.slice(1), s.log.durableIndex] : matched)',
  ),
  bug(
    'member without a vote counts for a commit',
    'raft/replication.ts',
    'const matched = voters(s).map((id) =>',
    'const matched = [...new Set([...voters(s), ...role.progress.keys()])].map((id) =>',
  ),
  bug(
    'learner vouches for a read',
    'raft/reads.ts',
    'if (leader === null) answerRead(s, { readId, from: id }, null)',
    `if (leader !== null && !voters(s).includes(id)) answerRead(s, { readId, from: id }, s.commitIndex)
  else if (leader === null) answerRead(s, { readId, from: id }, null)`,
  ),
  bugs('relay passes on uncommitted entries', relaysItsWholeLog),
]

const ofFleets: readonly PlantedBug[] = [
  bug(
    'even number of voters stays',
    'node/members/voter-plan.ts',
    'possible % 2 === 1 ? possible : possible - 1',
    'possible',
  ),
  bug(
    'voter counted twice when it returns',
    'raft/membership.ts',
    'members: [...members.filter(isOther), change.member]',
    "members: [...members.filter(isOther), ...(hasDeparted(before, change.member.id) ? [0, 1].map(() => ({ ...change.member, role: 'voter' })) : [change.member])]",
  ),
  bug(
    'successor comes before the lost voter goes',
    'node/members/voter-plan.ts',
    '(voters.length > wanted || promote !== null)) return standBy',
    '(voters.length > wanted || promote !== null)) return voters.length > wanted ? standBy : promote',
  ),
  bug('voters stay in one zone', 'node/members/voter-plan.ts', 'voter.zone === zone', 'true'),
  bug('lost member never leaves the list', 'node/members/voter-plan.ts', 'unixMs - lostAtMs >= forgetAfterMs', 'false'),
  bug('departed member never returns', 'node/members/rivals.ts', 'this.#readmit(peerAddress)\n', '{}\n'),
  bug('relay sends no snapshot', 'node/standby/relay.ts', 'this.#snapshots.relay(id)', '{}'),
]

export const fleetBugs: readonly PlantedBug[] = [...short, ...ofFleets.map((each) => ({ ...each, needsFleet: true }))]
