// The reader of transactions takes the values of users out as text. It agrees with JSON.parse, also on damaged texts.

import assert from 'node:assert/strict'
import { isUtf8 } from 'node:buffer'
import { test } from 'node:test'
import { Refusal } from '../../../../src/server/api/http/problem.ts'
import { transactionOf } from '../../../../src/server/api/store/transaction-body.ts'
import { maxJsonDepth } from '../../../../src/server/json/json.ts'
import type { AddJob } from '../../../../src/server/store/commands/job-changes.ts'
import type { Transaction } from '../../../../src/server/store/commands/transaction.ts'
import { fc } from '../../../tools/fast-check.ts'

const nested = (levels: number) => '['.repeat(levels) + ']'.repeat(levels)
const names = ['a', '1-2', 'finish', '-', 'a b', 'ü', 'a\\u0062', 'x'.repeat(101), 'x'.repeat(1025)]
const values = [
  ...['1.10', '{"data":"ü😀\uFFFD"}', ' [1,\r\n2] ', '"}]}"', nested(maxJsonDepth), nested(maxJsonDepth + 1)],
  ...['', ' ', '01', '1,"group":"g"', '1},{"delete":"k"', '1}],"if":[{"key":"k","modifiedIndex":0'],
]
const changes = names.flatMap((name) => [
  ...values.map((value) => `"set":"${name}","value":${value}`),
  ...values.map((value) => `"addJob":"${name}","data":${value}`),
  ...values.map((value) => `"addJob":"q","id":"${name}","group":"g","name":"${name}","unique":"u","data":${value}`),
  ...['id', 'group', 'name', 'unique'].map((field) => `"addJob":"q","${field}":"${name}","data":1`),
  ...values.map((value) => `"finishJob":"${name}","queue":"q","token":7,"result":${value}`),
  ...['0', '7', '07', '7.5', '7 ', '9'.repeat(15), '9'.repeat(16), '7,"release":true'].map(
    (token) => `"finishJob":"1","queue":"${name}","token":${token}`,
  ),
])
const lines = changes.map((change) => Buffer.from(`{"then":[{${change}}]}`))

/** The transaction, or the code of the refusal. */
function read(line: Buffer): Transaction | string {
  try {
    return transactionOf(line, 'The body')
  } catch (error) {
    assert(error instanceof Refusal, String(error))
    return error.code
  }
}

/** Whatever is accepted is JSON, and each of its values is kept on one line. Returns whether it was accepted. */
function assertAgrees(line: Buffer): boolean {
  const transaction = read(line)
  if (typeof transaction === 'string') return false
  assert(isUtf8(line))
  const { then } = JSON.parse(line.toString())
  assert.equal(transaction.changes.length, then.length)
  for (const [at, change] of transaction.changes.entries()) {
    const json = 'json' in change ? change.json : undefined
    const { value, data = value, result = data } = then[at]
    assert.doesNotMatch(json ?? '', /[\r\n]/)
    assert.deepEqual(json && JSON.parse(json), result, line.toString())
  }
  return true
}

test('the values of a transaction are those that JSON.parse finds', () => {
  assert(lines.filter(assertAgrees).length > 50)
})

test('a value keeps its digits, and may nest as deep as the limit', () => {
  const add = (data: string) => read(Buffer.from(`{"then":[{"addJob":"q","name":"n","attempts":2,"data":${data}}]}`))
  for (const json of ['1.10', '{"data":"ü"}', nested(maxJsonDepth)])
    assert.equal(((add(json) as Transaction).changes[0] as AddJob).json, json)
  assert.equal(add(nested(maxJsonDepth + 1)), 'invalid-command')
})

test('the reader agrees with JSON.parse after any byte has changed', async () => {
  const short = fc.constantFrom(...lines.filter(({ length }) => length < 100))
  const byte = fc.oneof(fc.nat(255), fc.constantFrom(...Buffer.from('"\\,:{}[] 0')))
  const property = fc.property(short, fc.nat(), byte, (line, at, byte) => {
    const changed = Buffer.from(line)
    changed[at % line.length] = byte
    assertAgrees(changed)
  })
  await fc.assert(property, { numRuns: 3000 })
})

test('a value that is not UTF-8 is refused', () => {
  assert.equal(read(Buffer.from('{"then":[{"addJob":"q","data":"ü"}]}', 'latin1')), 'invalid-command')
})
