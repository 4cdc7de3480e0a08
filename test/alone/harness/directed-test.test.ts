// How `sim:bugs` decides whether a directed test has caught its bug.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { compileText } from '../../../scripts/build/compile.ts'
import { outcomeOf } from '../../sim/driver/directed-test.ts'

const program = compileText(
  'directed-example',
  `import { test } from 'node:test'
  const fail = () => { throw new Error('caught') }
  test('a sound test', () => {})
  test('another test', fail)
  test('a parent', (t) => t.test('its child #1', fail))
  test('a talkative test', () => {
    setInterval(() => console.log('x'.repeat(1_000_000)), 1)
    fail()
  })`,
)

test('only the failure of the named test counts', async () => {
  assert.equal((await outcomeOf(await program, 'sound test', 'sound|another')).kind, 'passes')
})

test('the failure of a subtest counts, also with a character that the report escapes', async () => {
  assert.equal((await outcomeOf(await program, 'child #1', 'parent|child')).kind, 'fails')
})

test('a process that keeps writing after the failure is ended', async () => {
  assert.equal((await outcomeOf(await program, 'talkative', 'talkative')).kind, 'fails')
})
