// A real node with the heap of a small machine: its store is full before its heap is.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { runAt } from '../../../tools/cli/command-line.ts'

const jobs = `${JSON.stringify('’'.padEnd(2000, 'x'))}\n`.repeat(400)

test('a backlog ends in store-full by default, and a limit that does not fit the heap brings a warning', async (t) => {
  const cluster = await ClusterProcesses.start({ size: 1, env: () => ({ NODE_OPTIONS: '--max-old-space-size=192' }) })
  t.after(() => cluster.close())
  await cluster.serve()
  const node = cluster.get('n1')
  const hasProblem = async (wanted: string) =>
    (await cluster.status('n1'))?.problems.some(({ name }) => name === wanted)
  const hasWarned = () => node.log.some((line) => line.includes('heap-small'))
  async function restart(limit: string): Promise<void> {
    await cluster.kill('n1')
    node.env = { ...node.env, MAX_STORE_BYTES: limit }
    cluster.start('n1')
    await cluster.serve()
  }

  await until('the limit', async () => (await cluster.status('n1'))?.store?.maxBytes)
  const request = { method: 'POST', headers: { 'content-type': 'application/x-ndjson' }, body: jobs }
  for (let answer = ''; !answer.includes('store-full');)
    answer = await (await fetch(`${node.apiUrl}/v1/jobs/mails`, request)).text()
  assert.deepEqual([await hasProblem('store-full'), await hasProblem('heap-small'), hasWarned()], [true, false, false])
  const { sizeBytes } = (await cluster.status('n1'))?.store ?? assert.fail()

  await restart('1GiB')
  await until('the warning', async () => hasWarned() && (await hasProblem('heap-small')))

  // A store that is far above a new limit loads whole, and does not stop a rolling restart.
  await restart('1MiB')
  await until('the new limit', async () => (await cluster.status('n1'))?.store?.isBeyondReserve)
  assert.equal((await cluster.status('n1'))?.store?.sizeBytes, sizeBytes)
  const exitCodeOf = async (...args: string[]) => (await runAt(node.apiUrl, args)).exitCode
  assert.deepEqual(
    [await exitCodeOf('status', '--wait'), await exitCodeOf('status'), await exitCodeOf('why')],
    [0, 1, 1],
  )
})
