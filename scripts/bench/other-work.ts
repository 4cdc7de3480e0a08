// Measures what else uses the cores during a measurement. Beside other work, a gain of 20 % can vanish in the noise.

import { readdirSync, readFileSync } from 'node:fs'
import { cpus } from 'node:os'

export interface ProcessTime {
  readonly pid: number
  readonly parent: number
  readonly name: string
  /** Includes the children that have ended, so that short programs count too. */
  readonly cpuMs: number
}

export interface MachineTimes {
  readonly atMs: number
  readonly processes: readonly ProcessTime[]
  /** Time that the host of a virtual machine has given to other guests. */
  readonly stolenMs: number
}

export interface OtherWork {
  /** Share of all cores, from 0 to 1. */
  readonly share: number
  /** The program that took most, or `other virtual machines`. */
  readonly largest: string
}

/** The parent of the kernel's threads. They write the files of the measured systems, so they are not other work. */
const kernel = 2
/** Linux counts in ticks of 10 ms, so a few ticks prove nothing. */
const leastMs = 50

export function readMachineTimes(): MachineTimes {
  const stolenTicks = Number(readFileSync('/proc/stat', 'latin1').split(/\s+/)[8])
  const pids = readdirSync('/proc').filter((name) => /^\d+$/.test(name))
  return { atMs: performance.now(), processes: pids.flatMap(readProcess), stolenMs: 10 * stolenTicks }
}

function readProcess(pid: string): ProcessTime[] {
  let stat: string
  try {
    stat = readFileSync(`/proc/${pid}/stat`, 'latin1')
  } catch {
    // The process has ended meanwhile.
    return []
  }
  const nameEnd = stat.lastIndexOf(')')
  const fields = stat.slice(nameEnd + 2).split(' ')
  const ticks = fields.slice(11, 15).reduce((sum, field) => sum + Number(field), 0)
  const name = stat.slice(stat.indexOf('(') + 1, nameEnd)
  return [{ pid: Number(pid), parent: Number(fields[1]), name, cpuMs: 10 * ticks }]
}

/** Everything counts as other work, except the process `own`, its descendants and the kernel. */
export function otherWorkBetween(
  before: MachineTimes,
  after: MachineTimes,
  own = process.pid,
  cores = cpus().length,
): OtherWork {
  const earlier = foreignProcesses(before, own)
  const later = foreignProcesses(after, own)
  const stolenMs = after.stolenMs - before.stolenMs
  // The time of a process that has ended moves to its parent, so only the totals can be compared.
  const total = (processes: readonly ProcessTime[]) => processes.reduce((sum, { cpuMs }) => sum + cpuMs, 0)
  const otherMs = total(later) - total(earlier) + stolenMs
  const earlierMs = new Map(earlier.map(({ pid, cpuMs }) => [pid, cpuMs]))
  const largest = later
    .map(({ pid, name, cpuMs }) => ({ name: `${name} (${pid})`, usedMs: cpuMs - (earlierMs.get(pid) ?? 0) }))
    .reduce((one, other) => (other.usedMs > one.usedMs ? other : one), {
      name: 'other virtual machines',
      usedMs: stolenMs,
    })
  const share = otherMs < leastMs ? 0 : Math.min(1, otherMs / (cores * (after.atMs - before.atMs)))
  return { share, largest: largest.name }
}

function foreignProcesses({ processes }: MachineTimes, own: number): readonly ProcessTime[] {
  const parents = new Map(processes.map(({ pid, parent }) => [pid, parent]))
  const isForeign = (pid: number | undefined): boolean =>
    pid === undefined || (pid !== own && pid !== kernel && isForeign(parents.get(pid)))
  return processes.filter(({ pid }) => isForeign(pid))
}
