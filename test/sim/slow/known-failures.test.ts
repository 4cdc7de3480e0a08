// Seeds that still fail. Each test expects its failure, so it turns red when the fault is fixed. Then write a directed
// test, remove the seed here, and update docs/guarantees.md.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runKept } from '../kit.ts'

test('EXPECTED FAILURE: the repair of an absent member blocks that of its source for 15 minutes', async () => {
  await assert.rejects(runKept([178_959_913]), { message: /^a repair ends: .*"from":"n3","state":"running"/ })
})
