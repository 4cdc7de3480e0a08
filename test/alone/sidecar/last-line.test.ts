// The last line of a node shows where a bug is, but never the data that the message of its error may quote.

import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { test } from 'node:test'
import { ApplyError } from '../../../src/server/base/errors.ts'
import { InvariantError } from '../../../src/server/raft/assert.ts'
import { lastLineOf } from '../../../src/server/sidecar/last-line.ts'

const entry = { index: 7, term: 2, kind: 'store', op: 'set' }
const secret = `x${randomBytes(4).toString('hex')}`
const nothing = undefined as unknown as Record<string, unknown>

function lineAfter(run: () => unknown): string {
  try {
    run()
  } catch (error) {
    return JSON.stringify(lastLineOf(new ApplyError(entry, error)))
  }
  assert.fail('Nothing was thrown')
}

function raise(error: unknown): never {
  throw error
}

test('a message that may quote data is left out, and the stack stays', () => {
  for (const run of [
    () => JSON.parse(secret),
    () => BigInt(secret),
    () => nothing[secret],
    () => [1].map(secret as never),
    () => raise(new InvariantError(`The job ${secret} is missing`)),
    () => raise(new Error(`One line\n    at ${secret} (/file.js:1:2)`)),
  ]) {
    const line = lineAfter(run)
    assert.ok(!line.includes(secret), line)
    assert.match(line, /"stack":"\w+: \(the message is left out[^"]*\\n +at /)
  }
  assert.ok(!lineAfter(() => raise(secret)).includes(secret))
})

test('a key is left out even if the program has that word', () => {
  const key = String('quote')
  assert.doesNotMatch(
    lineAfter(() => nothing[key]),
    /reading/,
  )
})

test('a message whose words come from the program or the engine is shown', () => {
  assert.match(
    lineAfter(() => nothing.someField),
    /reading 'someField'/,
  )
  assert.match(
    lineAfter(() => raise(new Error('A fixed sentence'))),
    /Error: A fixed sentence/,
  )
  assert.match(
    lineAfter(() => Math.max(...new Array(1_000_000))),
    /Maximum call stack size exceeded/,
  )
})
