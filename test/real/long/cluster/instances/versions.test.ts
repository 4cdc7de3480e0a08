// A rolling deployment changes the rules of the application at one index, on all instances alike.

import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { LedgerCluster } from '../../../../tools/cluster/ledger-cluster.ts'
import { becomesNotReady, failureOf } from '../../../../tools/cluster/refusals.ts'

const second = { machine: { version: 2, deterministic: true } }
let cluster: LedgerCluster

before(async () => {
  cluster = await LedgerCluster.start({})
})
after(() => cluster.close())

describe('a deployment of version 2 over an application that declares no version', () => {
  const indexes = { old: 0, new: 0 }

  it('keeps version 1 in force while one instance is old, and names that instance', async () => {
    for (const id of ['n1', 'n2']) await cluster.ledger(id).deploy(second)
    const held = JSON.stringify([{ id: 'n3', reason: 'older' }])
    await cluster.allShow('that n3 holds it back', ({ machine }) => JSON.stringify(machine?.heldBackBy) === held)
    const { severity, what, next } = await cluster.problem('n1', 'application-upgrade-pending')
    assert.deepEqual([severity, next], ['warning', 'Deploy the new version on n3.'])
    assert.match(what, /still uses version 1 .* Version 2 waits for n3 \(an older application\)/)
    const { index, result } = await cluster.add('n1', 10)
    indexes.old = index
    assert.equal(result, 10)
  })

  it('refuses a command that needs version 2', async () => {
    const error = await failureOf(cluster.client('n1').propose(1, { version: 2, timeoutMs: 3000 }))
    assert.deepEqual([error.code, error.outcome], ['upgrade-pending', 'not_applied'])
    assert.match(error.message, /waits for n3/)
  })

  it('is held back by an application that is stopped', async () => {
    await cluster.ledger('n3').stop()
    await cluster.allShow(
      'that n3 does not answer',
      ({ machine }) => machine?.heldBackBy[0]?.reason === 'not-answering',
    )
    await cluster.allShow('version 1', ({ machine }) => machine?.version === 1)
  })

  it('raises the version when the last instance knows it', async () => {
    await cluster.ledger('n3').deploy(second)
    const { index, result } = await cluster.client('n3').propose(10, { version: 2, timeoutMs: 30_000 })
    indexes.new = index
    assert.equal(result, 30)
    assert.deepEqual(await cluster.totals(), [30, 30, 30])
  })

  it('gives each command its own version on a replay, also after a crash of the sidecar', async () => {
    await cluster.restartSidecars(['n2'], 'SIGKILL')
    cluster.ledger('n2').versions.clear()
    await cluster.ledger('n2').deploy(second)
    assert.deepEqual(await cluster.totals(), [30, 30, 30])
    assert.deepEqual(
      [...cluster.ledger('n2').versions],
      [
        [indexes.old, 1],
        [indexes.new, 2],
      ],
    )
  })

  it('gives no command and no snapshot to an instance that was rolled back', async () => {
    await cluster.client('n2').snapshot()
    await cluster.ledger('n2').deploy({})
    await cluster.add('n1', 1)
    await becomesNotReady(cluster.processes.get('n2'), /knows only version 1 .* uses version 2.* Deploy a release/)
    assert.equal((await cluster.problem('n1', 'application-outdated')).member, 'n2')
    assert.deepEqual(cluster.ledger('n2').state, { total: 0, position: 0 })
    await cluster.ledger('n2').deploy(second)
    assert.deepEqual(await cluster.totals(), [32, 32, 32])
    assert.deepEqual(cluster.processes.surprises, [])
  })
})
