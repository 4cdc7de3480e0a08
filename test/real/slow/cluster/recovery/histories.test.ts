// Which history a restore takes from files that real nodes have written. Each test continues the last.

import assert from 'node:assert/strict'
import { cp, mkdir, mkdtemp } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, test } from 'node:test'
import { ClusterProcesses, type SidecarProcess } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { timeOfBeginning } from '../../../../../src/server/raft/beginning.ts'
import { nodeDisk } from '../../../../../src/server/storage/disk/node-disk.ts'
import { readSnapshotHead } from '../../../../../src/server/storage/snapshots/stored-snapshot.ts'
import { movedClock, namesIn, ready, run, succeed } from '../../../../tools/cluster/backup-operator.ts'

/** Each machine has a data directory and a backup directory. One process plays them in turn. */
type Machine = 'old' | 'new'

interface Saved {
  readonly index: number
  readonly time: string
}

const hourMs = 3_600_000

let cluster: ClusterProcesses
let node: SidecarProcess
let placed: Saved
let packed: Saved
let paid: Saved
let cutOff: Saved

before(async () => {
  cluster = await ClusterProcesses.prepare({ size: 1 })
  node = cluster.get('n1')
})
after(() => cluster.close())

const backupsOf = (machine: Machine) => join(cluster.directory, `backups of ${machine}`)
const dataOf = (machine: Machine) => join(cluster.directory, machine)
const withData = (DATA_DIR: string) => ({ ...node, env: { ...node.env, DATA_DIR } })

async function whileRunning<Result>(machine: Machine, work: () => Promise<Result>, settings = {}): Promise<Result> {
  const { env } = node
  node.env = { ...env, DATA_DIR: dataOf(machine), ...settings }
  cluster.start('n1')
  await ready(cluster, 'n1')
  const result = await work()
  await cluster.kill('n1', 'SIGTERM')
  node.env = env
  return result
}

/** Resolves with the last entry of the backup. */
async function backUp(machine: Machine, order?: string): Promise<Saved> {
  const directory = backupsOf(machine)
  await mkdir(directory, { recursive: true })
  if (order !== undefined) await succeed(node, 'set', 'order', order)
  await succeed(node, 'snapshot', directory, '--keep', '48', '--with-log')
  const newest = (await namesIn(directory, '.snapshot')).at(-1)
  const { metadata } = (await readSnapshotHead(nodeDisk, `${directory}/${newest}`)) ?? assert.fail()
  return { index: metadata.lastIncluded.index, time: new Date(metadata.timestampMs).toISOString() }
}

async function copies(): Promise<string> {
  const directory = await mkdtemp(join(cluster.directory, 'copies-'))
  for (const machine of ['old', 'new'] as const) await cp(backupsOf(machine), directory, { recursive: true })
  return directory
}

/** Restores the copies of both machines on an empty one. */
async function restore(...words: string[]) {
  const spare = withData(await mkdtemp(join(cluster.directory, 'spare-')))
  return await run(spare, 'restore', await copies(), ...words)
}

async function entryOf(...words: string[]): Promise<number> {
  const { exitCode, stdout, stderr } = await restore(...words, '--json')
  assert.equal(exitCode, 0, stdout + stderr)
  return JSON.parse(stdout).index
}

/** The indexes that a refusal lists, after each has been restored. */
async function offeredBy({ exitCode, stderr }: Awaited<ReturnType<typeof run>>): Promise<number[]> {
  assert.equal(exitCode, 65, stderr)
  assert.match(stderr, /written after a later one began.* Nothing was changed/)
  const indexes = [...stderr.matchAll(/--until (\d+)$/gm)].map(([, index]) => Number(index))
  for (const index of indexes) assert.equal(await entryOf('--until', String(index)), index)
  return indexes
}

/** The entry is the saved one, or one of the few that the backup itself has caused. */
function assertAt(index: number | undefined, saved: Saved): void {
  assert.ok(saved.index <= Number(index) && Number(index) <= saved.index + 3, `${index} is not at ${saved.index}`)
}

test('one history needs no flag', async () => {
  await mkdir(backupsOf('new'))
  await whileRunning('old', async () => {
    placed = await backUp('old', 'placed')
    for (const filler of 'abcd') await succeed(node, 'set', 'filler', filler)
    packed = await backUp('old', 'packed')
  })
  assertAt(await entryOf(), packed)
})

test('a backup from the first moment of a restored cluster needs no flag', async () => {
  const words = ['restore', backupsOf('old'), '--until', String(placed.index), '--json']
  const { after } = JSON.parse(await succeed(withData(dataOf('new')), ...words))
  // The first entry repeats the time of the restored point. With a clock that is behind, so do the next ones.
  const first = await whileRunning('new', () => backUp('new'), movedClock(-hourMs))
  assert.equal(first.time, placed.time)
  assertAt(await entryOf(), first)
  await until('the clock to pass the beginning', () => Date.now() > timeOfBeginning(after))
})

test('a cluster that was restored and went on needs no flag, also for a time before that restore', async () => {
  paid = await whileRunning('new', () => backUp('new', 'paid'))
  assertAt(await entryOf(), paid)
  for (const saved of [placed, packed, paid]) assertAt(await entryOf('--until', saved.time), saved)
})

test('a drill needs an index, and so does a time within it', async () => {
  cutOff = await whileRunning('old', () => backUp('old', 'shipped'))
  const [ofOld, ofNew] = await offeredBy(await restore())
  assertAt(ofOld, cutOff)
  assertAt(ofNew, paid)
  assertAt((await offeredBy(await restore('--until', paid.time)))[1], paid)
  assertAt(await entryOf('--until', packed.time), packed)
})

test("the log of a machine that was cut off does not decide a time after the new cluster's beginning", async () => {
  const words = ['restore', await copies(), '--replace', '--dry-run', '--until']
  const [ofOld] = await offeredBy(await run(withData(dataOf('old')), ...words, cutOff.time))
  assertAt(ofOld, cutOff)
  await succeed(withData(dataOf('old')), ...words, packed.time)
})

test('a cluster that was cut off does not win, although it has saved for four hours longer', async () => {
  const late = await whileRunning('old', () => backUp('old', 'lost'), movedClock(4 * hourMs))
  assert.ok(Date.parse(late.time) > Date.parse(paid.time) + 3 * hourMs)
  const [ofOld, ofNew] = await offeredBy(await restore())
  assertAt(ofOld, late)
  await succeed(withData(dataOf('old')), 'restore', await copies(), '--replace', '--until', String(ofNew))
  assert.match(await whileRunning('old', () => succeed(node, 'get', 'order')), /paid/)
})
