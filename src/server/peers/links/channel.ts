// Two nodes keep two links in each direction. Nothing can overtake bytes that the kernel has accepted, so bulk traffic
// has its own link. Heartbeats and answers never wait for snapshots or forwarded commands. A message on the wrong link
// ends that link.

import type { PeerMessage } from '../../node/peer-messages.ts'

export const channels = ['consensus', 'bulk'] as const

export type LinkChannel = (typeof channels)[number]

/**
 * AppendEntries can be large too, but followers need heartbeats and entries in order. Raft limits how many are in
 * flight.
 */
const bulkTypes: ReadonlySet<PeerMessage['type']> = new Set([
  'SnapshotChunk',
  'ForwardedProposals',
  'ResultsResponse',
  'HashesResponse',
])

export function channelOf(type: PeerMessage['type']): LinkChannel {
  return bulkTypes.has(type) ? 'bulk' : 'consensus'
}

/** Limits of one link: the largest frame, and how much may wait to be sent. */
export interface ChannelLimits {
  readonly maxFrameBytes: number
  readonly maxQueueBytes: number
  /**
   * What a full queue drops. `oldest`: later messages replace them. `newest`: later messages are useless without the
   * earlier ones.
   */
  readonly dropsPastQueue: 'oldest' | 'newest'
}
