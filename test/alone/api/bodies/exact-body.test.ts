// The reader that keeps values as text agrees with JSON.parse, on valid and on damaged texts.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { parseExact } from '../../../../src/server/api/bodies/exact-body.ts'
import { Refusal } from '../../../../src/server/api/http/problem.ts'
import { fc } from '../../../tools/fast-check.ts'

const space = fc.constantFrom('', '', ' ', '\r\n\t')
const name = fc.constantFrom(
  '"value"',
  '"value"',
  '"v\\u0061lue"',
  '"v\\\\u0061lue"',
  '"\\"value"',
  '"__proto__"',
  '"\\\\"',
  '"\\"value\\":[{,😀"',
)
const { json } = fc.letrec<{ json: string }>((tie) => {
  const field = fc.tuple(name, space, fc.constant(':'), space, tie('json'), space).map((parts) => parts.join(''))
  return {
    json: fc.oneof(
      { maxDepth: 4, depthSize: 'max' },
      fc.oneof(name, fc.constantFrom('0', '-1.10e2', 'null', '"\\ud800"')),
      fc.array(tie('json'), { maxLength: 3 }).map((items) => `[${items}]`),
      { weight: 3, arbitrary: fc.array(field, { maxLength: 3 }).map((fields) => `{${fields}}`) },
    ),
  }
})

/** Puts the values back into their places. */
function read(text: string): unknown {
  const { parsed, texts } = parseExact(Buffer.from(text), 'The body', ['value'])
  assert.doesNotMatch(texts.join(''), /[\r\n]/)
  return JSON.stringify(
    JSON.parse(JSON.stringify(parsed), (key, value) => (key === 'value' ? JSON.parse(String(texts[value])) : value)),
  )
}

function assertAgrees(text: string): void {
  let expected: string
  try {
    expected = JSON.stringify(JSON.parse(text))
  } catch {
    assert.throws(() => read(text), Refusal)
    return
  }
  assert.equal(read(text), expected)
}

test('the reader accepts the same texts as JSON.parse, and finds the same values', async () => {
  const property = fc.property(
    json,
    fc.nat(),
    fc.nat(2),
    fc.constantFrom('', ...'",:\\[]{}1\n\u00a0'),
    (text, at, removed, added) => {
      const characters = [...text]
      assertAgrees(text)
      assertAgrees(characters.toSpliced(at % characters.length, removed, added).join(''))
    },
  )
  await fc.assert(property, { numRuns: 500 })
})

test('the reader refuses other encodings and deep nesting', () => {
  assert.throws(() => parseExact(Buffer.from('"ü"', 'latin1'), 'The body', []), /not valid UTF-8/)
  for (const field of ['value', 'other'])
    assert.throws(() => read(`{"${field}":${'['.repeat(501)}${']'.repeat(501)}}`), /500/)
})

test('the reader refuses what follows a value, even if it would continue a number', () => {
  for (const rest of ['0', '.5', 'e1']) assert.throws(() => read(`[{"value":1},{"value":"a"${rest}}]`), Refusal)
})
