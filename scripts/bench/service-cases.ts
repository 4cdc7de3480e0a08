// The loads under which the service of service.ts is measured. Each case starts its own servers, so that their memory
// and their warm-up do not depend on the cases before.

import { setTimeout as pause } from 'node:timers/promises'
import type { Contender } from './deployment.ts'
import { type Figures, type Measurement, measureInTurn, type Turns } from './rounds.ts'
import { inScope } from './scope.ts'
import type { Service } from './service.ts'

/** The size of a job's data, and the adds at a time in each instance. */
export const fullLoads = {
  '128:1': { bytes: 128, callers: 1 },
  '128:20': { bytes: 128, callers: 20 },
  '2048:20': { bytes: 2048, callers: 20 },
  '32768:4': { bytes: 32_768, callers: 4 },
} as const

/** Time for the system before to end its work in the background, such as a snapshot. */
const settleMs = 100
/** At this rate, one job is done before the next is added. */
const singleJobsPerSecond = 30
const coldJobs = 90
/** A low rate needs longer turns, so that each has enough jobs, and several runs of a server's periodic work. */
const slowTurns = 2.4
/** Time after the last job until a server counts as being at rest. */
const calmDownMs = 2000

export function measureFullLoad(
  contenders: readonly Contender<Service>[],
  title: keyof typeof fullLoads,
  turns: Turns,
) {
  const { bytes, callers } = fullLoads[title]
  const run = (service: Service, forMs: number) => service.addQuickly(callers, forMs)
  return measureWarm(contenders, { title, bytes, callers, run, hasPeak: true }, turns)
}

/** The time from an add to the start of its job, on servers that have run many jobs. */
export function measureWarmStart(contenders: readonly Contender<Service>[], turns: Turns): Promise<Measurement[]> {
  const run = (service: Service, forMs: number) => service.addSlowly(singleJobsPerSecond, forMs)
  return measureWarm(contenders, { title: 'idle', ...fullLoads['128:1'], run }, turns)
}

/** The CPU time at the rate of most services, with what the servers do between the jobs. Then that without any job. */
export function measureLowRate(contenders: readonly Contender<Service>[], perSecond: number, turns: Turns) {
  const run = (service: Service, forMs: number) => service.addSlowly(perSecond, forMs)
  const load = { title: `${perSecond} per second`, ...fullLoads['128:1'], run, endsAtRest: true }
  return measureWarm(contenders, load, { ...turns, forMs: slowTurns * turns.forMs })
}

/** The time from an add to the start of its job, for the first jobs of new servers and new instances. */
export function measureColdStart(contenders: readonly Contender<Service>[], rounds: number): Promise<Measurement[]> {
  return measureInTurn(contenders, new Map([['cold', null]]), rounds, ({ start }) =>
    inScope(async (own) => (await start(own)).addSlowly(singleJobsPerSecond, (1000 * coldJobs) / singleJobsPerSecond)),
  )
}

/** The memory of the largest server after each of the full loads, which all run on the same servers. */
export function measureInARow(contenders: readonly Contender<Service>[], forMs: number): Promise<Measurement[]> {
  return measureInTurn(contenders, new Map([['MiB in a row', null]]), 1, ({ start }) =>
    inScope(async (own) => {
      const service = await start(own)
      const figures: Record<string, number> = {}
      for (const [title, { bytes, callers }] of Object.entries(fullLoads)) {
        await service.resize(bytes)
        await service.addQuickly(callers, forMs)
        figures[title] = service.largestMiB('now')
      }
      return { ...figures, peak: service.largestMiB('peak') }
    }),
  )
}

/**
 * The anonymous memory of the largest server: new, after the full loads, and after a rest. A system rests while the
 * next one gets its loads.
 */
export function measureMemory(contenders: readonly Contender<Service>[], forMs: number, restMs: number) {
  return inScope(async (own): Promise<Measurement[]> => {
    const rested: Promise<Measurement>[] = []
    for (const { start } of contenders) {
      const service = await start(own)
      await pause(calmDownMs)
      const figures = { new: service.largestAnonymousMiB(), 'after load': 0 }
      for (const { bytes, callers } of Object.values(fullLoads)) {
        await service.resize(bytes)
        await service.addQuickly(callers, forMs)
      }
      figures['after load'] = service.largestAnonymousMiB()
      rested.push(
        pause(restMs).then(() => ({
          case: 'anonymous MiB',
          system: service.name,
          round: 1,
          figures: { ...figures, [`${restMs / 1000} s later`]: service.largestAnonymousMiB() },
        })),
      )
    }
    return await Promise.all(rested)
  })
}

interface WarmLoad {
  readonly title: string
  readonly bytes: number
  /** Adds at a time in each instance during the warm-up. */
  readonly callers: number
  readonly hasPeak?: true
  /** The same servers are then measured without any load. */
  readonly endsAtRest?: boolean
  run(service: Service, forMs: number): Promise<Figures>
}

function measureWarm(
  contenders: readonly Contender<Service>[],
  { title, bytes, callers, hasPeak, endsAtRest, run }: WarmLoad,
  { rounds, forMs, warmUpMs }: Turns,
): Promise<Measurement[]> {
  return inScope(async (own) => {
    const services: Service[] = []
    for (const { start } of contenders) services.push(await start(own))
    for (const service of services) {
      await service.resize(bytes)
      await service.addQuickly(callers, warmUpMs)
    }
    const measurements = await measureInTurn(services, new Map([[title, null]]), rounds, async (service) => {
      await pause(settleMs)
      return await run(service, forMs)
    })
    if (endsAtRest) {
      await pause(calmDownMs)
      const cases = new Map([['1 s at rest', null]])
      measurements.push(...(await measureInTurn(services, cases, rounds, (service) => service.rest(forMs))))
    }
    // The peak is one value for the whole life of a process, so every round gets the same.
    const peaks = new Map(services.map((service) => [service.name, service.largestMiB('peak')]))
    for (const service of services) await service.profile(title, (forMs) => run(service, forMs))
    if (!hasPeak) return measurements
    return measurements.map((one) => ({
      ...one,
      figures: { ...one.figures, 'peak MiB': Number(peaks.get(one.system)) },
    }))
  })
}
