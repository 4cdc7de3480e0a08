// Two of three machines are lost for good. The third one becomes the only member of a new cluster, with the directories
// that systemd creates.

import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, symlinkSync } from 'node:fs'
import { readdir, rename, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, afterEach, test } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import { command } from '../../../../tools/cluster/command.ts'
import { serverEvents } from '../../../../tools/cluster/event-stream.ts'
import { type HookedCluster, startHooked } from '../../../../tools/cluster/hooked-application.ts'
import { failureOf } from '../../../../tools/cluster/refusals.ts'

let cluster: HookedCluster
const machines = mkdtempSync(join(tmpdir(), 'raft-machines-'))

/** As StateDirectory=raft-sidecar/orders with DynamicUser=yes: the directory is private, and a link leads to it. */
function createStateDirectory(id: string): string {
  const [link, real] = ['raft-sidecar', 'private/raft-sidecar'].map((path) => join(machines, id, 'var/lib', path))
  for (const path of [link, real]) mkdirSync(path as string, { recursive: true })
  mkdirSync(join(real as string, 'orders'))
  symlinkSync('../private/raft-sidecar/orders', join(link as string, 'orders'))
  return join(link as string, 'orders')
}

function stateDirectory(id: string): string {
  return join(machines, id, 'var/lib/raft-sidecar/orders')
}

afterEach(() => cluster.close())
after(() => rm(machines, { recursive: true }))

