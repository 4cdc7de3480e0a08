// The parameters of a whole-stack history. The cluster and its faults are those of a history with sessions.

import { drawsAuto } from '../listeners/probes.ts'
import { drawProfile, type Profile, sessionSeedStep } from '../profile.ts'
import { Random } from '../world/random.ts'

const mixedWorkloads = ['keys', 'commands', 'locks', 'mails', 'orders'] as const
export const workloadNames = [...mixedWorkloads, 'sagas'] as const
/** Sagas write much, so they have every seventh history to themselves. */
const sagaSeedStep = 7
export const receivers = ['none', 'listener', 'hooks', 'machine'] as const

/** The faults of applications, beyond those in `Profile.faults`. See faults.ts. */
export const stackFaultKinds = ['deployment', 'broken-connections'] as const
export type StackFaultKind = (typeof stackFaultKinds)[number]

export interface Plan {
  readonly profile: Profile
  /** What each node delivers its commands to. */
  readonly receiver: (typeof receivers)[number]
  readonly workloads: readonly (typeof workloadNames)[number][]
  readonly faults: ReadonlySet<StackFaultKind>
  /** APP_SECRET, or none. */
  readonly secrets: readonly string[]
}

export function drawPlan(seed: number, without: readonly string[] = []): Plan {
  const random = new Random(seed, 'whole stack')
  const drawn = drawProfile(seed * sessionSeedStep, [...without.filter((kind) => kind !== 'sessions'), 'fleets'])
  const receiver = random.pick([...receivers, 'machine' as const])
  const members = random.pick([1, 3, 3, 3, 3, 3, 3, 3, 4, 5])
  const listener = receiver === 'listener' ? random.pick(['plain', 'strict'] as const) : null
  const profile: Profile = {
    ...drawn,
    seed,
    members,
    learners: 0,
    safetyMs: 30_000 / drawn.pace,
    app: null,
    hasErasures: false,
    listener,
    isProbeAuto: drawsAuto(seed, listener, drawn.probing),
    snapshots: { ...drawn.snapshots, threshold: random.pick([30, 100, 300]) },
    limits: { ...drawn.limits, maxStoreBytes: 2 ** 30 },
  }
  return {
    profile,
    receiver,
    // Few workloads at a time leave each of them more of the history.
    workloads: seed % sagaSeedStep === 0 ? ['sagas'] : random.shuffled(mixedWorkloads).slice(0, 1 + random.below(2)),
    faults: new Set(stackFaultKinds.filter((kind) => random.chance(0.6) && !without.includes(kind))),
    secrets: random.chance(0.3) ? [`whsec_${Buffer.alloc(32, seed % 256).toString('base64')}`] : [],
  }
}

/** A workload, a receiver or a fault of applications. */
export type Part = Plan['workloads'][number] | Plan['receiver'] | StackFaultKind

export function hasPart({ receiver, workloads, faults }: Plan, part: Part): boolean {
  return [receiver, ...workloads, ...faults].includes(part)
}

export function describePlan({ profile, receiver, workloads, faults }: Plan): string {
  const kinds = [...profile.faults, ...faults].join(', ') || 'none'
  const probing = receiver === 'listener' ? ` (${profile.probing})` : ''
  return `the whole stack on ${profile.members} nodes, receiver: ${receiver}${probing}, with ${workloads.join(', ')}; faults: ${kinds}`
}
