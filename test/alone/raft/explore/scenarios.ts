// The scenarios of the exhaustive search. Each names planted bugs that it finds, which proves that it can fail.
// `maxStates` is about twice the number of states, so that an ordinary change of the core needs no new limit.

import type { Allowance, Command } from './cluster.ts'
import type { Invariant } from './invariants.ts'
import type { Search } from './search.ts'

export interface Scenario extends Search {
  /** The other scenarios together take about a minute, and also run in `npm run test:slow`. */
  readonly isOnlyInSoak?: true
  /** Names of planted bugs, each with the invariant that it breaks first. */
  readonly finds: Readonly<Record<string, Invariant>>
}

const twoLeaders = 'a term has at most one leader'
const leaderLacks = 'a leader has every committed entry'
const commitsDiffer = 'all nodes commit the same entries'
const staleRead = 'a read is never stale'
const logsDiffer = 'the logs of all nodes match'
const powerCut = 'a committed entry survives a power cut'

const once = (at: string, ...actions: Allowance['actions']): Allowance => ({ times: 1, at, actions })
const twice = (at: string, ...actions: Allowance['actions']): Allowance => ({ times: 2, at, actions })

/** Node a leads term 1, and all these nodes have caught up. */
const ledBy = (nodes: string): Command[] => [
  ['a', 'timeout'],
  ['settle', nodes],
  ['a', 'heartbeat'],
  ['settle', nodes],
]
/** Entry 2 is committed, and c lacks it. */
const laggingC: Command[] = [...ledBy('abc'), ['a', 'propose'], ['settle', 'ab'], ['lose all messages']]
/** Node a still leads term 1, and b leads term 2. Each has an entry 2 that no other node has. */
const rivalLeaders: Command[] = [
  ...ledBy('abc'),
  ['a', 'propose'],
  ['settle', 'a'],
  ['lose all messages'],
  ['b', 'timeout'],
  ['c', 'receive', 'b'],
  ['b', 'receive', 'c'],
  ['lose all messages'],
]

const three = { voters: 'abc', start: ledBy('abc') }
const four = { voters: 'abcd', start: ledBy('abcd') }
const twoAndLearner = { ...three, voters: 'ab', learners: 'c' }
const threeAndLearner = { ...four, voters: 'abc', learners: 'd' }

