// A node of release 0.12 knows neither `resetAttempts` nor `workDone`, and names the last attempt only for a job with
// meta. Beside it, a workflow in JavaScript must still take one way, and repeat no work.

import assert from 'node:assert/strict'
import { after, before, describe, test } from 'node:test'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { type Client, createClient } from '../../../../src/js/client/client.ts'
import { programOf, whyNoOldRelease } from '../../../tools/upgrades/releases.ts'

const quiet = { onError() {} }
const patiently = { timeoutMs: 60_000 }

describe('beside a node of release 0.12', { skip: whyNoOldRelease }, () => {
  let cluster: ClusterProcesses
  let raft: Client
  before(async () => {
    cluster = await ClusterProcesses.start({ size: 1, program: await programOf('old') })
    await cluster.serve()
    raft = createClient({ url: cluster.get('n1').apiUrl })
  })
  after(async () => {
    await raft.close()
    await cluster.close()
  })

  /** The card is declined this many times. Returns the job at its end, and the work that has run. */
  async function pay(name: string, attempts: number, declines: number) {
    const queue = raft.queue(name)
    const ran: string[] = []
    const card = () => {
      if (ran.push('card') <= declines) throw new Error('declined')
      return 'card'
    }
    const invoice = () => ran.push('invoice') && 'invoice'
    queue.work((_, { step }) => step('card', card).catch(() => step('invoice', invoice)), quiet)
    const { id } = await queue.add(null, { attempts, minBackoff: '1ms' })
    await queue.result(id, patiently).catch(() => {})
    return { job: (await queue.get(id)) ?? assert.fail(), ran }
  }

  test('a caught error is retried before its fallback', async () => {
    const { job, ran } = await pay('retried', 3, 1)
    assert.deepEqual([job.result, ran], ['card', ['card', 'card']])
  })

  test('the fallback runs after the last attempt, and the failed step does not run again', async () => {
    const { job, ran } = await pay('fallback', 2, 2)
    assert.deepEqual([job.result, ran], ['invoice', ['card', 'card', 'invoice']])
  })

  test('a job with one attempt fails instead of taking its fallback, and names the remedy', async () => {
    const { job, ran } = await pay('single', 1, 1)
    assert.deepEqual([job.state, ran], ['failed', ['card']])
    assert.match(String(job.error), /declined.*give the step `attempts`/s)
  })

  for (const owner of ['step', 'job'])
    test(`a ${owner} that returns a Map fails the job without a retry, and says that the work has succeeded`, async () => {
      const queue = raft.queue(`map-of-${owner}`)
      let runs = 0
      const work = () => new Map([['runs', ++runs]])
      queue.work((_, { step }) => (owner === 'step' ? step('count', work) : work()), quiet)
      const { id } = await queue.add(null, { attempts: 3, minBackoff: '1ms' })
      await assert.rejects(queue.result(id, patiently), /^(?=.*a Map)(?=.*has succeeded)/s)
      assert.deepEqual([(await queue.get(id))?.state, runs], ['failed', 1])
    })
})
