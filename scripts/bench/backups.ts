// What the log in a backup directory costs: saving it, serving it, and restoring from it.

import { linkSync, mkdirSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { cpuMs } from '../harness/process-usage.ts'
import type { Status } from '../harness/processes.ts'
import { until } from '../harness/until.ts'
import { ask } from './connection.ts'
import { pastMiB, startWithBackup, timeCommand, timeRestore } from './history.ts'
import { Load } from './load.ts'
import { type Figures, type Measurement, measureInTurn } from './rounds.ts'
import { inScope, type Own } from './scope.ts'
import { perRequest, type System } from './systems.ts'

/** In the order in which they run. `restore` comes last, because it stops the node. */
export const backupCases = ['save', 'serve', 'restore'] as const
type BackupCase = (typeof backupCases)[number]

const commandsPerMinute = 6000
const commandBytes = 200
const keys = 10_000
const timeoutMs = 600_000

export function measureBackups(
  system: System,
  cases: readonly BackupCase[],
  { minutes, rounds }: { readonly minutes: number; readonly rounds: number },
): Promise<Measurement[]> {
  return inScope(async (own) => {
    const logs = new Map<number, Log>()
    async function logOf(length: number): Promise<Log> {
      const log = logs.get(length) ?? (await startLog(own, system, length))
      logs.set(length, log)
      return log
    }
    async function sidesOf(name: BackupCase) {
      if (name === 'restore') return await (await logOf(minutes)).stop()
      const both = [await logOf(10 * minutes), await logOf(name === 'save' ? minutes : 1)]
      return both.map((log) => ({ name: log.name, measure: log[name] }))
    }
    const measurements: Measurement[] = []
    for (const name of backupCases.filter((name) => cases.includes(name))) {
      const sides = await sidesOf(name)
      measurements.push(...(await measureInTurn(sides, new Map([[name, null]]), rounds, ({ measure }) => measure())))
    }
    return measurements
  })
}

type Log = Awaited<ReturnType<typeof startLog>>

/** A node with a backup and this much log after it, all of it saved in a backup directory. */
async function startLog(own: Own, system: System, minutes: number) {
  const { cluster, settings, backup } = await startWithBackup(own, system, { MAX_LOG_ENTRIES: '1' })
  const [node] = cluster.nodes
  const directory = `${node.directory}-backups`
  const spentMs = () => cpuMs(cluster.pid(node))

  /** Sends commands, and waits until the node has compacted them and is idle. */
  async function append(kind: 'batches' | 'commands', clients: number, commands: number): Promise<void> {
    await new Load(node.apiPort, clients, cluster.requests(kind, keys, commandBytes), commands / perRequest(kind)).end()
    const read = async () => (await (await fetch(`http://127.0.0.1:${node.apiPort}/v1/status`)).json()) as Status
    const { commitIndex } = await read()
    await until('the log to be compacted', async () => {
      await ask(node.apiPort, cluster.request('snapshot')(0, 0), timeoutMs)
      await pause(200)
      return (await read()).firstIndex >= commitIndex - 1
    })
    await until('the node to be idle', async () => {
      const beforeMs = spentMs()
      await pause(300)
      return spentMs() - beforeMs <= 10
    })
  }

  async function addLog(): Promise<Figures> {
    const beforeMs = spentMs()
    const figures = await timeCommand(cluster, ['snapshot', directory, '--log-only'])
    const nodeMs = spentMs() - beforeMs
    if (readdirSync(directory).filter((name) => name.endsWith('.snapshot')).length > 1)
      throw new Error('The node has deleted its past log. Free a fifth of the disk.')
    return { ...figures, 'node ms': nodeMs, 'past MiB': pastMiB(node) }
  }

  function save(): Promise<Figures> {
    rmSync(directory, { recursive: true, force: true })
    mkdirSync(directory)
    linkSync(backup, join(directory, 'first.snapshot'))
    return addLog()
  }

  async function serve(): Promise<Figures> {
    // With one client, each command is a write of its own, as it is at 100 commands per second.
    await append('commands', 1, commandsPerMinute)
    return await addLog()
  }

  /** Stops the node, and returns the two ways to the end of its log. */
  async function stop() {
    await cluster.stop(node, 'SIGTERM')
    const end = Math.max(...readdirSync(directory).map((name) => Number(/-(\d+)\.log$/.exec(name)?.[1] ?? 0)))
    const ownFiles = [backup, '--log', node.directory, '--until', String(end)]
    return [
      { name: 'directory', measure: () => timeRestore(cluster, [directory], settings) },
      { name: 'own files', measure: () => timeRestore(cluster, ownFiles, settings) },
    ]
  }

  await append('batches', 64, minutes * commandsPerMinute)
  await save()
  return { name: `${minutes} min`, save, serve, stop }
}
