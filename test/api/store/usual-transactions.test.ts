// The quick way to read the usual transactions agrees with the general way, on valid and on damaged texts.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { Refusal } from '../../../src/api/http/problem.ts'
import { transactionOf } from '../../../src/api/store/transaction-body.ts'
import { maxJsonDepth } from '../../../src/json.ts'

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

/** The text that would enter the log, or the code of the refusal. */
function read(line: Buffer): string {
  try {
    return JSON.stringify(transactionOf(line, 'The body'))
  } catch (error) {
    assert(error instanceof Refusal, String(error))
    return error.code
  }
}

/** A space at the end rules out the quick way. */
function assertAgrees(line: Buffer): void {
  assert.equal(read(line), read(Buffer.concat([line, Buffer.from(' ')])), line.toString())
}

test('both ways give the same entry or the same refusal', () => {
  for (const line of lines) assertAgrees(line)
})

test('both ways agree after any byte has changed', () => {
  const short = fc.constantFrom(...lines.filter(({ length }) => length < 100))
  const byte = fc.oneof(fc.nat(255), fc.constantFrom(...Buffer.from('"\\,:{}[] 0')))
  const property = fc.property(short, fc.nat(), byte, (line, at, byte) => {
    const changed = Buffer.from(line)
    changed[at % line.length] = byte
    assertAgrees(changed)
  })
  fc.assert(property, { numRuns: 3000 })
})

test('a value that is not UTF-8 is refused', () => {
  assert.equal(read(Buffer.from('{"then":[{"addJob":"q","data":"ü"}]}', 'latin1')), 'invalid-command')
})
