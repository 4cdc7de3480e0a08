// The application learns which schedule has proposed a command, and no client can imitate that.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ApplyBodyEncoder } from '../../../src/server/delivery/http/apply-request.ts'
import { limits } from '../../../src/server/store/commands/limits.ts'
import { dueKey } from '../../../src/server/store/schedules.ts'
import { assertFits, readDocument } from '../../tools/api/described.ts'
import { entry } from '../../tools/entries.ts'

test('only the command of a schedule carries its name and its due time', async () => {
  const name = 'n'.repeat(100)
  const key = dueKey({ name, dueMs: limits.unixMs - 999, throughMs: limits.unixMs })
  const commands = [entry({ term: 1, index: 1, origin: 0, key }), entry({ term: 1, index: 2, origin: 7, key })]
  const sent = JSON.parse(new ApplyBodyEncoder('orders', 'n1').encode(0, commands).bytes.toString())
  assert.deepEqual(sent.commands[0].schedule, { name, due: '9999-12-31T23:59:59.000Z' })
  assert.equal(sent.commands[1].schedule, undefined)
  const document = await readDocument()
  const schema = document.webhooks.apply?.post?.requestBody?.content['application/json']?.schema
  assert.ok(schema !== undefined)
  assertFits(document, schema, sent, 'POST {APP_URL}/apply')
})
