// Generates valid messages between nodes.

import { membershipErrorCodes } from '../../../src/server/base/errors.ts'
import type { CommandState } from '../../../src/server/node/contract.ts'
import type { ForwardedProposal, ForwardRefused, PeerMessage } from '../../../src/server/node/peer-messages.ts'
import { maxUint48 } from '../../../src/server/peers/wire/header.ts'
import type { AppendEntries } from '../../../src/server/raft/messages.ts'
import { entry } from '../../tools/entries.ts'
import { fc } from '../../tools/fast-check.ts'

const uint48 = fc.nat({ max: 2 ** 31 - 1 }).map((n) => (n % 2 === 0 ? n : maxUint48 - n))
const uint32 = fc.nat({ max: 2 ** 31 - 1 }).map((n) => (n % 2 === 0 ? n : 2 ** 32 - 1 - n))
const natural = fc.oneof(fc.nat(300), uint48)
const entryId = fc.record({ term: natural, index: natural })
const envelope = { from: fc.constant('a'), to: fc.constant('b'), term: natural }
const payload = fc.uint8Array({ maxLength: 50 })
const json = fc.jsonValue({ maxDepth: 2 }).map((value) => new TextEncoder().encode(JSON.stringify(value)))

function of<Type extends PeerMessage['type']>(type: Type): fc.Arbitrary<Type> {
  return fc.constant(type)
}

const appendEntries = fc
  .record({
    index: fc.nat(2 ** 40),
    term: fc.nat(2 ** 40),
    payloads: fc.array(payload, { maxLength: 5 }),
    round: natural,
    early: fc.option(fc.record({ toldIndex: natural, isNotice: fc.boolean() })),
  })
  .map(({ index, term, payloads, round, early }): AppendEntries => {
    const entries = payloads.map((bytes, i) => entry({ term, index: index + 1 + i, kind: 'bytes', payload: bytes }))
    return {
      type: 'AppendEntries',
      from: 'a',
      to: 'b',
      term,
      prev: { term, index },
      entries: early?.isNotice ? [] : entries,
      leaderCommit: index,
      round,
      ...early,
    }
  })

const attribute = fc.option(
  fc.string({
    unit: fc.integer({ min: 0x21, max: 0x7e }).map((code) => String.fromCharCode(code)),
    minLength: 1,
    maxLength: 255,
  }),
)
const proposal: fc.Arbitrary<ForwardedProposal> = fc.oneof(
  fc.record({
    sequence: uint48,
    kind: fc.constant('bytes' as const),
    key: attribute,
    traceparent: attribute,
    payload,
  }),
  fc.record({
    sequence: uint48,
    kind: fc.constant('json' as const),
    key: attribute,
    traceparent: attribute,
    payload: json,
  }),
  fc.record({
    sequence: uint48,
    kind: fc.constant('store' as const),
    key: attribute,
    traceparent: attribute,
    payload,
  }),
)
const name = fc.string({ minLength: 1, maxLength: 64 })
/** A duration or a size that need not be a whole number. */
const amount = fc.double({ min: 0, max: 2 ** 60, noNaN: true }).map((n) => n + 0)
const place = natural.map((n) => Math.max(n, 1))

const version = fc.integer({ min: 1, max: 2 ** 31 - 1 })

