// The parameters of a history of clusters, drawn from its seed. Each kind of fault has its own random stream, so that a
// new kind changes no other draw.

import { Random } from '../world/random.ts'

export const timing = { electionTimeoutMinMs: 1000, electionTimeoutMaxMs: 2000, heartbeatIntervalMs: 300 }

export const clusterFaultKinds = [
  'crash',
  'power-loss',
  'loss',
  'partition',
  'lost-disk',
  'all-disks-lost',
  'moved-machines',
  'old-image',
  'restore',
  'recover',
  'interrupted-restore',
  'mistaken-restore',
  'undo',
  'lone-founder',
  'split-founding',
  'second-cluster',
] as const

export type ClusterFaultKind = (typeof clusterFaultKinds)[number]

export interface ClusterProfile {
  readonly seed: number
  /** Machines that found the first cluster. */
  readonly size: number
  readonly hasApplications: boolean
  readonly faults: ReadonlySet<ClusterFaultKind>
  /** Mean time between two faults of any kind. */
  readonly faultEveryMs: number
  readonly faultsMs: number
}

export function drawClusterProfile(seed: number, without: readonly string[] = []): ClusterProfile {
  const random = new Random(seed, 'profile of clusters')
  const share = random.pick([0.1, 0.2, 0.4])
  const drawn = clusterFaultKinds.filter((kind) => new Random(seed, `draw ${kind} of clusters`).chance(share))
  return {
    seed,
    size: random.pick([1, 2, 3, 3, 3, 3, 4, 5]),
    hasApplications: random.chance(0.5),
    faults: new Set(drawn.filter((kind) => !without.includes(kind))),
    faultEveryMs: random.pick([1000, 3000, 8000]),
    faultsMs: 30_000,
  }
}

export function describeClusterProfile({ size, hasApplications, faults }: ClusterProfile): string {
  const application = hasApplications ? 'with applications' : 'without applications'
  return `clusters of ${size} machines ${application}; faults: ${[...faults].join(', ') || 'none'}`
}
