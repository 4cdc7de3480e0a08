// Type number of each message on the wire. A number is never used again for another message.

import type { PeerMessage } from '../../node/peer-messages.ts'
import type { NodeId } from '../../raft/entry.ts'

export const messageTypes = {
  RequestPreVote: 10,
  RequestPreVoteResponse: 11,
  RequestVote: 12,
  RequestVoteResponse: 13,
  AppendEntries: 14,
  AppendEntriesResponse: 15,
  TimeoutNow: 16,
  ReadIndexRequest: 17,
  ReadIndexResponse: 18,
  ForwardedProposals: 19,
  ForwardRefused: 20,
  SnapshotOffer: 21,
  SnapshotChunk: 22,
  SnapshotAck: 23,
  ForwardRepeated: 24,
  ResultsRequest: 25,
  ResultsResponse: 26,
  CommandStateRequest: 27,
  CommandStateResponse: 28,
  MemberReport: 29,
  MembersRequest: 30,
  MembersResponse: 31,
  FetchEntries: 32,
  CommittedEntries: 33,
  RelayedReports: 34,
  HashesRequest: 35,
  HashesResponse: 36,
  QuoteRequest: 37,
  QuoteResponse: 38,
} as const satisfies Record<PeerMessage['type'], number>

const typeNames = new Map(
  Object.entries(messageTypes).map(([name, type]) => [type as number, name as PeerMessage['type']]),
)

/** Undefined when no message has this type. */
export function messageTypeName(type: number): PeerMessage['type'] | undefined {
  return typeNames.get(type)
}

/** Sender and receiver of a message. They are not sent, because the handshake has named them. */
export interface Ends {
  readonly from: NodeId
  readonly to: NodeId
}
