// The failures that operators expect most, with real processes that compact their logs. A follower that was away for
// too long gets a snapshot, and a member that lost its data is refused.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { cp, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { ClusterProcesses, type SidecarProcess, type Status } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { missingOn, Workload } from '../../../tools/cluster/workload.ts'

const often = { SNAPSHOT_THRESHOLD: '50', MAX_LOG_ENTRIES: '20', SEGMENT_BYTES: '64KiB', MAX_COMMAND_BYTES: '4KiB' }

let cluster: ClusterProcesses

before(async () => {
  cluster = await ClusterProcesses.start({ size: 3, env: () => often })
})
after(() => cluster.close())

function status({ id }: SidecarProcess): Promise<Status> {
  return until(`the status of ${id}`, () => cluster.status(id))
}

async function writes(count: number, name: string): Promise<Workload> {
  const workload = new Workload(cluster, name).start()
  await workload.acknowledges(count)
  await workload.stop()
  return workload
}

async function aFollower(): Promise<SidecarProcess> {
  const leader = await cluster.leader()
  const follower = cluster.sidecars.find(({ id }) => id !== leader.id)
  assert(follower !== undefined)
  return follower
}

describe('a cluster of three sidecars', () => {
  it('elects a leader, and every node names it', async () => {
    for (const { id } of cluster.sidecars) await until(`${id} to serve`, () => cluster.status(id))
    const leader = await cluster.leader()
    for (const { id, apiUrl } of cluster.sidecars) {
      const named = await until(`${id} to know the leader`, async () => {
        const response = await fetch(`${apiUrl}/v1/leader`)
        return response.status === 200 ? ((await response.json()) as { id: string; self: boolean }) : null
      })
      assert.deepEqual([named.id, named.self], [leader.id, id === leader.id])
    }
  })

  it('loses no acknowledged command and continues when the leader is killed under load', async () => {
    const leader = await cluster.leader()
    const workload = new Workload(cluster, 'killed').start()
    await workload.acknowledges(50)
    await cluster.kill(leader.id)
    await workload.acknowledges(50)
    const successor = await cluster.leader()
    assert.notEqual(successor.id, leader.id)
    cluster.start(leader.id)
    await workload.acknowledges(50)
    await workload.stop()
    for (const { id } of cluster.sidecars) {
      await cluster.caughtUp(id)
      assert.deepEqual(await missingOn(cluster, id, workload.acknowledged, 'local'), [], `on ${id}`)
    }
  })

  it('takes over the lock of a killed process immediately, without waiting until the lock is stale', async () => {
    await cluster.kill('n1')
    cluster.get('n1').log = []
    const { log } = cluster.start('n1')
    // The library that keeps the lock would wait ten seconds.
    await until('n1 to serve again', () => cluster.status('n1'))
    assert.equal(log.join('').includes('lock'), false, log.join(''))
  })

  it('neither acknowledges a write nor answers a read on a leader that was paused while another was elected', async () => {
    const paused = await cluster.leader()
    const workload = new Workload(cluster, 'paused')
    assert.notEqual(await workload.write(paused.id), null)
    cluster.signal(paused.id, 'SIGSTOP')
    // The paused leader handles this request first when it resumes.
    const stale = fetch(`${paused.apiUrl}/v1/kv/paused/0`, { signal: AbortSignal.timeout(15_000) })
    const others = cluster.sidecars.filter(({ id }) => id !== paused.id)
    const successor = await until('another leader', async () => {
      const states = await Promise.all(others.map(({ id }) => cluster.status(id)))
      return others.find((_, i) => states[i]?.role === 'leader' && states[i]?.holdsQuorum) ?? null
    })
    const written = await fetch(`${successor.apiUrl}/v1/kv/paused/0`, { method: 'PUT', body: 'new' })
    assert.equal(written.status, 200)
    cluster.signal(paused.id, 'SIGCONT')
    const answer = await stale
    const read = (await answer.json()) as { value?: unknown }
    // The old leader either refuses the read or answers with the new value, never with the old one.
    if (answer.status === 200) assert.equal(read.value, 'new')
    else assert.equal(answer.status, 503)
    await cluster.caughtUp(paused.id)
    assert.equal((await cluster.status(paused.id))?.role, 'follower')
  })

  it('hands leadership over when the leader gets SIGTERM, without errors for clients of the other nodes', async () => {
    for (const { id } of cluster.sidecars) await cluster.caughtUp(id)
    const leader = await cluster.leader()
    const workload = new Workload(cluster, 'handed-over')
    assert.notEqual(await workload.write(leader.id), null)
    assert.equal(await cluster.kill(leader.id, 'SIGTERM'), 0)
    for (const { id } of cluster.sidecars) if (id !== leader.id) assert.notEqual(await workload.write(id), null)
    assert.deepEqual([...workload.failures], [])
    cluster.start(leader.id)
    await cluster.serve()
  })
})