test('the last machine of a cluster continues alone, and nothing of the old cluster is repeated', async () => {
  cluster = await startHooked((id) => ({ DATA_DIR: '', STATE_DIRECTORY: createStateDirectory(id) }))
  const { processes, nodes } = cluster
  const [n1, n2, n3] = nodes
  await n1.client.propose('first', { key: 'first' })
  await n1.client.kv.set('greeting', 'hello')
  await n3.client.barrier()
  await n3.client.snapshot()
  const second = await n1.client.propose('second', { key: 'second' })
  const { modifiedIndex } = await n1.client.kv.set('greeting', 'good evening')
  const planned = await n1.client.kv.set('plan', 'a')
  const change = () => n3.client.kv.set('plan', 'b', { ifMatch: planned.modifiedIndex, idempotencyKey: 'change' })
  await change()
  await n3.client.barrier()
  await processes.kill('n3', 'SIGTERM')
  const lost = await n1.client.propose('lost')
  await n2.client.barrier()
  const old = await processes.leader().then(({ id }) => processes.status(id))
  assert(old !== null)
  const early = await command(n3.sidecar, 'recover', stateDirectory('n3'), join(machines, 'early'), '--accept-loss')
  assert.equal(early.exitCode, 1, early.error)
  assert.match(early.out, /\n- n1 at .* belongs to a cluster that has a majority\..*\n- n2 at .*\nWith --force/)
  for (const id of ['n1', 'n2']) await processes.kill(id)

  const directory = join(machines, 'n3/var/lib/private/raft-sidecar')
  const [survivor, recovered] = [join(directory, 'orders.old'), join(directory, 'orders')]
  await rename(recovered, survivor)
  const asked = await command(n3.sidecar, 'recover', survivor, recovered)
  assert.equal(asked.exitCode, 1, asked.error)
  assert.match(asked.out, /^The log of n3 in cluster test ends with entry \d+ of term \d+, written at 20/)
  assert.match(asked.out, /committed after that entry is lost/)
  assert.deepEqual(await readdir(directory), ['orders.old'])
  const done = await command(n3.sidecar, 'recover', survivor, recovered, '--accept-loss', '--json')
  assert.equal(done.exitCode, 0, done.error)
  const { after: beginning } = JSON.parse(done.out)
  assert(beginning.index > old.lastIndex && beginning.term > old.term)

  processes.start('n3')
  await until('n3 to lead', async () => ((await processes.status('n3'))?.holdsQuorum ? true : null))
  const third = await n3.client.propose('third')
  assert(third.index > beginning.index && third.term > beginning.term)
  assert.deepEqual(
    n3.application.effects.map(({ command }) => command),
    ['first', 'second', 'third'],
  )
  // Every command has kept its index, so this application continues where it was.
  assert.equal(n3.application.restores, 0)
  assert.equal((await n3.client.kv.get('greeting'))?.value, 'good evening')
  for (const [key, result] of [
    ['first', { count: 1 }],
    ['second', second.result],
  ] as const) {
    const repeated = await n3.client.propose(key, { key })
    assert.deepEqual([repeated.duplicate, repeated.result], [true, result])
  }

  assert.equal((await change()).duplicate, true)

  // Clients that saw the old cluster.
  const { code } = await failureOf(n3.client.watch({ after: lost.index })[Symbol.asyncIterator]().next())
  assert.equal(code, 'compacted')
  const abort = new AbortController()
  const watched = serverEvents(
    `${n3.sidecar.apiUrl}/v1/kv?prefix=`,
    { 'last-event-id': String(lost.index) },
    abort.signal,
  )
  assert.equal((await watched.next()).value?.event, 'reset')
  abort.abort()
  assert.equal((await n3.client.kv.get('greeting'))?.modifiedIndex, modifiedIndex)
  const missed: unknown[] = []
  for await (const { command } of n3.client.watch({ after: 0 })) if (missed.push(command) === 3) break
  assert.deepEqual(missed, ['first', 'second', 'third'])

  // The other survivor must not begin a third cluster.
  const again = await command(n1.sidecar, 'recover', stateDirectory('n1'), join(machines, 'again'), '--accept-loss')
  assert.equal(again.exitCode, 1, again.error)
  assert.match(
    again.out,
    /\n- n3 at .* belongs to a cluster that has a majority\. To join it, run `raft-sidecar reset`/,
  )

  // A machine of the old cluster that returns is refused. With an empty directory it joins, and its application gives
  // up what was lost.
  processes.start('n1')
  await until('n1 to be refused', async () => {
    const member = (await processes.status('n1'))?.members.find(({ id }) => id === 'n3')
    return member?.refusal ?? null
  })
  await processes.kill('n1')
  const emptied = join(machines, 'n1/var/lib/private/raft-sidecar/orders')
  for (const name of await readdir(emptied)) await rm(join(emptied, name), { recursive: true })
  processes.start('n1')
  await until('n1 to stand by', async () => {
    const members = (await processes.status('n3'))?.members ?? []
    return members.some(({ id, role }) => id === 'n1' && role === 'standby') ? true : null
  })
  await n1.client.barrier()
  assert.deepEqual(n1.application.effects, n3.application.effects)
  assert.equal(n1.application.restores, 1)
})

test('an application keeps its data when its node has taken a snapshot after the loss', async () => {
  cluster = await startHooked()
  const { processes, nodes } = cluster
  const [n1, n2, n3] = nodes
  await n1.client.propose('first')
  await n3.client.barrier()
  await Promise.all([n1, n2].map(({ id }) => processes.kill(id)))
  const taken = await command(n3.sidecar, 'snapshot')
  assert.equal(taken.exitCode, 0, taken.error)
  await processes.kill('n3', 'SIGTERM')
  const survivor = `${n3.sidecar.dataDir}.old`
  await rename(n3.sidecar.dataDir, survivor)
  const done = await command(n3.sidecar, 'recover', survivor, n3.sidecar.dataDir, '--accept-loss')
  assert.equal(done.exitCode, 0, done.error)
  processes.start('n3')
  await until('n3 to lead', async () => ((await processes.status('n3'))?.holdsQuorum ? true : null))
  await n3.client.propose('second')
  const commands = n3.application.effects.map((effect) => effect.command)
  assert.deepEqual([commands, n3.application.restores], [['first', 'second'], 0])
})
