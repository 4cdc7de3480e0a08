// A machine whose queues change their names frees its outboxes and their keys.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import { patiently, Stage } from '../../../../tools/cluster/machine/stage.ts'
import { notebook } from './notebook.ts'

test('a queue gets each job once after its outbox was freed, whether its key has stayed or not', async (t) => {
  const stage = await Stage.start()
  t.after(() => stage.close())
  const client = stage.client()
  const book = await stage.deploy('n1', notebook)
  const post = (queue: string) => book.post({ queue, jobs: ['same'] }, patiently)
  const shows = (line: string) =>
    until(line, async () => {
      await client.barrier(patiently)
      return (await stage.withoutToken('/metrics')).includes(`raft_sidecar_limit_used${line}\n`)
    })
  async function deliver(count: number): Promise<void> {
    await post('old')
    await stage.jobs('old', count)
    await shows('{limit="machine-outbox-jobs"} 0')
    assert.equal((await stage.jobs('old')).length, count)
  }

  await deliver(1)
  await client.propose({ machine: 'free-outboxes' }, patiently)
  await shows('{limit="machine-queues"} 0')
  await deliver(2)

  await Promise.all(Array.from({ length: 499 }, (_, day) => post(`day-${day}`)))
  await until('the key to go', async () => (await client.kv.get('machine/outbox/old', patiently)) === null)
  await deliver(3)
  const worker = client.queue('other').work(() => null)
  await shows('{limit="node-sessions"} 1')
  await worker.stop()
})
