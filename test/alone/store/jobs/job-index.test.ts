// The index of jobs, with ids that share their number, their shard, or both.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Job, noDetails, noRuns } from '../../../../src/server/store/jobs/job.ts'
import { JobIndex } from '../../../../src/server/store/jobs/job-index.ts'
import { fc } from '../../../tools/fast-check.ts'

const ids = ['5-1', '6-1', '6-01', '1', '5-2', '5-1025', '5-1048577', '5-1000000001', 'a', 'b', '5-0']

test('the index behaves like a map', async () => {
  const step = fc.record({ id: fc.constantFrom(...ids), isNamed: fc.boolean(), deletes: fc.boolean() })
  const property = fc.property(fc.array(step, { minLength: 40 }), (steps) => {
    const index = new JobIndex()
    const model = new Map<string, Job | null>()
    for (const [sequence, { id, isNamed, deletes }] of steps.entries()) {
      const old = model.get(id) ?? null
      const identity = old ?? { id, isNamed, sequence, group: null, priority: 0 }
      const fields = { state: 'waiting', atMs: sequence, runs: noRuns, json: 'null', details: noDetails } as const
      const next = deletes && old !== null ? null : { ...identity, ...fields }
      index.replace(old, next)
      model.set(id, next)
      for (const each of ids) assert.equal(index.get(each), model.get(each) ?? undefined, each)
    }
  })
  await fc.assert(property)
})
