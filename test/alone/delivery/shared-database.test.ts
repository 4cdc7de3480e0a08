// Hooks whose position moves without this node. A database that other instances write does that again and again.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { watch } from '../node/watched.ts'
import { command, down, type Kit, type Reply, type ScriptedHooks, setUpAt } from './kit.ts'

/** Commits the next command, whose batch gets these answers. Then one poll of the position passes. */
async function commitNext({ hooks, log, clock, delivery }: Kit<ScriptedHooks>, ...replies: Reply[]): Promise<void> {
  const index = log.entries.length + 1
  hooks.script.push(...replies)
  log.append(command(index))
  delivery.commit(index)
  await clock.advance(1000)
}

/** Another instance has applied the batch first. */
function outrun(hooks: ScriptedHooks): Reply {
  return (after) => {
    hooks.moveTo(after + 1)
    return { type: 'elsewhere', position: after + 1 }
  }
}

test('delivery stops at the third time that the position passes what this node has sent', async () => {
  const kit = await setUpAt(1)
  const { hooks, clock, delivery } = kit
  for (let time = 1; time <= 2; time++) {
    await commitNext(kit, outrun(hooks))
    await commitNext(kit)
  }
  assert.deepEqual([delivery.appliedIndex, delivery.blocked], [5, null])
  await commitNext(kit, outrun(hooks))
  hooks.takeCalls()
  const confirmation = watch(delivery.confirm())
  await commitNext(kit)
  await clock.advance(60_000)
  assert.match(delivery.blocked ?? '', /instances share a database.* Change to a listener/)
  assert.deepEqual([hooks.calls, delivery.appliedIndex, confirmation.state], [['position'], 5, 'pending'])
})

test('a proxy that repeats one batch in a hundred never stops delivery', async () => {
  const kit = await setUpAt(1)
  for (let time = 1; time <= 4; time++) {
    await commitNext(kit, outrun(kit.hooks))
    for (let count = 0; count < 100; count++) await commitNext(kit)
  }
  assert.deepEqual([kit.delivery.appliedIndex, kit.delivery.blocked], [405, null])
})

test('batches whose answers were lost never stop delivery', async () => {
  const kit = await setUpAt(1)
  const { hooks, delivery } = kit
  for (let time = 1; time <= 5; time++) {
    // The batch takes effect late, so that only the 409 of its repetition shows it.
    await commitNext(kit, () => down, outrun(hooks))
    await commitNext(kit)
  }
  assert.deepEqual([delivery.appliedIndex, delivery.blocked], [11, null])
})

test('copies of a state that are loaded while the application is down never stop delivery', async () => {
  const kit = await setUpAt(1)
  const { hooks, log, clock, delivery } = kit
  for (let time = 1; time <= 5; time++) {
    hooks.told = new Error('connection refused')
    await clock.advance(1000)
    await commitNext(kit)
    hooks.moveTo(log.entries.length)
    await clock.advance(1000)
  }
  assert.deepEqual([delivery.appliedIndex, delivery.blocked], [6, null])
})
