// Decides from other nodes' answers whether `restore` or `recover` may begin a new cluster. It does no I/O, so that it
// can be simulated.

import type { Heard } from '../founding/judge.ts'
import { latestOf } from '../raft/beginning.ts'
import { nodeName } from '../raft/configuration.ts'
import type { EntryId } from '../raft/entry.ts'

/** `unclear`: something accepts connections at the address, but did not answer the question. */
export type Asked = Heard | { readonly type: 'unclear'; readonly why: string }

export interface Others {
  /** Why no new cluster should begin, as sentences. Empty when nothing speaks against it. */
  readonly objections: readonly string[]
  /** The highest index and term in the data to restore and in other nodes' answers. A new cluster begins after them. */
  readonly last: EntryId
}

/**
 * Collects objections to a new cluster from the other nodes' answers, which `asked` holds by address. `last` is the
 * last entry of the data to restore.
 */
export function considerOthers(last: EntryId, asked: ReadonlyMap<string, Asked>): Others {
  const objections: string[] = []
  let latest = last
  for (const [address, answer] of asked) {
    const objection = objectionOf(last, address, answer)
    if (objection !== null) objections.push(objection)
    if (answer.type !== 'member') continue
    latest = latestOf(latestOf(latest, answer.founding.after), answer.cluster?.last ?? last)
  }
  return { objections, last: latest }
}

/** Returns why one node's answer speaks against beginning a new cluster, or null. */
function objectionOf(own: EntryId, address: string, answer: Asked): string | null {
  switch (answer.type) {
    case 'silent':
    case 'waiting':
      return null
    case 'unclear':
      return `A node runs at ${address}, but does not say whether it has a cluster: ${answer.why}.`
    case 'member': {
      const member = `${nodeName(answer.id)} at ${address}`
      const { cluster } = answer
      if (cluster === null) return `${member} is a member of a cluster, and does not say whether it has a majority.`
      if (cluster.hasQuorum)
        return `${member} belongs to a cluster that has a majority. To join it, run \`raft-sidecar reset\` on this node. To replace it, first stop all its nodes.`
      const { last } = cluster
      if (last === null) return `${member} runs, and does not say how far its data reaches.`
      const isNewer = last.term > own.term || (last.term === own.term && last.index > own.index)
      if (!isNewer) return null
      return `${member} has no majority, but newer data, through entry ${last.index} of term ${last.term}. To keep that data, stop it, and recover from its data directory instead. To go back to an earlier state, stop it, and repeat this command.`
    }
    default:
      return answer satisfies never
  }
}
