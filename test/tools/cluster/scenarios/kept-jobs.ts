// Jobs in every state that does not change by itself, before and after something that must leave them as they are.

import assert from 'node:assert/strict'
import { JobError } from '../../../../src/js/client/client.ts'
import { patient } from './actor-messages.ts'
import type { Figure, Stage } from './stage.ts'

export async function keepsJobs(stage: Stage, disturb: () => Promise<Figure[]>): Promise<Figure[]> {
  const queue = stage.nodes[0].client.queue<string, string>('kept')
  const worker = queue.work(
    ({ id, data }) => {
      if (id === 'failed') throw new JobError('no such customer', { retryIn: 'never' })
      return `${data}!`
    },
    { stopOnSignals: false, onError: () => {} },
  )
  for (const id of ['done', 'failed']) await queue.result((await queue.add(`it’s ${id}`, { id })).id).catch(() => {})
  await worker.stop()
  for (const id of ['cancelled', 'first', 'second']) await queue.add(id, { id, group: 'g' })
  await queue.add('delayed', { id: 'delayed', delay: '1h' })
  await queue.remove('cancelled')

  async function read() {
    const jobs = []
    for await (const { id, state, at, group, attempts, waitsFor, error, data, result } of queue.list(patient))
      jobs.push({ id, state, at, group, attempts, waitsFor, error, data, result })
    return jobs
  }

  const before = await read()
  assert.deepEqual(
    before.map(({ state }) => state),
    ['waiting', 'waiting', 'delayed', 'failed', 'done', 'cancelled'],
  )
  const figures = await disturb()
  assert.deepEqual(await read(), before)
  assert.equal((await queue.add('again', { id: 'done' })).existed, true)
  await queue.retry('failed')
  const after = queue.work(({ data }) => data, { stopOnSignals: false })
  assert.deepEqual(await Promise.all(['first', 'second', 'failed'].map((id) => queue.result(id))), [
    'first',
    'second',
    'it’s failed',
  ])
  await after.stop()
  return [
    ...figures,
    { name: 'waiting, delayed, failed, done and cancelled jobs, each as before', value: before.length },
  ]
}
