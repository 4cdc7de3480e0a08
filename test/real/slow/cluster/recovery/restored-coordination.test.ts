// A cluster that begins with a backup, or with the directory of a survivor, keeps expiring keys, jobs and schedules.
// Its tokens are larger than all tokens of the old cluster.

import assert from 'node:assert/strict'
import { rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { ClusterProcesses } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { type Client, createClient } from '../../../../../src/js/client/client.ts'
import { command } from '../../../../tools/cluster/command.ts'
import { Actor } from '../../../../tools/cluster/scenarios/actor.ts'
import { patient } from '../../../../tools/cluster/scenarios/actor-messages.ts'

// Both wait until the sessions of the old cluster have ended, so they share that time.
test('restore and recover keep expiring keys, jobs and schedules, and tokens grow', {
  concurrency: true,
}, async (t) => {
  const ways = (['restore', 'recover'] as const).map((way) =>
    t.test(`the new cluster continues after ${way}`, async (t) => {
      const cluster = await ClusterProcesses.start({ size: 1 })
      const sidecar = cluster.get('n1')
      const client = createClient({ url: sidecar.apiUrl })
      const actors: Actor[] = []
      t.after(() =>
        Promise.all([...actors.map((actor) => actor.kill()), client.close().finally(() => cluster.close())]),
      )
      async function run(...args: readonly string[]): Promise<void> {
        const { exitCode, out, error } = await command(sidecar, ...args)
        assert.equal(exitCode, 0, out + error)
      }
      function startActors(waits: boolean) {
        const holder = new Actor(sidecar.apiUrl, { type: 'holder', lock: 'reports' })
        const worker = new Actor(sidecar.apiUrl, { type: 'worker', queue: 'mails', slots: 1, waits })
        actors.push(holder, worker)
        return { holder, worker }
      }

      await cluster.serve()
      const old = startActors(true)
      await old.holder.said('held')
      await old.worker.said('ready')
      await fill(client)
      const [backup, survivor] = [join(cluster.directory, 'backup'), join(cluster.directory, 'survivor')]
      if (way === 'restore') await run('snapshot', backup)
      // No token of the old cluster is larger than this index, which the backup does not hold.
      const { modifiedIndex: lastIndex } = await client.kv.set('last', true)
      await cluster.kill('n1')
      for (const actor of actors) await actor.kill()
      await rename(sidecar.dataDir, survivor)
      if (way === 'restore') await run('restore', backup, '--no-paused')
      else await run('recover', survivor, sidecar.dataDir, '--accept-loss')
      await rm(survivor, { recursive: true })
      cluster.start('n1')
      await cluster.serve()

      const { holder, worker } = startActors(false)
      const grants = [await holder.said('held'), await worker.said('started'), await worker.said('started', 1)]
      for (const { token } of grants) assert(token > lastIndex, `Token ${token} follows index ${lastIndex}`)
      await assertContinues(client)
    }),
  )
  await Promise.all(ways)
})

async function fill(client: Client): Promise<void> {
  const mails = client.queue('mails')
  await mails.add(1, { id: 'running' })
  await mails.add(2, { id: 'waiting' })
  await mails.add(3, { id: 'delayed', delay: '1h' })
  await client.schedule('beat', { every: '500ms', job: { queue: 'beats', data: 'beat' } })
  await client.kv.set('long', 1, { ttl: '1h' })
  await client.kv.set('short', 1, { ttl: '5s' })
}

async function assertContinues(client: Client): Promise<void> {
  const mails = client.queue<number, { number: number }>('mails')
  assert.equal((await mails.result('running', patient)).number, 1)
  assert.equal((await mails.result('waiting', patient)).number, 2)
  assert.equal((await mails.get('delayed'))?.state, 'delayed')
  assert.equal((await mails.add(3, { id: 'delayed' })).existed, true)
  await until('the short-lived key to expire', async () => (await client.kv.get('short')) === null)
  assert.equal((await client.kv.get('long'))?.value, 1)
  const beats = client.queue('beats')
  const { waiting } = await beats.info()
  await until('the schedule to add a job', async () => (await beats.info()).waiting > waiting)
}
