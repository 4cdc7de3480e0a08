// One member begins a new cluster with `restore` or `recover`, and the others join it. Neither may lose anything that a
// client has seen, so the checkers excuse nothing across them.

import { readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { EntryId } from '../../../../src/server/raft/entry.ts'
import { isOldDirectoryName } from '../../../../src/server/storage/directory/judge-directory.ts'
import type { Cluster } from '../site/cluster.ts'
import type { Machine } from '../site/machine.ts'
import type { Fault, Scene } from './fault.ts'

const key = 'mistake'
const options = { timeoutMs: 5000 }

/**
 * The clients work after the backup, and are killed before the point. So the restore replays their work, and loses
 * only the operator's mistake and what the cluster has done automatically since.
 */
async function restore({ cluster, drawn, number, tell, last }: Scene): Promise<void> {
  const backup = join(tmpdir(), `${number}.snapshot`)
  const backUp = (maxAge: string) =>
    cluster.ask('a backup', async (machine) => {
      await rm(backup, { force: true })
      const { exitCode } = await machine.command('snapshot', backup, '--max-age', maxAge, '--api', machine.apiUrl)
      if (exitCode !== 0) throw new Error(`The backup has ended with exit code ${exitCode}`)
    })
  tell('one member goes back to the entry before a mistake, and the others join it')
  await Promise.all(drawn.map((machine) => cluster.untilReady(machine)))
  // The nodes keep their past log only once they know of regular backups. So the first backup may have none after it.
  await backUp('3h')
  await backUp('3h')
  await last(0.3)
  const clients = drawn.flatMap(({ application, worker }) => [application, worker])
  await Promise.all(clients.map((client) => client.stop()))
  const set = (value: string) =>
    cluster.ask(`the key to be ${value}`, ({ client }) => client.kv.set(key, value, options))
  const { modifiedIndex: point } = await set(`right ${number}`)
  await set('wrong')
  const words = ['restore', backup, '--replace', '--until', String(point)]
  // The log of a member that has needed a snapshot does not continue the backup.
  const first = await cluster.ask('the check of the restore', async (machine) => {
    const { exitCode } = await machine.command(...words, '--dry-run')
    if (exitCode !== 0) throw new Error(`The check has ended with exit code ${exitCode} on ${machine.id}`)
    return machine
  })
  await Promise.all(drawn.map(({ sidecar }) => sidecar.stop('SIGTERM')))
  await succeed(cluster, first, ...words)
  for (const client of clients) client.start()
  await joinAgain(cluster, first)
  await cluster.ask('the queues and schedules to resume', ({ client }) => client.resumeAll(options))
  const item = await cluster.ask('the restored key', ({ client }) => client.kv.get(key, options))
  if (item?.value !== `right ${number}`) cluster.giveUp(`After the restore, the key has the value ${item?.value}`)
  // Otherwise a jump of the clocks would make the next backup overdue.
  await backUp('none')
  await rm(backup)
}

/** The newest log holds every committed entry. The clients keep working, and their calls are cut off at any step. */
async function recover({ cluster, drawn, tell }: Scene): Promise<void> {
  tell('all sidecars are killed, the one with the newest log is recovered, and the others join it')
  await Promise.all(drawn.map((machine) => cluster.untilReady(machine)))
  await Promise.all(drawn.map(({ sidecar }) => sidecar.stop()))
  const logs = await Promise.all(drawn.map(async (machine) => ({ machine, ...(await endOfLog(cluster, machine)) })))
  const first = logs.sort((a, b) => b.term - a.term || b.index - a.index)[0]?.machine as Machine
  await succeed(cluster, first, 'recover', first.dataDir, '--replace', '--accept-loss')
  await joinAgain(cluster, first)
}

async function endOfLog(cluster: Cluster, machine: Machine): Promise<EntryId> {
  const [current] = JSON.parse(await succeed(cluster, machine, 'reset', '--list', '--json')).directories
  return current.last ?? cluster.giveUp(`${machine.id} does not say where its log ends: ${JSON.stringify(current)}`)
}

/** All sidecars are stopped. */
async function joinAgain(cluster: Cluster, first: Machine): Promise<void> {
  const { members } = cluster
  first.sidecar.start()
  await Promise.all(
    members.map(async (machine) => {
      if (machine !== first) {
        await succeed(cluster, machine, 'reset')
        machine.sidecar.start()
      }
      // The disks are small, and other faults copy the data directory.
      for (const name of (await readdir(machine.dataDir)).filter(isOldDirectoryName))
        await rm(join(machine.dataDir, name), { recursive: true })
      await cluster.untilReady(machine)
    }),
  )
  // The next fault may take the disk of the first member.
  await cluster.until('the members to have their votes again', async () => {
    const { members: listed } = await first.client.status()
    return listed.filter(({ role }) => role === 'voter').length >= Math.min(5, (members.length - 1) | 1)
  })
}

async function succeed(cluster: Cluster, machine: Machine, ...words: readonly string[]): Promise<string> {
  const { exitCode, stdout } = await machine.command(...words)
  if (exitCode !== 0) cluster.giveUp(`\`${words.join(' ')}\` has ended with exit code ${exitCode} on ${machine.id}`)
  return stdout
}

const common = { group: 'members', needs: [], isAlone: true } as const

export const newClusterFaults: readonly Fault[] = [
  { ...common, name: 'restore', run: restore },
  { ...common, name: 'recover', run: recover },
]
