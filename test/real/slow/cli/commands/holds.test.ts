// What the command line says about a held job.

import assert from 'node:assert/strict'
import { it } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import { cliExitCodes } from '../../../../../src/cli/exit-codes.ts'
import { createClient } from '../../../../../src/js/client/client.ts'
import { useNode } from '../../../../tools/cli/real-node.ts'

const { cluster, run, ok, start } = useNode()

it('`job`, `jobs`, `retry`, `follow`, `queue` and `status` name a held job and its step', async (t) => {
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
  const body = JSON.stringify({ id: 'w', token, snooze: '1h', meta, held: { reason: 'not called', step: 'check' } })
  const answer = await fetch(`${url}/finish`, { method: 'POST', body, headers: { 'content-type': 'application/json' } })
  assert.equal(answer.status, 200, await answer.text())
  const record = await ok('job', 'orders', 'w')
  assert.match(record, /^Version +2\nNow +held at check\nReason +not called$/m)
  assert.match(record, /^Step +ship +done [- ]*\nNext +check +held .* the job is held here$/m)
  assert.match(record, /^\S+ to \S+ {2}held/m)
  assert.doesNotMatch(record, /path!|snoozed/)
  await ok('enqueue', 'orders', '1', '--id', 'later', '--delay', '1h')
  const listed = await ok('jobs', 'orders', '--held')
  assert.match(listed, /^w .* held at check +not called/m)
  assert.doesNotMatch(listed, /later/)
  for (const [id, what] of [
    ['w', /is held, because not called/],
    ['later', /is due at/],
  ] as const) {
    const { exitCode, stderr } = await run('retry', 'orders', id, '--json')
    const { code, message } = JSON.parse(stderr).error
    assert.deepEqual([exitCode, code], [cliExitCodes.refused, 'job-not-failed'])
    assert.match(message, what)
    assert.match(message, /`raft-sidecar run-now orders ID`/)
  }
  assert.match(await ok('retry', 'orders', '--held'), /^0 jobs .*`raft-sidecar run-now orders --held`/)
  const follower = start(t, 'follow', 'orders', 'w')
  await until(() => /^held +w +not called$/m.test(follower.stdout))
  assert.match(
    await ok('queue', 'orders'),
    /^Held +1, including any that wait for a newer worker\nVersions +2 is the oldest/m,
  )
  await until(async () => /"check"/.test((await run('status')).stdout))
})

it('`run-now` does not time out the wait of a held job, and `retry` says when it would time one out', async (t) => {
  const client = createClient({ url: cluster().get('n1').apiUrl, onError: () => {} })
  t.after(() => client.close())
  const queue = client.queue('paying')
  let isFaulty = false
  let runs = 0
  queue.work(
    async (_, { sleep, waitFor }) => {
      runs++
      await Promise.all([sleep('nap', isFaulty ? ('soon' as never) : '1h'), waitFor('paid', { timeout: '1d' })])
    },
    { stopOnSignals: false, onError: () => {} },
  )
  const hasRun = (count: number) => until(async () => runs >= count && (await queue.get('w'))?.state === 'delayed')
  await queue.add(1, { id: 'w' })
  await hasRun(1)
  assert.match((await run('retry', 'paying', 'w')).stderr, /but sleeps in nap.*run-now paying ID`$/m)
  isFaulty = true
  await ok('run-now', 'paying', 'w')
  await hasRun(2)
  assert.match((await run('retry', 'paying', 'w')).stderr, /but is held/)
  isFaulty = false
  assert.doesNotMatch(await ok('run-now', 'paying', 'w'), /timed out/)
  await hasRun(3)
  assert.match(
    (await run('retry', 'paying', 'w')).stderr,
    /but waits for paid.*Its wait for the message then times out/,
  )
  assert.match(await ok('send', 'paying', 'w', 'paid'), /accepted/)
})
