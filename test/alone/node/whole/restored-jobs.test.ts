// A backup holds sessions whose processes never return. The jobs of the restored cluster must not pay for them.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { newestVersion } from '../../../../src/common/cluster-version.ts'
import { follower } from '../../../tools/node/node-kit.ts'
import { commit, elect, opening, replicate } from './store-changes.ts'

function adding(id: string) {
  return { op: 'transactions', list: [{ changes: [{ op: 'add', queue: 'q', id, json: '1' }] }] } as const
}

for (const [member, where] of [
  ['n1', 'the leader'],
  ['n3', 'another member'],
] as const) {
  test(`after a restore, a session of ${where} costs only the attempt that it was running`, async () => {
    const kit = await follower({ version: newestVersion })
    for (const id of ['n2', 'n3']) kit.transport.versions.set(id, newestVersion)
    const jobs = () =>
      ['running', 'waiting', 'new'].map((id) => {
        const job = kit.node.store.queues.get('q')?.jobs.get(id)
        return [job?.state, job?.runs.attempts]
      })
    await replicate(
      kit,
      { op: 'version', version: newestVersion },
      { op: 'configure', queue: 'q', settings: { attempts: 1, concurrency: 1 } },
      { ...opening('dead', member), beginning: 7 },
      { op: 'work', queue: 'q', session: 'dead', slots: 3 },
      adding('running'),
      adding('waiting'),
    )
    await elect(kit)
    await kit.advanceAnswered(300, 'n2', 'n3')
    await commit(kit, { op: 'configure', queue: 'q', settings: { concurrency: null } }, adding('new'))
    await kit.advanceAnswered(11_000, 'n2', 'n3')
    assert.equal(kit.node.store.sessions.isOpen('dead'), false)
    await commit(kit, opening('alive', 'n2'), { op: 'work', queue: 'q', session: 'alive', slots: 3 })
    assert.deepEqual(jobs(), [
      ['failed', 1],
      ['running', 1],
      ['running', 1],
    ])
  })
}
