// Which writes a cluster must have after it has gone back, and which it must not have.

import assert from 'node:assert/strict'
import { until } from '../../../../scripts/harness/until.ts'
import { beginningAfter } from '../../../../src/server/raft/beginning.ts'
import { appliedBy, type World } from '../world.ts'

export interface Moment {
  readonly time: string
  /** Writes that were acknowledged before the time. */
  readonly before: ReadonlySet<string>
  /** Some writes that began after the time. Those in progress may fall on either side. */
  readonly after: readonly string[]
}

/** A new cluster, which `restore` or `recover` begins from now on, has only higher indexes. */
export function firstIndex(): number {
  return beginningAfter({ index: 0, term: 0 }, Date.now()).index
}

export async function momentAfterBackup(world: World): Promise<Moment> {
  await world.machines[0].sh('systemctl start raft-sidecar-backup@orders')
  return await momentOf(world)
}

export async function momentOf({ clients, machines: [n1] }: World): Promise<Moment> {
  await clients.write(10)
  const before = new Set(clients.acknowledged.keys())
  await clients.write(2)
  const time = new Date().toISOString()
  await clients.write(3)
  const possible = new Set(clients.acknowledged.keys())
  await clients.write(2)
  // A running node saves its commit index once per second.
  const check = `raft-sidecar-install orders --restore --until ${time} --dry-run`
  await until(`n1 to reach ${time}`, () => n1.sh(check).catch(() => null))
  return { time, before, after: [...clients.acknowledged.keys()].filter((key) => !possible.has(key)) }
}

/** Puts the time into commands of the manual. */
export function withTime(commands: string, { time }: Moment): string {
  return commands.replace(/'2030[^']*'/g, time)
}

/** `first` is the lowest index of the restored cluster, which must lose none of its own writes. */
export async function checkRestored(world: World, { time, before, after }: Moment, first: number): Promise<void> {
  world.clients.forget((key, index) => index < first && !before.has(key))
  await world.settled()
  for (const machine of world.members) {
    const applied = await appliedBy(machine)
    const wrong = [...[...before].filter((key) => !applied.has(key)), ...after.filter((key) => applied.has(key))]
    assert.deepEqual(wrong, [], `${machine.name} has exactly the writes before ${time}`)
  }
}

/** Stops the node of n1, whose log then lacks acknowledged writes. */
export async function leaveFirstBehind({ clients, machines: [n1] }: World): Promise<void> {
  const stop = 'raft-sidecar status --safe-to-stop && systemctl stop raft-sidecar@orders'
  await until('n1 to be safe to stop', () => n1.sh(stop).catch(() => null))
  await clients.write(5)
}

/** The indexes that clusters from mistaken restores have used. */
export interface Mistake {
  readonly from: number
  readonly to: number
}

/** Returns the indexes of the clusters that `restore` begins. */
export async function restoreByMistake(world: World, restore: (moment: Moment) => Promise<unknown>): Promise<Mistake> {
  const moment = await momentAfterBackup(world)
  await leaveFirstBehind(world)
  const from = firstIndex()
  await restore(moment)
  await world.clients.write(5)
  return { from, to: firstIndex() }
}

/** The writes from before the mistake are back, and none since the undo is lost. */
export async function checkUndone(world: World, { from, to }: Mistake): Promise<void> {
  const { clients } = world
  clients.forget((_, index) => index >= from && index < to)
  await world.settled()
  assert.ok(
    [...clients.acknowledged.values()].some((index) => index >= to),
    'the indexes, and so the fencing tokens, keep rising',
  )
}

/** As the manual says for an undo. */
export async function withoutApplications<T>(world: World, undo: () => Promise<T>): Promise<T> {
  await world.each('systemctl stop application@orders')
  const result = await undo()
  await world.each('rm -r /var/lib/private/orders/* && systemctl start application@orders')
  return result
}

/** The id of the cluster that all machines hold. */
export async function clusterIdOf(world: World): Promise<string> {
  const { machines } = await world.status()
  const id = machines[0]?.cluster ?? assert.fail('n1 holds no cluster')
  for (const { cluster, held } of machines) assert.deepEqual({ cluster, held }, { cluster: id, held: null })
  return id
}

/** The old directory with the newest log of that cluster, as `--from` takes it. */
export async function newestCopyOf(world: World, clusterId: string): Promise<string> {
  const { machines } = await world.status()
  const copies = machines
    .flatMap(({ id, old }) => old.map((copy) => ({ id, ...copy })))
    .filter(({ cluster }) => cluster === clusterId)
    .sort((a, b) => b.last.term - a.last.term || b.last.index - a.last.index)
  assert.equal(new Set(copies.map(({ id }) => id)).size, machines.length, 'every machine has kept its files')
  return `${copies[0]?.id}/${copies[0]?.name}`
}
