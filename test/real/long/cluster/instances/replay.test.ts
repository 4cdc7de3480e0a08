import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { describe, it, type TestContext } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import { PoisonCommand } from '../../../../../src/js/client/hooks.ts'
import { LedgerCluster, type Release } from '../../../../tools/cluster/ledger-cluster.ts'
import { becomesNotReady } from '../../../../tools/cluster/refusals.ts'
import { soakTest } from '../../../../tools/variants.ts'

const lenient = { machine: {} }
const strict = { ...lenient, add: (amount: number) => (amount > 10 ? 0 : amount) }

async function start(t: TestContext, ...options: Parameters<typeof LedgerCluster.start>): Promise<LedgerCluster> {
  const cluster = await LedgerCluster.start(...options)
  t.after(() => cluster.close())
  return cluster
}

describe('a stricter release without a new version', () => {
  it('stops at its first instance, also across restarts of the sidecar, until the right code returns', async (t) => {
    const cluster = await start(t, lenient)
    await cluster.add('n1', 1)
    const { index } = await cluster.add('n1', 50)
    await cluster.shared((await cluster.add('n1', 2)).index)
    await cluster.restartSidecars(['n2'], 'SIGTERM')
    await cluster.ledger('n2').deploy(strict)
    const stopped = new RegExp(`On a replay, the application of n2 answered command ${index} differently than before`)
    await becomesNotReady(cluster.processes.get('n2'), stopped)
    // A member that answers too late is left out.
    const quote = await until('the answers of n2', async () =>
      (await cluster.client('n1').commandResults(index)).results.find(({ member }) => member === 'n2'),
    )
    assert.deepEqual(quote, { member: 'n2', result: '1', before: '51' })

    assert.equal((await cluster.add('n1', 4)).result, 57)
    await cluster.restartSidecars(['n2'], 'SIGKILL')
    await becomesNotReady(cluster.processes.get('n2'), stopped)
    const { problems } = await cluster.shows('n1', 'the stop', (status) => stopped.test(status.diagnosis))
    assert.deepEqual([problems[0]?.severity, cluster.ledger('n2').state.total], ['warning', 3])

    await cluster.ledger('n2').deploy(lenient)
    assert.deepEqual(await cluster.totals(), [57, 57, 57])
  })

  it('stops the only instance, until its answers are accepted', async (t) => {
    const cluster = await start(t, lenient, 1)
    await cluster.add('n1', 50)
    await cluster.ledger('n1').deploy(strict)
    await cluster.problem('n1', 'replay-differs')
    assert.equal((await cluster.request('n1', 'POST', '/v1/members/n1/repair')).body.code, 'cannot-repair')
    assert.equal((await cluster.request('n1', 'POST', '/v1/application/accept?timeout=30s')).status, 200)
    assert.equal((await cluster.add('n1', 1)).result, 1)
    await cluster.ledger('n1').deploy(strict)
    assert.deepEqual(await cluster.totals(), [1])
  })

  it('is not compared with COMPARE_APPLICATIONS=false', async (t) => {
    const cluster = await start(t, lenient, 1, { COMPARE_APPLICATIONS: 'false' })
    await cluster.add('n1', 50)
    await cluster.ledger('n1').deploy(strict)
    assert.deepEqual(await cluster.totals(), [0])
    await cluster.allShow('that it is off', ({ members }) => members[0]?.report?.instance?.comparison === 'off')
  })
})

describe('results that differ on every instance', () => {
  const random = (release: Release) => ({ ...release, answer: () => Math.random() })

  soakTest('are only a warning for an application that declares nothing, also on a replay', async (t) => {
    const cluster = await start(t, random({}))
    const { index } = await cluster.add('n1', 1)
    const { severity, what } = await cluster.problem('n2', 'results-differ')
    assert.equal(severity, 'warning')
    assert.match(what, new RegExp(`answered command ${index} differently from n\\d and n\\d\\. No majority agrees`))
    await cluster.ledger('n2').deploy(random({}))
    await cluster.add('n2', 1)
    await cluster.shows('n2', 'that it accepts writes', ({ acceptsWrites }) => acceptsWrites)
    await until('n2 to be ready', async () => (await cluster.request('n2', 'GET', '/readyz')).status === 200 || null)
  })

  it('are critical for a deterministic one, stop nothing, and need a source for a repair', async (t) => {
    const cluster = await start(t, random(lenient))
    await cluster.add('n1', 1)
    await cluster.allShow('three findings', ({ machine }) => machine?.findings.length === 3)
    assert.equal((await cluster.problem('n3', 'instances-differ')).severity, 'critical')
    for (const id of cluster.ids) await cluster.add(id, 1)
    const repair = (path: string) => cluster.request('n1', 'POST', `/v1/members/${path}timeout=60s`)
    assert.match((await repair('n2/repair?')).body.detail, /no majority agrees .* --from NODE/)
    for (const id of ['n2', 'n3']) assert.equal((await repair(`${id}/repair?from=n1&`)).body.state, 'done')
    assert.deepEqual(await cluster.totals(), [4, 4, 4])
  })

  soakTest('end as a finding when the digests are equal', async (t) => {
    const cluster = await start(t, random({ machine: { deterministic: true, hasDigest: true } }))
    await cluster.add('n1', 1)
    const ended = () =>
      cluster.ids.some((id) => /not known to differ any more/.test(cluster.processes.get(id).log.join('')))
    await until('the end of a finding', () => ended() || null)
    assert.deepEqual(await cluster.totals(), [1, 1, 1])
  })
})

it('a forced skip blames no instance, and those that have applied the command may replay without it', async (t) => {
  const cluster = await start(t, lenient)
  const rejects = (amount: number) => {
    if (amount === 50) throw new PoisonCommand('too much')
    return amount
  }
  await cluster.ledger('n3').deploy({ ...lenient, add: rejects })
  await cluster.add('n1', 1)
  const { index } = await cluster.add('n1', 50)
  await cluster.add('n2', 2)
  await cluster.client('n3').skip(index, { force: true })
  await cluster.shows('n3', 'two instances with the command', ({ problems }) =>
    problems.some(({ what }) => /n1 has applied a command that was skipped.* exists for n2/.test(what)),
  )
  const results = []
  for (const id of cluster.ids) results.push((await cluster.add(id, 4)).result)
  assert.deepEqual(results, [57, 61, 15])
  for (const id of ['n1', 'n2']) await cluster.ledger(id).deploy(lenient)
  await cluster.shared((await cluster.add('n1', 1)).index)
  assert.deepEqual(await cluster.totals(), [16, 16, 16])
})

it('a new member that keeps a wrong database is found without any command', async (t) => {
  const cluster = await start(t, { machine: { deterministic: true, hasDigest: true } })
  await cluster.add('n3', 1)
  await cluster.processes.kill('n3', 'SIGTERM')
  await cluster.client('n1').removeMember('n3')
  await rm(cluster.processes.get('n3').dataDir, { recursive: true })
  cluster.ledger('n3').state.total = 666
  cluster.processes.start('n3')
  assert.match((await cluster.problem('n3', 'instance-set-aside')).what, /^The state of the application of n3 differs/)
})