describe('a cluster that takes snapshots often', () => {
  it('sends a snapshot to a follower that needs compacted entries, without an election', async () => {
    const away = await aFollower()
    const early = await writes(30, 'early')
    await cluster.kill(away.id)
    const meanwhile = await writes(120, 'meanwhile')
    const leader = await cluster.leader()
    // The latest snapshot may still be in progress.
    const before = await until('the log to be compacted', async () => {
      const now = await status(leader)
      return now.lastIndex - now.firstIndex < 100 ? now : null
    })
    away.log = []
    cluster.start(away.id)
    await until(`${away.id} to serve`, () => cluster.status(away.id))
    const after = await writes(50, 'after')
    await cluster.caughtUp(away.id)
    for (const { acknowledged } of [early, meanwhile, after])
      assert.deepEqual(await missingOn(cluster, away.id, acknowledged, 'local'), [])
    assert.match(away.log.join(''), /Installed the snapshot of/)
    assert.equal((await status(leader)).term, before.term)
  })

  it('loses nothing when all nodes are killed at once repeatedly, during snapshots and compaction', async () => {
    const workload = new Workload(cluster, 'all-killed').start()
    for (let round = 0; round < 2; round++) {
      await workload.acknowledges(60)
      await Promise.all(cluster.sidecars.map(({ id }) => cluster.kill(id)))
      for (const { id } of cluster.sidecars) cluster.start(id)
    }
    await workload.acknowledges(60)
    await workload.stop()
    const leader = await cluster.leader()
    assert.deepEqual(await missingOn(cluster, leader.id, workload.acknowledged, 'linearizable'), [])
    for (const { id } of cluster.sidecars) {
      await cluster.caughtUp(id)
      assert.deepEqual(await missingOn(cluster, id, workload.acknowledged, 'local'), [], `on ${id}`)
      const { snapshot, firstIndex } = await status(cluster.get(id))
      assert(snapshot !== null && snapshot.index >= firstIndex - 1)
    }
  })
})

describe('a member that lost data', () => {
  it('stops at every start with an older copy of its data directory', async () => {
    const forgetful = await aFollower()
    await writes(50, 'before-older')
    await cluster.kill(forgetful.id, 'SIGTERM')
    const [own, older] = [forgetful.dataDir, join(cluster.directory, 'older')]
    await cp(own, older, { recursive: true })
    cluster.start(forgetful.id)
    await isWholeAgain(forgetful)
    // The member has acknowledged no entry since the copy, so the others can recognize the copy only by its run number.
    await cluster.kill(forgetful.id, 'SIGTERM')
    const aside = join(cluster.directory, 'aside')
    await rename(own, aside)
    await rename(older, own)
    await accusedOfLostData(forgetful, /reports run \d+ of (its|a copied) data directory/)
    const { acknowledged } = await writes(50, 'after-older')
    assert.deepEqual(await missingOn(cluster, (await cluster.leader()).id, acknowledged, 'linearizable'), [])
    await rm(own, { recursive: true })
    await rename(aside, own)
    await isWholeAgain(forgetful)
    assert.deepEqual(await missingOn(cluster, forgetful.id, acknowledged, 'local'), [])
  })
})

/**
 * Starts the member until both other nodes have refused it. At each start it must exit, and log the reason and the fix.
 */
async function accusedOfLostData(forgetful: SidecarProcess, reason: RegExp): Promise<void> {
  const others = cluster.sidecars.filter(({ id }) => id !== forgetful.id)
  for (let starts = 1; ; starts++) {
    forgetful.log = []
    const { child } = cluster.start(forgetful.id)
    assert(child !== null)
    const [exitCode] = await once(child, 'close', { signal: AbortSignal.timeout(30_000) })
    const log = forgetful.log.join('')
    assert.equal(exitCode, 65, log)
    assert.match(log, /n\d refuses this node\. /)
    assert.match(log, reason)
    assert.match(log, /Restore the data directory that n\d used last\. .* run `raft-sidecar reset` on n\d/)
    const refusals = await Promise.all(others.map((other) => refusalBy(other, forgetful)))
    const said = refusals.filter((refusal) => refusal !== null)
    for (const refusal of said) assert.match(refusal, reason)
    assert(said.length > 0, 'at least one node must refuse the member')
    if (starts >= 2 && said.length === others.length) return
    assert(starts < 20, 'both other nodes must refuse the member within 20 starts')
  }
}

async function refusalBy(other: SidecarProcess, { id: wanted }: SidecarProcess): Promise<string | null> {
  const { members } = await status(other)
  return members.find(({ id }) => id === wanted)?.refusal ?? null
}

/** Waits until the member serves, has every committed entry, and is accepted by the other nodes. */
async function isWholeAgain(member: SidecarProcess): Promise<void> {
  if (member.child === null) cluster.start(member.id)
  await until(`${member.id} to serve`, () => cluster.status(member.id))
  await cluster.caughtUp(member.id)
  for (const other of cluster.sidecars) {
    await until(`${other.id} to accept ${member.id}`, async () =>
      (await refusalBy(other, member)) === null ? true : null,
    )
  }
}
