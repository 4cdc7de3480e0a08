// The first start of a node, as in src/server/sidecar/first-start.ts: the production code asks the addresses in MEMBERS
// until the node has found its cluster, or may found it.

import { formatAddress } from '../../../src/server/config/address.ts'
import { emptyState } from '../../../src/server/founding/empty-state.ts'
import { answerAsMember } from '../../../src/server/founding/member.ts'
import { ClusterSearch } from '../../../src/server/founding/search.ts'
import type { Clock } from '../../../src/server/node/ports.ts'
import type { Introduction, NodeAnswer } from '../../../src/server/peers/introductions/introduction.ts'
import type { Configuration } from '../../../src/server/raft/configuration.ts'
import { prepareLog, type WantedIdentity } from '../../../src/server/storage/directory/open-directory.ts'
import type { Disk } from '../../../src/server/storage/disk/disk.ts'
import type { Identity } from '../../../src/server/storage/small-files/metafile.ts'
import { joinOnlyName, NewcomerFile } from '../../../src/server/storage/small-files/newcomer-file.ts'
import type { Owner, World } from '../world/world.ts'
import { clusterName, segmentBytes } from './machine.ts'
import { randomId } from './random-id.ts'
import type { Cluster, Truth } from './truth.ts'
import type { Host, Wires } from './wires.ts'

export interface FirstStartOptions {
  readonly world: World
  readonly wires: Wires
  readonly truth: Truth
  readonly place: { readonly machine: string; readonly owner: Owner; readonly address: string }
  readonly disk: Disk
  readonly directory: string
  /** NODE_ID. */
  readonly name: string
  readonly members: Configuration
  readonly clock: Clock
  readonly random: () => number
}

export class FirstStart {
  readonly identity: WantedIdentity
  readonly cluster: Cluster
  readonly announce: (identity: Identity) => void
  readonly close: () => void

  private constructor(parts: FirstStart) {
    this.identity = parts.identity
    this.cluster = parts.cluster
    this.announce = parts.announce
    this.close = parts.close
  }

  /** Resolves when the node knows its cluster, which may never happen. */
  static async run(options: FirstStartOptions): Promise<FirstStart> {
    const { world, wires, truth, place, disk, directory, name, members, clock, random } = options
    const cluster = clusterName
    const newcomer = await NewcomerFile.open(disk, directory, randomId(random))
    /** The cluster that has added this node. */
    let joined: Cluster | null = null
    const search: ClusterSearch = new ClusterSearch({
      name,
      incarnation: newcomer.incarnation,
      showTo: (founder) => newcomer.showTo(founder, randomId(random)),
      members,
      wasReset: (await disk.list(directory)).includes(joinOnlyName),
      join: async () => [],
      ask: async (address, wantsToJoin, incarnation) => {
        const introduction = { cluster, name, incarnation, peerAddress: place.address, wantsToJoin }
        const { answer, host } = await wires.introduce(place, formatAddress(address), introduction)
        if (answer.type === 'member' && answer.joined !== null) joined = host.cluster
        return answer
      },
      freeBytes: async () => Number.POSITIVE_INFINITY,
      onWaiting: async (places) => world.tell(place.machine, `waits for ${places}`),
      unixMs: clock.unixMs,
      after: clock.after,
      random,
    })
    let answer: (introduction: Introduction) => Promise<NodeAnswer> = (introduction) => search.answer(introduction)
    const { machine, owner, address } = place
    const host: Host = {
      machine,
      owner,
      cluster: null,
      answer: (introduction) => answer(introduction),
      links: null,
      visited: (peerAddress) => search.visited(peerAddress),
    }
    wires.listen(address, host)
    const prepared = prepareLog(disk, directory, { cluster, incarnation: newcomer.incarnation }, segmentBytes)
    const [{ id: nodeId, incarnation, founding, joinedIndex }] = await Promise.all([search.find(), prepared])
    const { configuration: foundingConfiguration, founders, digest: foundingDigest, after } = founding
    const origin = { founders, foundingDigest, after, joinedIndex }
    return new FirstStart({
      identity: {
        cluster,
        nodeId,
        newIncarnation: incarnation,
        foundingConfiguration,
        origin,
        emptyState: emptyState(async () => {}),
      },
      cluster: joined ?? truth.founded(foundingDigest, `founded by ${machine}`),
      announce: (identity) => {
        answer = answerAsMember(
          identity,
          () => null,
          () => Promise.reject(new Error('This member is still starting.')),
        )
        if (joinedIndex === 0) void search.announce()
      },
      close: () => wires.silence(address, host),
    })
  }
}
