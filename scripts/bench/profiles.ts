// CPU profiles of the nodes and their clients. They come from an additional run, so that they disturb no figure.

import { existsSync, mkdirSync, readFileSync, renameSync } from 'node:fs'
import type { Profiler } from 'node:inspector'
import { join } from 'node:path'
import { until } from '../harness/until.ts'
import type { Cluster } from './cluster.ts'

const profileMs = 5_000

/** Does nothing unless the system has a directory for profiles. `clients` holds process ids by name. */
export async function profile(
  cluster: Cluster,
  title: string,
  clients: Readonly<Record<string, number>>,
  run: (forMs: number) => Promise<unknown>,
): Promise<void> {
  const directory = cluster.system.profiles
  if (directory === undefined) return
  mkdirSync(directory, { recursive: true })
  const nodes = { leader: cluster.pid(await cluster.leader()), follower: cluster.pid(await cluster.follower()) }
  const processes = Object.entries({ ...nodes, ...clients })
  for (const [, pid] of processes) process.kill(pid, 'SIGUSR2')
  await run(profileMs)
  for (const [, pid] of processes) process.kill(pid, 'SIGUSR2')
  for (const [name, pid] of processes) {
    const written = join(directory, String(pid))
    const path = join(directory, `${title.replace(/\W+/g, '-')}-${name}.cpuprofile`)
    await until(`the profile of the ${name}`, () => existsSync(written))
    renameSync(written, path)
    console.log([`\n${path}`, ...costliest(JSON.parse(readFileSync(path, 'utf8'))).slice(0, 15)].join('\n'))
  }
}

/** One line per function: its share of the samples in which the process was busy, without the functions it calls. */
function costliest({ nodes }: Profiler.Profile): string[] {
  const samples = new Map<string, number>()
  let total = 0
  for (const { callFrame, hitCount = 0 } of nodes) {
    const { functionName, url, lineNumber } = callFrame
    if (functionName === '(idle)') continue
    const name = url === '' ? functionName : `${functionName} ${url.split('/').at(-1)}:${lineNumber + 1}`
    samples.set(name, (samples.get(name) ?? 0) + hitCount)
    total += hitCount
  }
  return [...samples]
    .sort(([, one], [, other]) => other - one)
    .map(([name, count]) => `${((100 * count) / total).toFixed(1).padStart(6)} % ${name}`)
}
