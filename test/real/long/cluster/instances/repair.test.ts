// One instance of a deterministic application differs from the majority. It is set aside, and `repair` ends that.

import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { after, before, describe, it } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import { LedgerCluster } from '../../../../tools/cluster/ledger-cluster.ts'
import { becomesNotReady, failureOf } from '../../../../tools/cluster/refusals.ts'

const right = { machine: { deterministic: true, hasDigest: true } }
const wrong = { ...right, add: (amount: number) => (amount === 13 ? 0 : amount) }
let cluster: LedgerCluster

before(async () => {
  cluster = await LedgerCluster.start(right)
})
after(() => cluster.close())

const post = (id: string, path: string) =>
  cluster.request(id, 'POST', `${path}${path.includes('?') ? '&' : '?'}timeout=60s`)

describe('a leader whose application differs from the majority', () => {
  let odd = ''
  let healthy = ''
  let index = 0

  it('is named on every node with the first command that differs', async () => {
    odd = (await cluster.processes.leader()).id
    healthy = cluster.ids.find((id) => id !== odd) ?? ''
    await cluster.ledger(odd).deploy(wrong)
    await cluster.add(healthy, 5)
    index = (await cluster.add(healthy, 13)).index
    await cluster.add(healthy, 2)
    for (const id of cluster.ids) {
      const { what, next, severity } = await cluster.problem(id, 'instance-set-aside')
      assert.match(
        what,
        new RegExp(`^The application of ${odd} answered command ${index} differently from the majority`),
      )
      assert.match(next ?? '', new RegExp(`raft-sidecar repair ${odd}`))
      assert.equal(severity, id === odd ? 'critical' : 'warning')
      await until(`the journal of ${id}`, () => cluster.processes.get(id).log.join('').includes(what) || null)
    }
  })

  it('shows the command and the answer of each instance', async () => {
    const { body } = await cluster.request(healthy, 'GET', `/v1/commands/${index}/results`)
    const results = cluster.ids.map((member) => ({ member, result: member === odd ? '5' : '18', before: null }))
    assert.deepEqual(body, { index, command: '13', results })
  })

  it('refuses commands, barriers and backups, but serves keys and hands over leadership', async () => {
    const client = cluster.client(odd)
    await becomesNotReady(cluster.processes.get(odd), /set aside/)
    for (const call of [() => client.propose(1), () => client.barrier(), () => client.openBackup()])
      assert.equal((await failureOf(call())).code, 'set-aside')
    await cluster.shows(odd, 'another leader', ({ leader }) => leader !== null && leader.id !== odd)
    await client.kv.set('still', 'served', { timeoutMs: 30_000 })
    assert.equal((await cluster.request(healthy, 'GET', '/readyz/application')).status, 200)
  })

  it('still gets commands, and stays set aside after restarts with the right code', async () => {
    await cluster.add(healthy, 100)
    await until('the command to arrive', () => cluster.ledger(odd).state.total === 107 || null)
    await cluster.client(odd).snapshot()
    await cluster.restartSidecars([odd], 'SIGKILL')
    await cluster.ledger(odd).deploy(right)
    await until('its own snapshot', () => cluster.ledger(odd).state.total === 107 || null)
    await cluster.problem(odd, 'instance-set-aside')
    await cluster.running()
    assert.equal((await post(healthy, '/v1/application/compare')).body.outcome, 'different')
  })

  it('is repaired from the majority, after its state was saved to a file', async () => {
    const { body } = await post(odd, `/v1/members/${odd}/repair`)
    assert.deepEqual([body.state, body.from === odd], ['done', false])
    assert.equal(await readFile(body.detail, 'utf8'), '{"total":107}')
    assert.deepEqual(await cluster.totals(), [120, 120, 120])
    assert.equal((await cluster.add(odd, 1)).result, 121)
    const actions = (await cluster.client(healthy).audit()).map(({ action, subject }) => `${action} ${subject}`)
    assert.ok(actions.includes(`repair-instance ${odd}`), actions.join())
  })

  it('keeps the repaired state after a restart of the application and the sidecar', async () => {
    await cluster.restartSidecars([odd], 'SIGKILL')
    await cluster.ledger(odd).deploy(right)
    assert.deepEqual(await cluster.totals(), [121, 121, 121])
    assert.equal((await post(odd, '/v1/application/compare')).body.outcome, 'equal')
  })
})

