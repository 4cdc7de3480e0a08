// What the command line says about a held job.

import assert from 'node:assert/strict'
import { it } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import { useNode } from '../../../../tools/cli/real-node.ts'

const { cluster, run, ok } = useNode()

it('`job`, `jobs`, `queue` and `status` name a held job and its step', async (t) => {
  const url = `${cluster().get('n1').apiUrl}/v1/jobs`
  await ok('enqueue', 'orders', '1', '--id', 'w')
  const stream = await fetch(`${url}/orders/work`, { method: 'POST' })
  const events = stream.body?.pipeThrough(new TextDecoderStream()).getReader() ?? assert.fail('No stream')
  t.after(() => events.cancel())
  let text = ''
  const token = await until(async () => {
    text += (await events.read()).value
    return Number(/"token":(\d+),/.exec(text)?.[1]) || undefined
  })
  const meta = { 'path!': { version: 2 }, 'step:ship': {} }
  const body = JSON.stringify({ id: 'w', token, snooze: '1h', meta, held: { reason: 'not called', step: 'ship' } })
  const answer = await fetch(`${url}/finish`, { method: 'POST', body, headers: { 'content-type': 'application/json' } })
  assert.equal(answer.status, 200, await answer.text())
  const record = await ok('job', 'orders', 'w')
  assert.match(record, /^Version +2\nNow +held because of ship\nReason +not called$/m)
  assert.match(record, /^Step +ship +done .* the handler no longer reaches it, or calls it wrongly$/m)
  assert.doesNotMatch(record, /path!/)
  assert.match(await ok('jobs', 'orders'), /held because of ship +not called/)
  assert.match(
    await ok('queue', 'orders'),
    /^Held +1, including any that wait for a newer worker\nVersions +2 is the oldest/m,
  )
  await until(async () => /"ship"/.test((await run('status')).stdout))
})