export const scenarios: Readonly<Record<string, Scenario>> = {
  'writes and a crash': {
    ...three,
    slowDisks: 'abc',
    budget: [twice('a', 'propose'), once('ab', 'crash')],
    maxStates: 1_400_000,
    finds: {
      'ack before it is synced': powerCut,
      'entry told before it is durable': powerCut,
      'told entry committed before it is saved': powerCut,
    },
  },
  'reads through a follower during an election': {
    ...three,
    slowDisks: 'b',
    budget: [once('a', 'propose'), once('bc', 'read'), once('c', 'timeout')],
    maxStates: 1_700_000,
    isOnlyInSoak: true,
    finds: { 'read ignores the told index': staleRead },
  },
  'a crash, a torn save or a reboot during an election': {
    ...three,
    slowDisks: 'ab',
    budget: [once('a', 'propose'), once('ab', 'crash', 'tear', 'reboot'), once('c', 'timeout')],
    maxStates: 2_100_000,
    isOnlyInSoak: true,
    finds: { 'leader counts what it has not synced': powerCut },
  },
  'two candidates and a voter that crashes': {
    ...three,
    slowDisks: 'a',
    start: [],
    budget: [once('b', 'timeout'), once('c', 'timeout'), once('a', 'crash')],
    maxStates: 1_900_000,
    finds: { 'vote before it is saved': twoLeaders, 'a second vote in one term': twoLeaders },
  },
  'a repeated message': {
    ...three,
    slowDisks: 'ab',
    budget: [once('a', 'propose'), once('abc', 'read'), once('abc', 'repeat')],
    maxStates: 280_000,
    finds: { 'read ignores the told index': staleRead },
  },
  'reads during a leadership transfer': {
    ...three,
    budget: [once('a', 'propose'), once('ac', 'read'), once('a', 'transfer b', 'abdicate')],
    maxStates: 2_300_000,
    isOnlyInSoak: true,
    finds: { 'read answered without a round': staleRead },
  },
  'pre-votes after lost connections': {
    ...three,
    hasPreVote: true,
    budget: [once('a', 'propose'), twice('bc', 'disconnect a')],
    maxStates: 1_300_000,
    isOnlyInSoak: true,
    finds: { 'up-to-date check missing': leaderLacks },
  },
  'a new connection to a follower': {
    ...three,
    slowDisks: 'c',
    budget: [once('a', 'propose'), once('a', 'reconnect b'), once('c', 'timeout')],
    maxStates: 1_400_000,
    isOnlyInSoak: true,
    finds: { 'told index outlasts its term': powerCut },
  },
  'a snapshot for a follower that crashes': {
    ...three,
    slowDisks: 'c',
    start: laggingC,
    budget: [once('a', 'compact'), once('a', 'heartbeat'), once('a', 'propose'), once('c', 'crash')],
    maxStates: 170_000,
    finds: { 'received snapshot not saved': commitsDiffer },
  },
  'Figure 8 of the paper': {
    ...three,
    start: rivalLeaders,
    entriesPerMessage: 1,
    budget: [once('a', 'abdicate'), twice('a', 'timeout')],
    maxStates: 10_000,
    finds: { 'older term committed by counting': powerCut },
  },
  'a former leader with a conflicting entry': {
    ...three,
    slowDisks: 'a',
    start: rivalLeaders,
    budget: [once('b', 'heartbeat'), once('b', 'propose'), once('b', 'reconnect a')],
    maxStates: 99_000,
    finds: {
      'prevLogTerm unchecked': logsDiffer,
      'commitIndex beyond the last new entry': commitsDiffer,
      'durable mark kept over a truncation': powerCut,
    },
  },
  'a disk that goes back': {
    ...three,
    start: [...ledBy('abc'), ['a', 'copy'], ['b', 'copy']],
    budget: [once('a', 'propose'), once('ab', 'revert'), once('a', 'reconnect b'), once('c', 'timeout')],
    maxStates: 2_900_000,
    isOnlyInSoak: true,
    finds: { 'bare majority wins after a boot': leaderLacks, 'node confirmed without the told entries': powerCut },
  },
  'from two voters to three': {
    ...twoAndLearner,
    slowDisks: 'ac',
    budget: [once('a', 'promote c'), once('a', 'propose'), once('c', 'read')],
    maxStates: 1_200_000,
    isOnlyInSoak: true,
    finds: { 'entry told before it is durable': powerCut },
  },
  'from three voters to two': {
    ...three,
    slowDisks: 'ab',
    budget: [once('a', 'remove c'), once('a', 'propose'), once('b', 'read')],
    maxStates: 43_000,
    finds: { 'quorum off by one in even clusters': powerCut },
  },
  'a leader that demotes itself': {
    ...three,
    slowDisks: 'b',
    budget: [once('a', 'demote a'), once('a', 'propose')],
    maxStates: 180_000,
    finds: { 'ack before it is synced': powerCut },
  },
  'from three voters to four': {
    ...threeAndLearner,
    slowDisks: 'b',
    budget: [once('a', 'promote d'), once('a', 'propose')],
    maxStates: 370_000,
    finds: { 'quorum off by one in even clusters': powerCut },
  },
  'a read between three voters and four': {
    ...threeAndLearner,
    start: [...ledBy('abcd'), ['a', 'propose'], ['settle', 'ad']],
    budget: [once('a', 'promote d'), once('b', 'read')],
    maxStates: 6_700_000,
    isOnlyInSoak: true,
    finds: { 'read ignores the told index': staleRead },
  },
  'from four voters to three': {
    ...four,
    slowDisks: 'a',
    budget: [once('a', 'remove d'), once('a', 'propose'), once('b', 'read')],
    maxStates: 1_500_000,
    isOnlyInSoak: true,
    finds: { 'read ignores the told index': staleRead },
  },
  'a read through a learner during an election': {
    ...threeAndLearner,
    budget: [once('d', 'read'), once('b', 'timeout')],
    maxStates: 1_100_000,
    isOnlyInSoak: true,
    finds: { 'read by a pair that is not a majority': staleRead, 'learner vouches for a read': staleRead },
  },
  'an election between two voters and three': {
    ...twoAndLearner,
    budget: [once('a', 'promote c'), once('ac', 'read'), once('bc', 'timeout')],
    maxStates: 920_000,
    isOnlyInSoak: true,
    finds: { 'read answered before the first commit of the term': staleRead },
  },
  'an election between three voters and two': {
    ...three,
    budget: [once('a', 'demote a', 'remove c'), once('ab', 'read'), once('bc', 'timeout')],
    maxStates: 1_600_000,
    isOnlyInSoak: true,
    finds: { 'read answered without a round': staleRead },
  },
  'an election between three voters and four': {
    ...threeAndLearner,
    budget: [once('a', 'promote d'), once('b', 'timeout')],
    maxStates: 1_500_000,
    isOnlyInSoak: true,
    finds: { 'quorum off by one in even clusters': powerCut },
  },
  'an election between four voters and three': {
    ...four,
    budget: [once('a', 'remove d'), once('d', 'read'), once('b', 'timeout')],
    maxStates: 2_100_000,
    isOnlyInSoak: true,
    finds: { 'read by a pair that is not a majority': staleRead },
  },
  'two changes of the members in a row': {
    ...three,
    slowDisks: 'ab',
    budget: [once('a', 'remove c'), once('a', 'remove b')],
    maxStates: 10_000,
    finds: { 'two changes of the members at once': powerCut },
  },
  'two leaders that change the members': {
    ...four,
    budget: [once('a', 'remove d'), once('b', 'timeout'), once('b', 'heartbeat'), once('b', 'remove a')],
    maxStates: 4_600_000,
    isOnlyInSoak: true,
    finds: { 'members changed before the first commit of the term': powerCut },
  },
  'messages that overtake each other': {
    ...three,
    budget: [twice('a', 'propose'), twice('b', 'repeat')],
    maxStates: 760_000,
    isOnlyInSoak: true,
    finds: { 'committed entry truncated': powerCut },
  },
}