/** What a member says about itself. */
const said = {
  unixMs: uint48,
  report: fc.record({
    version: name,
    settings: fc.dictionary(name, name, { maxKeys: 3, noNullPrototype: true }),
    roleMs: amount,
    zone: name,
    source: fc.option(name),
    instance: fc.record({
      machine: fc.option(fc.record({ version, deterministic: fc.boolean(), digest: fc.boolean() })),
      machineProblem: fc.option(fc.string()),
      knownVersion: fc.option(version),
      digest: fc.option(fc.record({ index: uint48, version, digest: fc.option(uint32), problem: fc.option(name) })),
      repair: fc.option(fc.record({ index: uint48, step: fc.constantFrom('waiting', 'done', 'failed'), detail: name })),
      comparison: fc.constantFrom('on', 'no-results', 'only-null', 'off', 'failed'),
      sharedIndex: uint48,
      pastDifference: fc.option(fc.record({ index: uint48, isStopped: fc.boolean() })),
      dissent: fc.option(
        fc.record({ index: uint48, others: fc.array(name, { maxLength: 2 }), isOutvoted: fc.boolean() }),
      ),
    }),
    leader: fc.option(name),
    leaderAddress: fc.option(name),
    unreached: fc.array(fc.record({ id: name, refusal: fc.option(fc.string()) }), { maxLength: 2 }),
    otherCluster: fc.option(
      fc.record({
        id: fc.string(),
        peerAddress: fc.string(),
        digest: fc.string(),
        after: fc.record({ index: uint48, term: uint48 }),
        voters: uint48,
        configurationIndex: uint48,
        hasQuorum: fc.boolean(),
      }),
    ),
    disk: fc.record({
      isStalled: fc.boolean(),
      isFull: fc.boolean(),
      syncMs: fc.option(amount),
      room: fc.option(fc.record({ freeBytes: amount, totalBytes: amount })),
    }),
    application: fc.option(
      fc.record({
        appliedIndex: uint48,
        lagMs: fc.option(amount),
        unanswered: fc.option(fc.record({ index: fc.option(uint48), forMs: amount })),
        blocked: fc.option(fc.string()),
        warning: fc.option(fc.string()),
        rejected: fc.option(fc.record({ index: uint48, reason: fc.string() })),
      }),
    ),
  }),
  progress: fc.array(
    fc.record({
      id: name,
      matchIndex: fc.option(uint48),
      lag: fc.option(uint48),
      lagMs: fc.option(amount),
      snapshotPercent: fc.option(fc.nat(100)),
    }),
    { maxLength: 3 },
  ),
}

/** Valid messages from a to b, by type. */
function votes(type: 'RequestPreVoteResponse' | 'RequestVoteResponse'): fc.Arbitrary<PeerMessage> {
  const vote = { type: of(type), ...envelope, voteGranted: fc.boolean() }
  return fc.oneof(fc.record(vote), fc.record({ ...vote, isUnconfirmed: fc.constant(true as const) }))
}

