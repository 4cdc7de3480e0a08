// Only a caught-up application that answers late is suspected of a full pool.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { command, leader, timeoutMs } from '../../../../tools/node/node-kit.ts'
import { watch } from '../../watched.ts'

for (const isReplay of [false, true])
  test(`a timeout ${isReplay ? 'during a replay does not point' : 'of a working application points'} to the pool`, async () => {
    const kit = await leader({ voters: ['n1'] }, [])
    const { delivery, node } = kit
    delivery.appliedIndex = kit.lastIndex
    await kit.advance(1000)
    if (isReplay) {
      delivery.appliedIndex = 0
      delivery.events?.rewound(0)
    }
    delivery.unanswered = { index: 1, sinceMs: kit.clock.nowMs }
    watch(node.propose(command(), timeoutMs))
    await kit.advance(timeoutMs + 100)
    Object.assign(delivery, { unanswered: null, appliedIndex: kit.lastIndex })
    await kit.advance(1000)
    assert.equal(node.status().application?.isStarving, isReplay ? undefined : true)
  })
