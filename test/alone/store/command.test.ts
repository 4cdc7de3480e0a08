// The payloads of store entries: encoding, and the commands that a node refuses from another node.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { maxJsonDepth } from '../../../src/server/json/json.ts'
import { keyProblem, maxKeyBytes, parseStoreCommand, storeCommandProblem } from '../../../src/server/store/command.ts'
import { commandOf, setOf } from '../../tools/store/store-kit.ts'

const longestKey = 'ü'.repeat(maxKeyBytes / 2)
const nested = (depth: number) => `${'['.repeat(depth)}${']'.repeat(depth)}`

test('a command is read as it was written', () => {
  assert.deepEqual(parseStoreCommand(setOf('k', ' [1e400] ', 7)), {
    op: 'set',
    key: 'k',
    valueJson: ' [1e400] ',
    ifModifiedIndex: 7,
  })
  for (const command of [
    { op: 'delete', key: longestKey, ifModifiedIndex: null },
    { op: 'delete-prefix', prefix: 'a/' },
    { op: 'hold', index: 3 },
    { op: 'release', index: 3 },
    { op: 'skip', index: 3, heldAt: 5, reason: 'line\nbreak' },
    { op: 'limit', maxKeys: 1 },
  ] as const) {
    assert.deepEqual(parseStoreCommand(commandOf(command)), command)
  }
})

for (const [name, payload, problem] of [
  ['another object', Buffer.from('{}'), /not a command/],
  ['a set without a value', Buffer.from('{"op":"set","key":"k"}'), /not a command/],
  ['a key that is too long', setOf(`${longestKey}a`, '1'), /not a command/],
  ['an empty prefix', commandOf({ op: 'delete-prefix', prefix: '' }), /not a command/],
  ['a negative condition', setOf('k', '1', -1), /not a command/],
  ['a value that is not JSON', setOf('k', '{'), /its value is not valid JSON/],
  ['a value that is nested too deeply', setOf('k', nested(maxJsonDepth + 1)), /its value nests/],
  ['a later version', commandOf({ op: 'version', version: 3 }), /it asks for version 3, .* supports versions up to 2/],
] as const) {
  test(`a node refuses ${name} from another node`, () => {
    assert.match(storeCommandProblem(payload, 2) ?? '', problem)
  })
}

test('a node accepts every valid command of another node', () => {
  assert.equal(storeCommandProblem(setOf('k', nested(maxJsonDepth)), 2), null)
  assert.equal(storeCommandProblem(commandOf({ op: 'hold', index: 1 }), 2), null)
  assert.equal(storeCommandProblem(commandOf({ op: 'version', version: 2 }), 2), null)
})

test('an invalid key is refused with the reason', () => {
  assert.equal(keyProblem(longestKey), null)
  assert.match(keyProblem('') ?? '', /is empty/)
  assert.match(keyProblem(`${longestKey}a`) ?? '', /more than 1024 bytes/)
  assert.match(keyProblem('a\ud800') ?? '', /surrogate/)
})
