// CPU time and memory of a process, from /proc.

import { readFileSync } from 'node:fs'

/** CPU time of all threads since the process started. */
export function cpuMs(pid: number): number {
  return parseCpuMs(readFileSync(`/proc/${pid}/stat`, 'utf8'))
}

/** Resident memory: the current value and the highest one. */
export function memoryMiB(pid: number | undefined): { readonly now: number; readonly peak: number } {
  const status = readFileSync(`/proc/${pid}/status`, 'utf8')
  return { now: parseMiB(status, 'VmRSS'), peak: parseMiB(status, 'VmHWM') }
}

/** Resident memory without mapped files, which processes share and the kernel can take back. */
export function anonymousMiB(pid: number): number {
  return parseMiB(readFileSync(`/proc/${pid}/status`, 'utf8'), 'RssAnon')
}

export function parseCpuMs(stat: string): number {
  // The second field is the name of the program and may contain spaces and brackets.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
  const [userTicks, systemTicks] = [Number(fields[11]), Number(fields[12])]
  // Linux reports ticks of 10 ms to programs on every architecture that Node supports.
  return (userTicks + systemTicks) * 10
}

export function parseMiB(status: string, field: 'VmRSS' | 'VmHWM' | 'RssAnon'): number {
  const [, kibibytes] = new RegExp(`^${field}:\\s+(\\d+) kB$`, 'm').exec(status) ?? []
  return Number(kibibytes) / 1024
}
