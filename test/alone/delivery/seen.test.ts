// When the application is known to have seen the command at which delivery stops. Only then is a skip offered.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { HealthGate } from '../../../src/server/delivery/http/health.ts'
import { command, failure, setUp as setUpHooks } from './kit.ts'
import { type Answer, setUp } from './listener-kit.ts'

const unclear: readonly (Answer | Error)[] = [[502], [503], [504], [408], [522], new Error('other side closed')]

/** `isChecked`: whether a health check passes between the attempts. */
async function hasSeen(answer: Answer | Error, isChecked: boolean, warning?: string): Promise<boolean> {
  const { clock, route, start } = setUp(5)
  const gate: HealthGate = {
    health: { type: 'healthy', warning },
    get askedMs() {
      return isChecked ? clock.monotonicMs() : 0
    },
    watch() {},
    doubt() {},
    async close() {},
  }
  route.answer = () => answer
  const listener = await start({ gate })
  await clock.advance(10_000)
  assert.equal(listener.stopsAt, 6)
  return listener.progress.hasSeen === true
}

test('a listener has seen a command that it has answered itself', async () => {
  for (const status of [400, 409, 422, 500]) assert.equal(await hasSeen([status], false), true, String(status))
})

test('a failure that a proxy may cause counts only if the health check passes between two of them', async () => {
  for (const answer of unclear)
    assert.deepEqual([await hasSeen(answer, false), await hasSeen(answer, true)], [false, true], String(answer))
})

test('a health check that a rate limit has answered does not show that the listener has seen a command', async () => {
  assert.equal(await hasSeen([502], true, 'The check got 429'), false)
})

test('a command that is refused for its size has not been seen', async () => {
  assert.equal(await hasSeen([413], true), false)
})

test('hooks have seen a command that fails again after they have reported their position', async () => {
  const { hooks, log, clock, delivery, start } = setUpHooks()
  hooks.script.push(...Array(50).fill(failure('unavailable', 'other side closed')))
  log.append(command(1))
  start()
  delivery.commit(1)
  await clock.settle()
  const { told } = hooks
  hooks.told = new Error('no answer')
  await clock.advance(10_000)
  assert.deepEqual([delivery.stopsAt, delivery.hasSeen], [1, false])
  hooks.told = told
  await clock.advance(2000)
  assert.deepEqual([delivery.stopsAt, delivery.hasSeen], [1, true])
})
