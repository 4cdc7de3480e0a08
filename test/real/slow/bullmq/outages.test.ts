// BullMQ while a sidecar is away for longer than a session lasts.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { describe, type TestContext, test } from 'node:test'
import { type Processor, Queue, Worker } from 'bullmq'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { useSidecar } from '../../../../src/js/bullmq/bullmq.ts'
import { SidecarConnection } from '../../../../src/js/bullmq/connection.ts'
import { SidecarError } from '../../../../src/js/client/error.ts'
import { reaches } from '../../../tools/bullmq/scenarios/scene.ts'

function work(t: TestContext, url: string, lockDuration: number, processor: Processor, name = 'long'): Worker {
  useSidecar({ url })
  const worker = new Worker(name, processor, { connection: {}, lockDuration }).on('error', () => {})
  t.after(() => worker.close(true))
  return worker
}

function queueAt(t: TestContext, url: string, name = 'long'): Queue {
  useSidecar({ url })
  const queue = new Queue(name, { connection: {} })
  t.after(() => queue.close())
  return queue
}

/** The cluster closes after all that the test has opened. */
function withCluster(size: number, act: (t: TestContext, cluster: ClusterProcesses) => Promise<void>) {
  return async (t: TestContext) => {
    const cluster = await ClusterProcesses.start({ size })
    await act(t, cluster).finally(() => t.after(() => cluster.close()))
  }
}

// These tests mostly wait.
describe('an outage of a sidecar', { concurrency: true }, () => {
  test(
    'a job starts elsewhere only after its signal has aborted',
    withCluster(3, async (t, cluster) => {
      const leader = await cluster.leader()
      const own = cluster.sidecars.find(({ id }) => id !== leader.id) ?? assert.fail()
      const events: string[] = []
      const queue = queueAt(t, leader.apiUrl)
      await queue.add('n', {})
      // The signal aborts later than the session ends.
      work(t, own.apiUrl, 5000, (_job, _token, signal) => {
        events.push('started')
        return new Promise(() => signal?.addEventListener('abort', () => events.push('aborted')))
      })
      await until('the first start', () => events.length > 0)
      work(t, leader.apiUrl, 5000, async () => void events.push('started elsewhere'))
      await cluster.kill(own.id)
      await until('the abort', () => events.length > 1)
      await reaches(queue, { completed: 1 })
      assert.deepEqual(events, ['started', 'aborted', 'started elsewhere'])
    }),
  )

  test(
    'a processor that gives up on its signal spends no attempt',
    withCluster(1, async (t, cluster) => {
      const { id, apiUrl } = await cluster.leader()
      const queue = queueAt(t, apiUrl)
      const signals: AbortSignal[] = []
      await queue.add('n', {})
      work(t, apiUrl, 1000, async (_job, _token, signal) => {
        if (signals.push(signal as AbortSignal) > 1) return
        await once(signal as AbortSignal, 'abort')
        throw new Error('aborted')
      })
      await until('the start', () => signals.length > 0)
      await cluster.kill(id)
      await until('the abort', () => signals[0]?.aborted)
      cluster.start(id)
      await reaches(queue, { completed: 1, failed: 0 })
      assert.equal((await queue.getJob('1'))?.attemptsMade, 1)
    }),
  )

  test(
    'an add beside a session times out',
    withCluster(1, async (t, cluster) => {
      const { id, apiUrl } = await cluster.leader()
      const connection = new SidecarConnection({ url: apiUrl })
      t.after(() => connection.close())
      connection.session.enter()
      await until('the session', () => connection.session.isValid)
      await cluster.kill(id)
      const change = JSON.stringify({ addJob: 'late', data: 1 })
      const order = connection.orderOf('late')
      await assert.rejects(order.send([change], { timeoutMs: 1000 }, undefined), SidecarError)
    }),
  )
})
