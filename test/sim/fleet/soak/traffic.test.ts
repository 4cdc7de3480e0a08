// The leader's work does not grow with the members. `npm run sim -- --traffic` prints the figures.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { measureLeader } from '../traffic.ts'

test('a leader of 50 members sends as many messages and bytes per command as a leader of 5', async () => {
  const load = { through: 'leader', perSecond: 500, seconds: 1 } as const
  const few = await measureLeader({ ...load, members: 5 })
  const many = await measureLeader({ ...load, members: 50 })
  assert.ok(few.messages > 4 && few.bytes > 400, 'each of four followers gets each command')
  // Only the pings grow with the members. They add 5 % at this load.
  assert.ok(many.messages < 1.1 * few.messages, `${many.messages} messages instead of ${few.messages}`)
  assert.ok(many.bytes < 1.05 * few.bytes, `${many.bytes} bytes instead of ${few.bytes}`)
})
