// A simulated cluster without generated faults, with the default timeouts. A script says what happens to it.

import { isManaged } from '../../src/server/raft/configuration.ts'
import { encodeSet } from '../../src/server/store/command.ts'
import { writeOldData } from './floor/old-data.ts'
import type { Member } from './member.ts'
import { drawProfile, faultKinds, type Profile } from './profile.ts'
import { Site } from './site.ts'
import { assertDrains, inMacrotask } from './world/drain.ts'
import { World } from './world/world.ts'

const mebibyte = 1024 * 1024

export function calmProfile(members: number): Profile {
  const drawn = drawProfile(1, faultKinds)
  return {
    ...drawn,
    fleet: { size: members, zones: [''], finale: 'scale-in' },
    members,
    learners: 0,
    priorities: [],
    app: null,
    listener: null,
    probing: 'no probes',
    isProbeAuto: false,
    hasCrowdedDisks: false,
    calmReplaceAfterMs: 60_000,
    network: {
      latencyMs: 0.2,
      jitterMs: 0.1,
      refusesStrangers: true,
      bytesPerMs: Number.POSITIVE_INFINITY,
      bulkBytesPerMs: 100_000,
    },
    syncMs: 1,
    segmentBytes: 32_768,
    raft: {
      electionTimeoutMinMs: 1000,
      electionTimeoutMaxMs: 2000,
      heartbeatIntervalMs: 300,
      replaceAfterMs: 60_000,
      leaseReads: false,
      maxClockDriftPpm: 500,
      maxInFlightMessages: 64,
      maxLogEntries: 10_000,
      maxMessageBytes: mebibyte,
      maxUncommittedBytes: 64 * mebibyte,
      maxCachedBytes: mebibyte / 4,
      bootWaitMs: 30_000,
    },
    snapshots: { threshold: 10_000, bytesPerSecond: 64 * mebibyte },
    limits: { ...drawn.limits, maxPendingProposals: 10_000, maxPendingBytes: 64 * mebibyte },
  }
}

export class Scene extends Site {
  #writes = 0

  /** Runs the script in a macrotask (see world/drain.ts). Rejects when an invariant is violated. */
  static play<T>(profile: Profile, script: (scene: Scene) => T): Promise<T> {
    return inMacrotask(() => {
      assertDrains()
      const scene = new Scene(new World(profile.seed, null), profile)
      writeOldData(scene)
      for (const member of scene.members) member.start()
      return script(scene)
    })
  }

  run(forMs: number): void {
    this.world.run(this.world.nowMs + forMs, () => false)
    this.#assertKept()
  }

  until(what: string, isTrue: () => boolean, withinMs = 30_000): void {
    this.await('the script continues', withinMs, () => (isTrue() ? null : `it is not true that ${what}`))
    this.#assertKept()
  }

  /** Runs the world until a request to a node is answered. Throws when it fails. */
  result<T>(request: Promise<T> | undefined): T {
    const outcomes: PromiseSettledResult<T | undefined>[] = []
    void Promise.allSettled([request]).then((settled) => outcomes.push(...settled))
    this.until('the request is answered', () => outcomes.length > 0)
    const [outcome] = outcomes
    if (outcome?.status === 'rejected') throw outcome.reason
    if (outcome?.value === undefined) throw new Error('The node does not run')
    return outcome.value
  }

  /** Returns the leader. */
  untilManaged(): Member {
    this.until('the cluster is managed', () => isManaged(this.invariants.configuration) && this.leader !== undefined)
    return this.leader as Member
  }

  /** Adds machines, and waits until each of them votes or stands by. */
  grow(count: number): void {
    const size = this.members.length + count
    const random = this.world.random(`growth to ${size}`)
    for (let number = this.members.length + 1; number <= size; number++) void this.operator.add(`w${number}`, random)
    const isComplete = () => {
      for (const member of this.members) if (!member.isOff) member.start()
      const { members } = this.invariants.configuration
      return this.members.length === size && members.every(({ role }) => role !== 'joining')
    }
    this.until('the new machines are members', isComplete, 60_000)
  }

  /** Sets a key through this member. Resolves with whether that was acknowledged. */
  async write({ node }: Member, valueBytes = 100): Promise<boolean> {
    const number = ++this.#writes
    const payload = encodeSet(`k${number % 50}`, Buffer.from(`"${`${number}`.padEnd(valueBytes, '.')}"`), null)
    const answer = await node?.propose({ kind: 'store', payload }, 5000).catch(() => undefined)
    return answer !== undefined
  }

  #assertKept(): void {
    const { violation } = this.world
    if (violation !== null) throw new Error(`${violation.invariant}: ${violation.message}`)
  }
}
