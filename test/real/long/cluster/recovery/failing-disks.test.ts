// Real processes on real disks that are full, return errors, hang, rot or lose power. The cluster continues while a
// majority can, reports the problem, and keeps every acknowledged write exactly once.

import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { open, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { ClusterProcesses, type SidecarProcess, type Status } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { exitCodes } from '../../../../../src/server/base/errors.ts'
import { segmentName } from '../../../../../src/server/storage/log/segment.ts'
import { SlowSync, whyNoSlowSync } from '../../../../tools/cluster/slow-sync.ts'
import { type Acknowledged, missingOn, Workload } from '../../../../tools/cluster/workload.ts'
import { LoopDisk, whyNoLoopDisk } from '../../../../tools/storage/disk/loop-device.ts'

const skip = whyNoLoopDisk()
const rounds = Number(process.env.FAULT_ROUNDS ?? 1)
const storageFull = '507 storage-full not_applied'
const small = {
  SEGMENT_BYTES: '64KiB',
  MAX_COMMAND_BYTES: '4KiB',
  DISK_RESERVE_BYTES: '1MiB',
  SNAPSHOT_THRESHOLD: '100',
  MAX_LOG_ENTRIES: '50',
}

let cluster: ClusterProcesses
let disks: ReadonlyMap<string, LoopDisk>

/** Starts three nodes, each with its own disk. */
async function startOnDisks(t: TestContext): Promise<void> {
  t.after(async () => {
    // A process that waits for a frozen disk cannot be killed.
    for (const disk of disks.values()) await disk.thaw()
    await cluster.close()
  })
  const ids = ['n1', 'n2', 'n3']
  const made = await Promise.all(ids.map(() => LoopDisk.make(t, 64)))
  disks = new Map(ids.map((id, at) => [id, made[at] as LoopDisk]))
  cluster = await ClusterProcesses.start({
    size: ids.length,
    env: (id) => ({ ...small, DATA_DIR: join(diskOf(id).path, 'data') }),
  })
  // Clients write through every node, and no write may fail.
  for (const id of ids) await until(`${id} to serve`, () => cluster.status(id))
}

function diskOf(id: string): LoopDisk {
  const disk = disks.get(id)
  assert(disk !== undefined)
  return disk
}

function others(...ids: readonly string[]): readonly SidecarProcess[] {
  return cluster.sidecars.filter(({ id }) => !ids.includes(id))
}

async function statusThat(what: string, id: string, holds: (status: Status) => boolean): Promise<void> {
  await until(`${id} ${what}`, async () => {
    const status = await cluster.status(id)
    return status !== null && holds(status) ? true : null
  })
}

function ledByAnotherThan(id: string): Promise<SidecarProcess> {
  return until(`another leader than ${id}`, async () => {
    const states = await Promise.all(others(id).map((other) => cluster.status(other.id)))
    return others(id).find((_, at) => states[at]?.role === 'leader' && states[at].holdsQuorum) ?? null
  })
}

function ended(id: string): Promise<number | null> {
  const { child } = cluster.get(id)
  assert(child !== null)
  return until(`${id} to exit`, async () => {
    return child.exitCode === null && child.signalCode === null ? null : child.exitCode
  })
}

async function storageCheck({ apiUrl }: SidecarProcess): Promise<{ readonly status: number; readonly text: string }> {
  const response = await fetch(`${apiUrl}/readyz/storage`)
  return { status: response.status, text: await response.text() }
}

/** Whether the metrics of a follower report this problem. Its clients notice nothing, so it is a warning. */
async function reports({ apiUrl }: SidecarProcess, problem: string): Promise<boolean> {
  const response = await fetch(`${apiUrl}/metrics`)
  return (await response.text()).includes(`raft_sidecar_problem{name="${problem}",severity="warning",member=""} 1`)
}

/** Writes more than one segment of the log holds. Small writes would take ten times the CPU time. */
async function writeSegment({ apiUrl }: SidecarProcess): Promise<void> {
  const init = { method: 'PUT', body: 'x'.repeat(3500) }
  const answers = await Promise.all(Array.from({ length: 20 }, () => fetch(`${apiUrl}/v1/kv/segment`, init)))
  for (const answer of answers) assert.equal(answer.status, 200, await answer.text())
}

/** A compaction, or ext4 itself, can free blocks right after `fill`. The disk is then filled again. */
async function fillUntilNoticed(id: string, { acknowledged, failures }: Workload): Promise<void> {
  let filledAt = acknowledged.length
  await until(`${id} to say that its disk is full`, async () => {
    const status = await cluster.status(id)
    if (status?.disk.isFull === false && acknowledged.length > filledAt + Number(small.SNAPSHOT_THRESHOLD)) {
      if (await fillBesideReserve(id)) filledAt = acknowledged.length
    }
    return status?.disk.isFull
  }).catch((cause) => {
    throw new Error(`${acknowledged.length} writes have succeeded, and these have failed: ${[...failures]}`, { cause })
  })
}

/** Fills the disk only while the node has its reserve. Taking that room too would stall it, as in another test. */
async function fillBesideReserve(id: string): Promise<boolean> {
  const { child } = cluster.get(id)
  child?.kill('SIGSTOP')
  try {
    const hasReserve = existsSync(join(diskOf(id).path, 'data/reserve'))
    if (hasReserve) await diskOf(id).fill()
    return hasReserve
  } finally {
    child?.kill('SIGCONT')
  }
}

/** Asserts that each write was applied once, and that every node has it. */
async function assertKept(acknowledged: readonly Acknowledged[]): Promise<void> {
  assert(acknowledged.length > 0)
  assert.equal(new Set(acknowledged.map(({ index }) => index)).size, acknowledged.length)
  for (const { id } of cluster.sidecars) {
    await cluster.caughtUp(id)
    assert.deepEqual(await missingOn(cluster, id, acknowledged, 'local'), [], `on ${id}`)
  }
}

/** The subtests share the cluster. Each one leaves it running, with room on every disk. */
test('three nodes, each with its own disk', { skip }, async (t) => {
  await startOnDisks(t)

  await t.test(
    'a leader with a full disk hands leadership to a voter with room, without client errors, and can lead again',
    async () => {
      const full = await cluster.leader()
      const { child } = full
      const workload = new Workload(cluster, 'full').start()
      await workload.acknowledges(20)
      await diskOf(full.id).fill()
      await ledByAnotherThan(full.id)
      await statusThat('says that its disk is full', full.id, ({ disk }) => disk.isFull)
      const { status, text } = await storageCheck(full)
      assert.equal(status, 503)
      assert.match(text, /is full\. Writes succeed, because another node leads\. Free some space/)
      assert.equal(await reports(full, 'disk-full'), true)
      for (const { id } of cluster.sidecars) {
        const through = new Workload(cluster, `through-${id}`).start([id])
        await through.acknowledges(20)
        await through.stop()
        assert.deepEqual([...through.failures], [])
        workload.acknowledged.push(...through.acknowledged)
      }
      assert.equal((await cluster.status(full.id))?.disk.isFull, true)
      await diskOf(full.id).empty()
      await statusThat('has room again', full.id, ({ disk }) => !disk.isFull)
      assert.deepEqual([(await storageCheck(full)).status, await reports(full, 'disk-full')], [200, false])
      await workload.acknowledges(20)
      await workload.stop()
      assert.deepEqual([...workload.failures], [])

      // The third node is behind, so leadership can only go to the node whose disk was full.
      const leader = await cluster.leader()
      const third = others(full.id, leader.id)[0] as SidecarProcess
      if (leader.id !== full.id) {
        await cluster.kill(third.id)
        for (let i = 0; i < 10; i++) await workload.write(leader.id)
        assert.equal(await cluster.kill(leader.id, 'SIGTERM'), 0)
        cluster.start(third.id)
        await cluster.serve()
      }
      assert.equal((await cluster.leader()).id, full.id)
      assert.equal(full.child, child)
      assert.notEqual(await workload.write(full.id), null, [...workload.failures.keys()].join('; '))
      if (leader.id !== full.id) cluster.start(leader.id)
      await assertKept(workload.acknowledged)
    },
  )

  await t.test(
    'a node whose disk has no free byte waits, and catches up by a snapshot when there is room',
    async () => {
      const full = await cluster.leader()
      const { child } = full
      full.log = []
      const writers = others(full.id).map(({ id }) => id)
      const before = new Workload(cluster, 'last-bytes').start(writers)
      await before.acknowledges(20)
      await diskOf(full.id).fill()
      const leader = await ledByAnotherThan(full.id)
      await before.stop()
      await cluster.caughtUp(full.id)
      // The node frees its reserve file to continue, so the disk has to be filled again. It must get each segment
      // before the next one is written: a node that falls behind waits for a snapshot, and writes nothing to its log.
      await until(`writes of ${full.id} to wait for room`, async () => {
        await diskOf(full.id).fill()
        await writeSegment(leader)
        const { commitIndex } = await until('the status of the leader', () => cluster.status(leader.id))
        const { disk } = await until(`${full.id} to store the segment, or to wait`, async () => {
          const status = await cluster.status(full.id)
          const own = status?.members.find(({ id }) => id === full.id)
          return status?.disk.isStalled || (own?.matchIndex ?? 0) >= commitIndex ? status : null
        })
        return disk.isFull && disk.isStalled
      })
      const workload = new Workload(cluster, 'no-byte').start(writers)
      await workload.acknowledges(200)
      // The waiting node still takes entries into its memory, until the leader's window for it is full.
      await until(`the log of ${leader.id} to begin after that of ${full.id}`, async () => {
        await writeSegment(leader)
        const ahead = await cluster.status(leader.id)
        const behind = await cluster.status(full.id)
        return ahead !== null && behind !== null && ahead.firstIndex > behind.lastIndex + 1
      })
      const { text } = await storageCheck(full)
      assert.match(text, /is full\. Writes succeed, because another node leads\. Free some space/)
      await diskOf(full.id).empty()
      await statusThat('has room again', full.id, ({ disk }) => !disk.isFull && !disk.isStalled)
      await workload.stop()
      assert.equal(full.child, child)
      await assertKept([...before.acknowledged, ...workload.acknowledged])
      assert.match(full.log.join(''), /Installed the snapshot of/)
    },
  )

  await t.test(
    'nodes whose disks are all full refuse proposals, answer reads, and continue when there is room',
    async () => {
      await cluster.leader()
      const children = cluster.sidecars.map(({ child }) => child)
      const workload = new Workload(cluster, 'all-full').start()
      await workload.acknowledges(20)
      await Promise.all([...disks.values()].map((disk) => disk.fill()))
      for (const { id } of cluster.sidecars) await fillUntilNoticed(id, workload)
      for (const { id } of cluster.sidecars) {
        const refused = new Workload(cluster, `refused-${id}`)
        await until(`${id} to refuse a proposal`, async () => {
          await refused.write(id)
          return refused.failures.has(storageFull) ? true : null
        })
        workload.acknowledged.push(...refused.acknowledged)
      }
      for (const { id } of cluster.sidecars)
        assert.deepEqual(
          await missingOn(cluster, id, workload.acknowledged.slice(0, 20), 'linearizable'),
          [],
          `on ${id}`,
        )
      await until('the clients to be refused', () => workload.failures.has(storageFull))
      await Promise.all([...disks.values()].map((disk) => disk.empty()))
      await workload.acknowledges(20)
      await workload.stop()
      for (const failure of workload.failures.keys()) assert.match(failure, / not_applied$/)
      for (const { id } of cluster.sidecars) await statusThat('has room again', id, ({ disk }) => !disk.isFull)
      assert.deepEqual(
        cluster.sidecars.map(({ child }) => child),
        children,
      )
      await assertKept(workload.acknowledged)
    },
  )

  await t.test('a leader exits at the first disk error, and has every write after the disk is repaired', async () => {
    const failing = await cluster.leader()
    const workload = new Workload(cluster, 'error').start()
    await workload.acknowledges(20)
    const end = ended(failing.id)
    await diskOf(failing.id).shutDown()
    assert.equal(await end, exitCodes.ioError)
    assert.match(failing.log.join(''), /EIO.*The process must stop/)
    await workload.acknowledges(20)
    await workload.stop()
    for (const { id } of others(failing.id)) {
      await cluster.caughtUp(id)
      assert.deepEqual(await missingOn(cluster, id, workload.acknowledged, 'local'), [], `on ${id}`)
    }
    await diskOf(failing.id).remount()
    cluster.start(failing.id)
    await assertKept(workload.acknowledged)
  })

  await t.test('a leader whose process hangs with its disk is replaced, and follows afterwards', async () => {
    const hung = await cluster.leader()
    const { child } = hung
    const workload = new Workload(cluster, 'frozen').start(others(hung.id).map(({ id }) => id))
    await workload.acknowledges(20)
    await diskOf(hung.id).freeze()
    await ledByAnotherThan(hung.id)
    await workload.acknowledges(20)
    await diskOf(hung.id).thaw()
    await statusThat('follows', hung.id, ({ role, leader }) => role === 'follower' && leader !== null)
    await workload.acknowledges(20)
    await workload.stop()
    assert.equal(hung.child, child)
    await assertKept(workload.acknowledged)
  })

  await t.test(
    'a leader whose disk hangs hands leadership over, and reports the disk',
    { skip: whyNoSlowSync() },
    async () => {
      const hung = await cluster.leader()
      const { child } = hung
      const workload = new Workload(cluster, 'slow').start(others(hung.id).map(({ id }) => id))
      await workload.acknowledges(20)
      for (const sidecar of cluster.sidecars) sidecar.log = []
      // No sync returns before the test ends the delay.
      const slow = await SlowSync.of(child?.pid ?? 0, 600_000)
      try {
        const successor = await ledByAnotherThan(hung.id)
        assert.match(successor.log.join(''), new RegExp(`${hung.id} handed leadership over`))
        await statusThat('says that its disk hangs', hung.id, ({ disk }) => disk.isStalled)
        const { status, text } = await storageCheck(hung)
        assert.equal(status, 503)
        assert.match(text, /The disk of n\d does not complete its writes/)
        assert.equal(await reports(hung, 'disk-stalled'), true)
        await workload.acknowledges(20)
        assert.equal((await cluster.status(hung.id))?.role, 'follower')
      } finally {
        await slow.end()
      }
      await statusThat('finds that its disk answers', hung.id, ({ disk }) => !disk.isStalled)
      await workload.acknowledges(20)
      await workload.stop()
      assert.equal(hung.child, child)
      await assertKept(workload.acknowledged)
    },
  )

  await t.test(
    'nodes that all lose power keep every acknowledged write, also during snapshots and new segments',
    async () => {
      const workload = new Workload(cluster, 'power').start()
      for (let round = 0; round < rounds; round++) {
        await workload.acknowledges(200)
        await Promise.all([...disks.values()].map((disk) => disk.shutDown()))
        await Promise.all(cluster.sidecars.map(({ id }) => cluster.kill(id)))
        await Promise.all([...disks.values()].map((disk) => disk.remount()))
        for (const { id } of cluster.sidecars) cluster.start(id)
      }
      await workload.acknowledges(20)
      await workload.stop()
      await assertKept(workload.acknowledged)
    },
  )
})

test('a leader with a corrupt log stops instead of sending it, says what to do, and the others continue', async (t) => {
  t.after(() => cluster.close())
  cluster = await ClusterProcesses.start({
    size: 3,
    env: () => ({ SEGMENT_BYTES: '64KiB', MAX_COMMAND_BYTES: '4KiB' }),
  })
  const away = others((await cluster.leader()).id)[0] as SidecarProcess
  await cluster.kill(away.id)
  const workload = new Workload(cluster, 'w').start()
  await workload.acknowledges(20)
  await workload.stop()
  await writeSegment(await cluster.leader())
  // After a restart, the other two nodes hold the log only on disk, not in memory.
  for (const { id } of others(away.id)) await cluster.kill(id)
  for (const { id } of others(away.id)) cluster.start(id)
  const rotten = await cluster.leader()
  await cluster.caughtUp(rotten.id)
  const path = join(rotten.dataDir, segmentName(1))
  const at = (await readFile(path)).indexOf('"w/10"')
  await flip(path, at + 2)
  const end = ended(rotten.id)
  cluster.start(away.id)
  assert.equal(await end, exitCodes.dataError)
  const [, file, offset] =
    /Cannot use (\S+): damaged at offset (\d+)\..*run `raft-sidecar reset`/.exec(rotten.log.join('')) ?? []
  assert.equal(file, path)
  assert(Number(offset) < at && at - Number(offset) < 200, `the record at ${offset} does not hold offset ${at}`)
  const leader = await ledByAnotherThan(rotten.id)
  assert.notEqual(await workload.write(leader.id), null)
  for (const { id } of others(rotten.id)) {
    await cluster.caughtUp(id)
    assert.deepEqual(await missingOn(cluster, id, workload.acknowledged, 'local'), [], `on ${id}`)
  }
  cluster.start(rotten.id)
  assert.equal(await ended(rotten.id), exitCodes.dataError)
})

async function flip(path: string, offset: number): Promise<void> {
  const file = await open(path, 'r+')
  try {
    const byte = Buffer.alloc(1)
    await file.read(byte, 0, 1, offset)
    byte.writeUInt8(byte.readUInt8() ^ 1)
    await file.write(byte, 0, 1, offset)
  } finally {
    await file.close()
  }
}