describe('a majority whose state was changed from outside', () => {
  it('outvotes the right instance when the states are compared', async () => {
    for (const id of ['n1', 'n2']) cluster.ledger(id).state.total = 999
    assert.equal((await post('n1', '/v1/application/compare')).body.outcome, 'different')
    assert.match(
      (await cluster.problem('n3', 'instance-set-aside')).what,
      /^The state of the application of n3 differs/,
    )
  })

  it('refuses a source that cannot be one', async () => {
    const refusals = []
    for (const path of ['n1/repair?from=n1', 'n1/repair?from=n9', 'n9/repair'])
      refusals.push((await post('n1', `/v1/members/${path}`)).body.code)
    assert.deepEqual(refusals, ['cannot-repair', 'unknown-member', 'unknown-member'])
  })

  it('gets the state of that instance with `from`, which ends its finding', async () => {
    for (const id of ['n1', 'n2'])
      assert.equal((await post('n2', `/v1/members/${id}/repair?from=n3`)).body.state, 'done')
    assert.deepEqual(await cluster.totals(), [121, 121, 121])
    assert.deepEqual(cluster.processes.surprises, [])
  })
})

describe('a repair without a source', () => {
  it('copies the state of the majority, although another one has gone wrong without a finding', async () => {
    cluster.ledger('n1').state.total = 666
    const { state, from } = (await post('n1', '/v1/members/n2/repair')).body
    assert.deepEqual([state, from, cluster.ledger('n2').state.total], ['done', 'n3', 121])
    await cluster.problem('n1', 'instance-set-aside')
  })

  it('is refused when the other instances differ from each other', async () => {
    // n3 waits only for the digests of instances that it knows to run, and n2 has just been restored.
    await cluster.running()
    cluster.ledger('n2').state.total = 555
    const { code, detail } = (await post('n3', '/v1/members/n1/repair')).body
    assert.deepEqual([code, /--from NODE/.test(detail)], ['cannot-repair', true])
    for (const id of ['n1', 'n2']) await post('n3', `/v1/members/${id}/repair?from=n3`)
    assert.deepEqual(await cluster.totals(), [121, 121, 121])
  })
})

it('two repairs that name each other as their source do not wait for each other', async () => {
  const answers = await Promise.all(
    ['n1/repair?from=n2', 'n2/repair?from=n1'].map((path) => post('n3', `/v1/members/${path}`)),
  )
  const outcomes = answers.map(({ body }) => body.state ?? body.code)
  assert.ok(outcomes.includes('done') && !outcomes.includes('running'), String(outcomes))
})

it('a repair whose restore fails ends with the cause, and the instance gets commands again', async () => {
  await cluster.ledger('n3').deploy({ ...right, restoreError: 'the disk is read-only' }, true)
  await cluster.running()
  const { state, detail } = (await post('n1', '/v1/members/n3/repair?from=n1')).body
  assert.deepEqual([state, /could not be restored.*the disk is read-only/.test(detail)], ['failed', true])
  assert.equal((await cluster.add('n3', 1)).result, 122)
})

it('an instance that is set aside gives no backup after a crash, although its node has no majority', async () => {
  cluster.ledger('n3').state.total = 666
  await cluster.client('n3').snapshot()
  await cluster.add('n1', 1)
  await cluster.problem('n3', 'instance-set-aside')
  for (const id of cluster.ids) await cluster.processes.kill(id, 'SIGKILL')
  cluster.processes.start('n3')
  await cluster.shows('n3', 'its status', () => true)
  await assert.rejects(cluster.client('n3').openBackup(), { code: 'set-aside' })
})
