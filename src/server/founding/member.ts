// What a member answers to a node that looks for the cluster.

import { messageOf } from '../base/errors.ts'
import type { Joined, Newcomer } from '../node/peer-messages.ts'
import type { ClusterState } from '../node/ports.ts'
import type { Introduction, NodeAnswer } from '../peers/introductions/introduction.ts'
import type { Identity } from '../storage/small-files/metafile.ts'

/**
 * `cluster` returns null before the node has started. `join` adds a node to the cluster. It rejects with an Error whose
 * message says why this is not possible now.
 */
export function answerAsMember(
  identity: Identity,
  cluster: () => ClusterState | null,
  join: (newcomer: Newcomer) => Promise<Joined>,
): (introduction: Introduction) => Promise<NodeAnswer> {
  const { nodeId: id, foundingDigest: digest, foundingConfiguration: configuration, founders, after } = identity
  const member = () => {
    return { type: 'member', id, founding: { digest, configuration, founders, after }, cluster: cluster() } as const
  }
  return async ({ wantsToJoin, name, incarnation, peerAddress }) => {
    if (!wantsToJoin) return { ...member(), joined: null, refusal: null }
    try {
      const joined = await join({ name, incarnation, peerAddress })
      return { ...member(), joined, refusal: null }
    } catch (error) {
      return { ...member(), joined: null, refusal: messageOf(error) }
    }
  }
}
