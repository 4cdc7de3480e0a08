// The lines of cluster versions 6 and 8 in a snapshot: they appear only after the upgrade, and damaged ones are
// refused.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { since } from '../../../src/common/cluster-version.ts'
import { InvalidSnapshotError } from '../../../src/server/base/errors.ts'
import { DrivenStore, set } from '../../tools/store/driven-store.ts'
import { change, commandOf, newStore, nextEntry, setOf, storeFrom, textOf } from '../../tools/store/store-kit.ts'

test('a store below version 6 writes the bytes of the previous release', async () => {
  const store = newStore()
  change(
    store,
    commandOf({ op: 'version', version: since.tables - 1 }),
    setOf('a', '[1]'),
    commandOf({ op: 'limit-bytes', maxBytes: 1 }),
  )
  store.apply(nextEntry(store, { key: '~0123456789abcdef.1.1', clusterTimeMs: 9 }))
  assert.deepEqual((await textOf(store)).split('\n'), [
    'raft-sidecar-store 1 {"clusterTimeMs":9,"maxKeys":250000,"version":5}',
    'k ["~0123456789abcdef.1.1",4,1,1004,9,"json:[1]"]\t',
    'i ["a",2,2]\t[1]',
    'end 3',
    '',
  ])
})

const kit = new DrivenStore('s', 't')
kit.lock('s')
kit.lock('t')
kit.work('s', 1)
kit.add('a')
kit.add('b')
kit.transact([set('k', { session: 't' })])
kit.run({ op: 'schedule', name: 'n', timing: { kind: 'every', everyMs: 5 }, missed: 'skip', job: null, json: '[7]' })
kit.apply({ key: '~0123456789abcdef.1.1' })

for (const [damage, before, after] of [
  ['rows below version 6', '"version":6', '"version":5'],
  ['an unknown kind of row', '\nc {', '\nx {'],
  ['an ordinary key in a numbered record', '["~', '["'],
  ['a record from the future', 'def",1,0]', 'def",1,5]'],
  ['two sessions with one id', '"id":"t"', '"id":"s"'],
  ['two sessions with one number', '"number":3', '"number":2'],
  ['two holders of a lock', '"state":"waiting"', '"state":"held"'],
  ['a line without a holder', '"state":"held"', '"state":"waiting"'],
  ['a fencing token from the future', '"token":4', '"token":99'],
  ['a claim of an unknown session', '"session":"t"', '"session":"x"'],
  ['an interval of zero', '"everyMs":5', '"everyMs":0'],
  ['a schedule without its command', '\t[7]', ''],
  ['a worker of an unknown session', '"session":"s","slots"', '"session":"x","slots"'],
  ['two jobs with one id', 'j ["b"', 'j ["a"'],
  ['two jobs with one place', '"b",true,2', '"b",true,1'],
  ['a job after the last one', '"jobSequence":2', '"jobSequence":1'],
  ['a count of jobs that cannot rise any more', '"jobSequence":2', `"jobSequence":${Number.MAX_SAFE_INTEGER}`],
  ['a running job without a session', '0,"waiting"', '0,"running"'],
  ['a running job of a session that does not work', '"session":"s","token"', '"session":"t","token"'],
  ['the token of a job from the future', '"token":7', '"token":99'],
  ['data that is not JSON', '\t"data"', '\t"data'],
  ['a key of an unknown session', 'null,"t",9', 'null,"x",9'],
  ['a lifetime from the future', 'null,"t",9', 'null,"t",99'],
] as const) {
  test(`a snapshot with ${damage} is refused`, async () => {
    const text = await textOf(kit.store)
    await storeFrom(text, kit.index)
    await assert.rejects(storeFrom(text.replace(before, after), kit.index), InvalidSnapshotError)
  })
}

/** Three jobs that were added together, and a later one. */
function withNeighbours(version: number): DrivenStore {
  const kit = new DrivenStore()
  kit.run({ op: 'version', version })
  kit.transact(['a', 'b', 'c'].map((id) => ({ op: 'add', queue: 'q', id, json: '1' })))
  kit.pass(1)
  kit.add('d')
  return kit
}

test('from version 8 on, a job leaves out what it shares with the job before it', async () => {
  for (const [version, shared] of [
    [7, ',"waiting",1000000,null'],
    [8, ''],
  ] as const) {
    const { store, index } = withNeighbours(version)
    const text = await textOf(store)
    assert.deepEqual(text.match(/^j .*/gm), [
      'j ["a",true,1,null,0,"waiting",1000000,null]\t1',
      `j ["b",true,2,null,0${shared}]\t1`,
      `j ["c",true,3,null,0${shared}]\t1`,
      'j ["d",true,4,null,0,"waiting",1000001,null]\t"data"',
    ])
    const [loaded, saved] = [await storeFrom(text, index), store].map(({ queues }) => {
      const copy = queues.get('q')?.copy() ?? assert.fail('The queue is missing')
      return { ...copy, groups: [...copy.groups] }
    })
    assert.deepEqual(loaded, saved)
  }
})

test('a short row is refused below version 8, and as the first job of a queue', async () => {
  const { store, index } = withNeighbours(8)
  const text = await textOf(store)
  for (const damaged of [text.replace('"version":8', '"version":7'), text.replace(',"waiting",1000000,null', '')])
    await assert.rejects(storeFrom(damaged, index), InvalidSnapshotError)
})
