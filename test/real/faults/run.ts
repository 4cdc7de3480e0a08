// One run, inside its namespaces: start the cluster, break it for some minutes, and let it recover and settle.

import { setTimeout as pause } from 'node:timers/promises'
import { Random } from '../../sim/world/random.ts'
import { machineMs } from '../../tools/cluster/scenarios/actor-messages.ts'
import { falseReportsOf } from './checkers/digests.ts'
import { recoveriesOf } from './checkers/recovery.ts'
import { mustEnd } from './checkers/status.ts'
import type { Scene } from './faults/fault.ts'
import { eventsOf } from './history.ts'
import type { Planned, Round } from './plan.ts'
import { settle } from './settle.ts'
import { type Cluster, StuckError } from './site/cluster.ts'
import type { Machine } from './site/machine.ts'
import { recordStores } from './site/stores.ts'

export interface RunOptions {
  readonly seed: number
  /** Null: until the rounds end. */
  readonly minutes: number | null
  readonly rounds: Iterable<Round>
  /** Path of this release's program. */
  readonly program: string
  readonly tell: (line: string) => void
}

const observeEveryMs = 400
const storesEveryMs = 8000

/** Whatever goes wrong with the cluster is in its history. Rejects only when the run itself has failed. */
export async function breakCluster(cluster: Cluster, options: RunOptions): Promise<void> {
  const over = new AbortController()
  const every = async (ms: number, step: () => Promise<unknown>) => {
    while (await pause(ms, true, over).catch(() => false)) await step()
  }
  const watching = [
    // A node that hangs must not delay the questions to the others.
    every(observeEveryMs, async () => void cluster.observe()),
    every(storesEveryMs, () => recordStores(cluster, 3000)),
    // A difference shows in the journals.
    every(storesEveryMs, async () => void cluster.leader?.client.compareInstances({ timeoutMs: 3000 }).catch(() => {})),
  ]
  const running = async () => {
    await Promise.all(cluster.members.map((machine) => cluster.untilReady(machine)))
    if (!cluster.hasFaults) await untilWorking(cluster)
    cluster.history.record('started', '', {})
    await runRounds(cluster, options)
    options.tell('the faults have ended')
    await recover(cluster)
    await settle(cluster)
  }
  try {
    await Promise.race([running(), ...watching])
  } catch (error) {
    if (!(error instanceof StuckError)) throw error
  } finally {
    over.abort()
    await Promise.all(cluster.machines.map((machine) => machine.kill()))
  }
}

async function runRounds(cluster: Cluster, { seed, minutes, rounds, program, tell }: RunOptions): Promise<void> {
  const endMs = machineMs() + (minutes ?? Infinity) * 60_000
  let count = 0
  async function inflict({ fault, afterMs, durationMs }: Planned): Promise<void> {
    const number = ++count
    const random = new Random(seed, `fault ${number}`)
    await pause(afterMs)
    const rank = random.chance(0.5) ? (machine: Machine) => Number(machine !== cluster.leader) : () => 0
    const drawn = random.shuffled(cluster.members).sort((a, b) => rank(a) - rank(b))
    await fault.run({
      cluster,
      number,
      random,
      program,
      drawn: drawn as unknown as Scene['drawn'],
      tell(what) {
        cluster.history.record('fault', '', { number, name: fault.name, group: fault.group, what })
        tell(`${fault.name}: ${what}`)
      },
      last: (part = 1) => pause(part * durationMs),
    })
    cluster.history.record('healed', '', { number })
  }
  for (const { calmMs, faults } of rounds) {
    if (machineMs() >= endMs) return
    await pause(calmMs)
    await Promise.all(faults.map(inflict))
  }
}

async function recover(cluster: Cluster): Promise<void> {
  const { history, members } = cluster
  history.record('calm', '', { members: members.map(({ id }) => id) })
  await Promise.all(members.map((machine) => cluster.untilReady(machine)))
  await cluster.until('every kind of call to succeed through every member', () =>
    [...recoveriesOf(history.read()).values()].every(Number.isFinite),
  )
  // A reported difference stays, and has failed the run already.
  if (falseReportsOf(history.read()).length === 0) await untilClean(cluster)
}

/** The first jobs may come before their workers, and the status rightly says so. */
async function untilWorking(cluster: Cluster): Promise<void> {
  await cluster.until('a worker on every member', () => {
    const attempts = eventsOf(cluster.history.read(), 'attempt')
    return cluster.members.every(({ id }) => attempts.some(({ node }) => node === id))
  })
  await untilClean(cluster)
}

function untilClean(cluster: Cluster): Promise<void> {
  return cluster.until('a clean status on every member', async () =>
    (await cluster.observe()).every((status) => status?.problems.every(({ name }) => !mustEnd(name))),
  )
}
