import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SidecarConnection } from '../../../../src/js/bullmq/connection.ts'

test('a connection forgets unused queues, and keeps those with a worker or an add', async (t) => {
  const connection = new SidecarConnection({ fetch: () => assert.fail('Nothing is sent') })
  t.after(() => connection.close())
  const partsOf = (name: string) => [connection.takesOf(name), connection.orderOf(name)] as const
  const before = { used: partsOf('used'), unused: partsOf('unused') }
  const kept = (name: keyof typeof before) => partsOf(name).map((part, at) => part === before[name][at])
  before.used[0].openWorkers++
  const added = before.used[1].alone(async () => {})
  for (let day = 0; day < 365; day++) partsOf(`day-${day}`)
  assert.deepEqual(kept('used'), [true, true])
  assert.deepEqual(kept('unused'), [false, false])
  await added
})
