// Concurrent proposals with their own keys and traces get the same answers as alone, also from a node of release 0.12,
// which refuses keyed lines.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import type { Fetch, ProposeOptions } from '../../../../src/js/client/client.ts'
import { connect, failure } from '../../../tools/client/client-kit.ts'
import { programOf, whyNoOldRelease } from '../../../tools/upgrades/releases.ts'

const traceparent = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'

for (const age of ['new', 'old'] as const) {
  const title = `concurrent proposals with keys and traces take effect once through the ${age} release`
  test(title, { skip: age === 'old' && whyNoOldRelease }, async (t) => {
    const cluster = await ClusterProcesses.start({ size: 1, program: await programOf(age) })
    t.after(() => cluster.close())
    const statuses = new Set<number>()
    let losesAnswer = false
    const watching: Fetch = async (url, init) => {
      const response = await fetch(url, init)
      if (!url.includes('lines=keyed')) return response
      statuses.add(response.status)
      if (!losesAnswer) return response
      await response.text()
      throw new Error('The connection has ended')
    }
    const client = connect(t, { url: cluster.get('n1').apiUrl, fetch: watching })
    await until('a leader', () => client.leader().catch(() => null))
    const propose = (command: string, options: Pick<ProposeOptions, 'key' | 'traceparent'>) =>
      client.propose(command, options)

    const alone = await propose('alone', { key: 'alone' })
    const [ofBatch] = await client.proposeBatch(['line'], { key: 'K' })
    const [repeat, line, first, twin, reused, reusedLine] = await Promise.all([
      propose('alone', { key: 'alone' }),
      propose('line', { key: 'K/1' }),
      propose('twin', { key: '"twin', traceparent }),
      propose('twin', { key: '"twin', traceparent }),
      failure(propose('other', { key: 'alone' })),
      failure(propose('other', { key: 'K/1' })),
      propose('traced', { traceparent }),
    ])
    assert.deepEqual(repeat, { ...alone, duplicate: true })
    assert.deepEqual(line, { ...ofBatch, duplicate: true })
    assert.deepEqual([twin.index, [first, twin].filter(({ duplicate }) => duplicate).length], [first.index, 1])
    assert.deepEqual(await propose('twin', { key: '"twin' }), { ...first, duplicate: true })
    assert.deepEqual(reused, await failure(propose('other', { key: 'alone' })))
    assert.deepEqual([reusedLine.code, reusedLine.status], ['idempotency-key-reused', 422])

    const rivals = await Promise.allSettled(['rival 1', 'rival 2'].map((command) => propose(command, { key: 'rival' })))
    const losers = rivals.flatMap((rival) => (rival.status === 'rejected' ? [rival.reason] : []))
    assert.deepEqual(
      losers.map(({ code, status, outcome }) => [code, status, outcome]),
      [['idempotency-key-reused', 422, 'not_applied']],
    )

    losesAnswer = true
    await Promise.all([propose('lost with key', { key: 'lost' }), propose('lost with trace', { traceparent })])

    const { commands } = await client.readCommands({ after: 0 })
    assert.deepEqual(commands.map((each) => [String(each.command).replace(/ \d/, ''), each.traceparent]).sort(), [
      ['alone', null],
      ['line', null],
      ['lost with key', null],
      ['lost with trace', traceparent],
      ['rival', null],
      ['traced', traceparent],
      ['twin', traceparent],
    ])
    assert.deepEqual([...statuses], [age === 'new' ? 200 : 400])
  })
}
