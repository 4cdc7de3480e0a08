// A history about the status. A cluster with the default timeouts first works, then has one or two lasting faults, and
// then heals. The faults of the other histories end too soon for the status to show them.

import { newestVersion } from '../../../src/common/cluster-version.ts'
import { drawProbing, type Probing } from '../listeners/probes.ts'
import { type AppProfile, drawPriorities, type Profile } from '../profile.ts'
import { calmProfile } from '../scene.ts'
import { Site } from '../site.ts'
import { Random } from '../world/random.ts'
import { runTrapped } from '../world/run-trapped.ts'
import { World } from '../world/world.ts'
import { cleanWithinMs, reportedWithinMs, StatusChecker } from './checker.ts'
import { heal, type LastingFault, lastingFaults } from './faults.ts'
import { Users } from './users.ts'
import { timeoutMs, Workers } from './workers.ts'

export interface Plot {
  readonly seed: number
  readonly members: number
  readonly learners: number
  readonly receiver: AppProfile['memory'] | 'listener'
  /** Whether the users call with `wait=delivered`. It counts only with listeners. */
  readonly callersWait?: boolean
  /** It counts only with listeners. */
  readonly probing?: Probing
  readonly faults: readonly (readonly [fault: LastingFault, where: 'leader' | 'other' | 'all'])[]
  readonly calmMs: number
  /** Only these histories last long enough for a voter with a higher priority to get the leadership. */
  readonly priorities?: readonly number[]
}

const lookEveryMs = 700
/** Delivery may be in its longest backoff when the fault ends, and may then have to catch up. */
const recoveryMs = 90_000

export function drawPlot(seed: number): Plot {
  const random = new Random(seed, 'plot')
  const members = random.pick([1, 3, 3, 3, 3, 4, 5])
  const faults = random
    .shuffled(Object.keys(lastingFaults) as LastingFault[])
    .slice(0, random.pick([1, 1, 2]))
    .map((fault) => [fault, random.pick(['leader', 'other', 'other', 'all'] as const)] as const)
  return {
    seed,
    members,
    learners: members > 3 ? random.below(2) : 0,
    receiver: random.pick(['durable', 'none', 'none', 'listener'] as const),
    callersWait: random.chance(0.5),
    probing: drawProbing(seed),
    faults,
    calmMs: 3000,
    priorities: drawPriorities(seed, 0.3),
  }
}

export function describePlot(plot: Plot): string {
  const { members, learners, receiver, callersWait, probing = 'no probes', faults, priorities = [] } = plot
  const listeners = `listeners (${probing})${callersWait ? ' for which callers wait' : ''}`
  const receivers = receiver === 'listener' ? listeners : `an application (${receiver})`
  const named = faults.map(([fault, where]) => `${fault} (${where})`).join(', ')
  const ranks = priorities.length > 0 ? `, priorities ${priorities.join(' ')}` : ''
  return `the status of ${members} nodes${learners > 0 ? ' (1 a learner)' : ''} with ${receivers}${ranks}; faults: ${named || 'none'}`
}

/** Must be called from a macrotask. For `demands`, see StatusChecker. */
export function runPlot(plot: Plot, listener: ((line: string) => void) | null = null) {
  const world = new World(plot.seed, listener)
  const history = new History(new Site(world, profileOf(plot)), plot)
  runTrapped(world, () => history.run())
  return {
    violation: world.violation,
    hash: world.trace.hash,
    events: world.events,
    demands: history.checker.demands,
    criticalDemands: history.checker.criticalDemands,
    excuses: [...world.excuses],
  }
}

function profileOf({ members, learners, receiver, probing = 'no probes', priorities = [] }: Plot): Profile {
  const calm = calmProfile(members)
  const profile = { ...calm, learners, priorities, reserveBytes: 40_000, checksStatus: true }
  if (receiver === 'listener') return { ...profile, listener: 'plain', probing }
  const machine = { deterministic: true, digest: true, firstRelease: 1, isUpgraded: false }
  const hooks = { lacksPositionHook: false, offersSnapshots: true }
  return { ...profile, app: { ...hooks, memory: receiver, rejectedShare: 0, rejecting: 'all', machine } }
}

class History {
  readonly checker: StatusChecker
  readonly #site: Site
  readonly #plot: Plot
  readonly #workers: Workers

  constructor(site: Site, plot: Plot) {
    this.#site = site
    this.#plot = plot
    this.checker = new StatusChecker(site, plot.receiver === 'listener' && plot.callersWait)
    this.#workers = new Workers(site)
  }

  run(): void {
    this.#start()
    this.#pass(this.#plot.calmMs, () => this.#expectClean('a healthy cluster shows no problem'))
    this.#strike()
    this.#recover()
    for (const { owner } of this.#site.members) owner?.die()
  }

  #start(): void {
    const site = this.#site
    const isReady = () => site.invariants.model.version === newestVersion && this.checker.complaint === null
    this.#pass(30_000, isReady)
    this.#workers.start()
    this.#pass(lookEveryMs)
    new Users(site, this.checker, this.#workers).start()
  }

  #strike(): void {
    const site = this.#site
    const random = site.world.random('lasting faults')
    const { leader = random.pick(site.members) } = site
    for (const [fault, where] of this.#plot.faults) {
      const [other = leader] = random.shuffled(site.members.filter((member) => member !== leader))
      for (const member of { leader: [leader], other: [other], all: site.members }[where]) {
        site.world.tell(member.id, `FAULT ${fault}`)
        this.checker.faulty.add(member.id)
        lastingFaults[fault]({ site, workers: this.#workers, member, random })
      }
    }
    const isLong = this.#workers.state !== 'working' || random.chance(0.3)
    this.#pass(20_000 + (isLong ? reportedWithinMs.job : reportedWithinMs.command))
  }

  #recover(): void {
    const { world } = this.#site
    const healedMs = world.trueMs
    world.tell('', 'HEALED')
    heal(this.#site, this.#workers)
    const calmMs = () => world.trueMs - Math.max(this.checker.sufferedMs, healedMs)
    this.#pass(recoveryMs + cleanWithinMs, () => {
      this.#repair()
      return calmMs() >= cleanWithinMs || (calmMs() >= timeoutMs && this.checker.complaint === null)
    })
    if (this.checker.sufferedMs > healedMs + recoveryMs)
      world.violated('progress without faults', `Users still suffer. ${this.checker.complaint}`)
    this.#expectClean('the status is clean after healing')
  }

  /** An operator repairs an instance that is set aside. */
  #repair(): void {
    const { members, leader } = this.#site
    const wrong = members.find(({ id, isSetAside }) => isSetAside && leader?.recordOf(id)?.repair?.state !== 'running')
    if (wrong?.app?.flaw) leader?.node?.repair(wrong.id, null, timeoutMs).catch(() => {})
  }

  #expectClean(invariant: string): undefined {
    const { complaint } = this.checker
    if (complaint !== null) this.#site.world.violated(invariant, complaint)
  }

  /** Starts stopped nodes as a supervisor does, and lets the checker look. */
  #pass(forMs: number, isOver: () => boolean | undefined = () => false): void {
    const { world, members } = this.#site
    for (const endMs = world.nowMs + forMs; world.nowMs < endMs && world.violation === null;) {
      for (const member of members) if (!member.isOff) member.start()
      world.run(world.nowMs + lookEveryMs, () => false)
      this.checker.look()
      if (isOver()) return
    }
  }
}
