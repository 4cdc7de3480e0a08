// Images of running machines are booted for a drill, and can reach the cluster.

import assert from 'node:assert/strict'
import { cp } from 'node:fs/promises'
import { basename } from 'node:path'
import { test } from 'node:test'
import { ClusterProcesses } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { createClient } from '../../../../../src/js/client/client.ts'
import { command } from '../../../../tools/cluster/command.ts'

/** An original has one heartbeat to answer, which must suffice on a busy machine. */
const timing = {
  HEARTBEAT_INTERVAL_MS: '4000',
  ELECTION_TIMEOUT_MIN_MS: '8000',
  ELECTION_TIMEOUT_MAX_MS: '9000',
  RPC_TIMEOUT_MS: '20000',
}

test('clones of two members stop no member, even when the third one restarts, and the status names them', async (t) => {
  const cluster = await ClusterProcesses.start({ size: 6, founders: 3, env: () => timing })
  t.after(() => cluster.close())
  const leader = await cluster.leader()
  const [follower = '', third = ''] = ['n1', 'n2', 'n3'].filter((id) => id !== leader.id)
  const cloned = [leader.id, follower].sort()
  for (const [at, id] of cloned.entries()) {
    const [original, clone] = [cluster.get(id), cluster.get(`n${4 + at}`)]
    await cluster.caughtUp(id)
    cluster.signal(id, 'SIGSTOP')
    // On another machine, the owner of the lock is gone.
    const filter = (path: string) => !/^(lock$|owner-)/.test(basename(path))
    await cp(original.dataDir, clone.dataDir, { recursive: true, filter })
    cluster.signal(id, 'SIGCONT')
    const { JOIN, ...env } = clone.env
    clone.env = { ...env, NODE_ID: id, MEMBERS: original.env.MEMBERS ?? '' }
  }
  for (const id of ['n4', 'n5']) cluster.start(id)

  const refusesBoth = () =>
    until(`${third} to refuse both clones`, async () => {
      assert.deepEqual(cluster.surprises, [])
      const status = await cluster.status(third)
      return status?.members.find(({ self }) => self)?.report?.sharedNames?.length === 2 && status
    })
  const shared = (await refusesBoth()).problems.filter(({ name }) => name === 'name-shared')
  assert.deepEqual(shared.map(({ member }) => member).sort(), cloned)
  await cluster.kill(third)
  cluster.start(third)
  await refusesBoth()

  const client = createClient({ url: cluster.get(third).apiUrl })
  await client.kv.set('a', 1, { timeoutMs: 60_000 }).finally(() => client.close())
  assert.deepEqual(cluster.surprises, [])

  await t.test('a forced replacement takes the name from both the original and its clone', async () => {
    const [original, clone] = [cluster.get(follower), cluster.get(`n${4 + cloned.indexOf(follower)}`)]
    const replacement = cluster.get('n6')
    replacement.env = { ...replacement.env, NODE_ID: follower }
    cluster.start(replacement.id)
    // The leader refuses until the new node listens, and until the restarted voter has caught up.
    await until('the replacement to be added', async () => {
      const { exitCode } = await command(cluster.get(third), 'add', '--force', '--timeout=60s', replacement.peerAddress)
      return exitCode === 0
    })
    await until('the original and its clone to stop', () => original.child === null && clone.child === null)
    const removed = [original, clone].map(({ id }) => `the sidecar ${id} ended with exit code 77`)
    assert.deepEqual(cluster.surprises.toSorted(), removed)
    assert.equal((await command(replacement, 'get', 'a', '--timeout=60s')).out, '1\n')
  })
})