export const messages: Readonly<Record<PeerMessage['type'], fc.Arbitrary<PeerMessage>>> = {
  RequestPreVote: fc.record({ type: of('RequestPreVote'), ...envelope, lastEntry: entryId }),
  RequestPreVoteResponse: votes('RequestPreVoteResponse'),
  RequestVote: fc.record({
    type: of('RequestVote'),
    ...envelope,
    lastEntry: entryId,
    leadershipTransfer: fc.boolean(),
  }),
  RequestVoteResponse: votes('RequestVoteResponse'),
  AppendEntries: appendEntries,
  AppendEntriesResponse: fc.oneof(
    fc
      .record({
        type: of('AppendEntriesResponse'),
        ...envelope,
        round: natural,
        leaseMs: uint32,
        isStorageFull: fc.boolean(),
        success: fc.constant(true as const),
        matchIndex: natural,
      })
      .chain((answer) => fc.constantFrom(answer, { ...answer, isPatient: true as const })),
    fc.record({
      type: of('AppendEntriesResponse'),
      ...envelope,
      round: natural,
      leaseMs: uint32,
      isStorageFull: fc.boolean(),
      success: fc.constant(false as const),
      rejectedIndex: natural,
      hint: entryId,
    }),
  ),
  TimeoutNow: fc.record({ type: of('TimeoutNow'), ...envelope }),
  ReadIndexRequest: fc.record({ type: of('ReadIndexRequest'), ...envelope, readId: natural }),
  ReadIndexResponse: fc.record({
    type: of('ReadIndexResponse'),
    ...envelope,
    readId: natural,
    index: fc.oneof(natural, fc.constant(null)),
  }),
  ForwardedProposals: fc.record({
    type: of('ForwardedProposals'),
    ...envelope,
    origin: uint48,
    proposals: fc.array(proposal, { maxLength: 5 }),
  }),
  ForwardRefused: fc.record({
    type: of('ForwardRefused'),
    ...envelope,
    origin: uint48,
    sequences: fc.array(uint48, { maxLength: 5 }),
    reason: fc.constantFrom<ForwardRefused['reason'][]>('not-leader', 'transferring', 'tail-full', 'storage-full'),
  }),
  ForwardRepeated: fc.record({
    type: of('ForwardRepeated'),
    ...envelope,
    origin: uint48,
    repeats: fc.array(fc.record({ sequence: uint48, first: fc.option(fc.record({ term: place, index: place })) }), {
      maxLength: 5,
    }),
  }),
  CommandStateRequest: fc.record({ type: of('CommandStateRequest'), ...envelope, index: natural, heldAt: natural }),
  CommandStateResponse: fc.record({
    type: of('CommandStateResponse'),
    ...envelope,
    heldAt: natural,
    state: fc.constantFrom<CommandState[]>('applied', 'rejected', 'waiting', 'no-application', 'unknown'),
  }),
  HashesRequest: fc.record({ type: of('HashesRequest'), ...envelope, after: natural, through: natural }),
  HashesResponse: fc.record({
    type: of('HashesResponse'),
    ...envelope,
    after: natural,
    through: natural,
    bytes: payload,
  }),
  QuoteRequest: fc.record({ type: of('QuoteRequest'), ...envelope, index: natural }),
  QuoteResponse: fc.record({
    type: of('QuoteResponse'),
    ...envelope,
    index: natural,
    quote: fc.record({ result: fc.option(fc.string()), before: fc.option(fc.string()) }),
  }),
  MemberReport: fc.record({
    type: of('MemberReport'),
    ...envelope,
    ...said,
  }),
  RelayedReports: fc.record({
    type: of('RelayedReports'),
    ...envelope,
    reports: fc.array(fc.record({ id: name, ageMs: amount, appUrl: fc.option(name), ...said }), { maxLength: 2 }),
  }),
  FetchEntries: fc.record({
    type: of('FetchEntries'),
    ...envelope,
    fetchId: natural,
    commitIndex: natural,
    lastEntry: entryId,
    leader: fc.option(name),
    isEager: fc.boolean(),
  }),
  CommittedEntries: fc
    .tuple(appendEntries, fc.record({ sendsSnapshot: fc.boolean(), leader: fc.option(name) }))
    .map(([{ round: fetchId, toldIndex: _, isNotice: __, ...common }, own]) => ({
      ...common,
      ...own,
      type: 'CommittedEntries',
      fetchId,
    })),
  MembersRequest: fc.record({
    type: of('MembersRequest'),
    ...envelope,
    requestId: uint48,
    timeoutMs: fc.nat(60_000),
    order: fc.oneof(
      fc.record({
        kind: fc.constant('join' as const),
        newcomer: fc.record({ name, incarnation: name, peerAddress: name }),
      }),
      fc.record({
        kind: fc.constant('change' as const),
        change: fc.oneof(
          fc.record({ kind: fc.constant('add' as const), peerAddress: name, isForced: fc.boolean() }),
          fc.record({ kind: fc.constantFrom('remove' as const, 'promote' as const, 'demote' as const), name }),
          fc.record({ kind: fc.constant('voters' as const), maxVoters: fc.constantFrom(3, 5, 7, 9) }),
        ),
        id: fc.option(name),
        isDryRun: fc.boolean(),
      }),
    ),
  }),
  MembersResponse: fc.record({
    type: of('MembersResponse'),
    ...envelope,
    requestId: uint48,
    answer: fc.oneof(
      fc.record({
        kind: fc.constant('changed' as const),
        index: uint48,
        members: fc.array(
          fc.record({
            id: name,
            peerAddress: name,
            role: fc.constantFrom('voter' as const, 'learner' as const, 'joining' as const),
          }),
        ),
        tolerance: fc.record({ before: fc.nat(9), during: fc.nat(9), after: fc.nat(9) }),
      }),
      fc.record({
        kind: fc.constant('refused' as const),
        code: fc.constantFrom(...membershipErrorCodes),
        message: name,
      }),
    ),
  }),
  ResultsRequest: fc.record({ type: of('ResultsRequest'), ...envelope, indexes: fc.array(place, { maxLength: 5 }) }),
  ResultsResponse: fc.record({
    type: of('ResultsResponse'),
    ...envelope,
    results: fc.array(
      fc.record({ index: place, resultJson: fc.jsonValue({ maxDepth: 2 }).map((value) => JSON.stringify(value)) }),
      { maxLength: 5 },
    ),
  }),
  SnapshotOffer: fc.record({
    type: of('SnapshotOffer'),
    ...envelope,
    file: fc.record({ lastIncluded: entryId, sizeBytes: uint48, checksum: uint32 }),
  }),
  SnapshotChunk: fc.record({
    type: of('SnapshotChunk'),
    ...envelope,
    lastIncluded: entryId,
    offset: uint48,
    bytes: payload,
  }),
  SnapshotAck: fc.record({ type: of('SnapshotAck'), ...envelope, lastIncluded: entryId, offset: uint48 }),
}

export const anyMessage = fc.oneof(...Object.values(messages))
