// What a node knows of a member that keeps restarting.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { newestVersion } from '../../../../../src/common/cluster-version.ts'
import { findProblems } from '../../../../../src/server/node/status/diagnosis.ts'
import { leader, memberReport } from '../../../../tools/node/node-kit.ts'
import { settings } from '../../../../tools/statuses.ts'
import { commit, opening } from '../store-changes.ts'

test('the count of restarts outlasts the first report of the next process, which cannot know it yet', async () => {
  const kit = await leader()
  const counts = []
  for (const said of [{ roleMs: 2000, restarts: 3 }, { roleMs: 5 }, { roleMs: 500, restarts: 4 }, { roleMs: 2000 }]) {
    await kit.receive(memberReport('n2', said))
    counts.push(kit.node.status().members.find(({ id }) => id === 'n2')?.report?.restarts)
  }
  assert.deepEqual(counts, [3, 3, 4, undefined])
})

for (const [run, isNamed] of [
  [3, false],
  [4, true],
] as const)
  test(`a node with a session from ${run - 1} starts ago is ${isNamed ? 'named' : 'not named'} as restarting`, async () => {
    const kit = await leader({ version: newestVersion, hasApplication: false, run })
    await commit(kit, { op: 'version', version: newestVersion }, opening('s', 'n1'))
    await kit.advanceAnswered(1000, 'n2', 'n3')
    const problems = findProblems(kit.node.status(), settings)
    assert.equal(
      problems.some(({ name }) => name === 'member-restarting'),
      isNamed,
    )
  })
