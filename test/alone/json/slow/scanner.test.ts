import assert from 'node:assert/strict'
import { test } from 'node:test'
import { isJson } from '../../../../src/server/json/scanner.ts'
import { fc } from '../../../tools/fast-check.ts'

function assertAgrees(bytes: Buffer): void {
  const text = bytes.toString()
  const limit = Error.stackTraceLimit
  let isParsed = true
  Error.stackTraceLimit = 0
  try {
    JSON.parse(text)
  } catch {
    isParsed = false
  }
  Error.stackTraceLimit = limit
  if (isJson(bytes, 100) !== isParsed) assert.fail(`${JSON.stringify(text)} is ${isParsed ? 'refused' : 'accepted'}`)
}

function assertAgreesOnAll(pieces: readonly string[], count: number, text = ''): void {
  assertAgrees(Buffer.from(text))
  if (count > 0) for (const piece of pieces) assertAgreesOnAll(pieces, count - 1, text + piece)
}

test('the check agrees with JSON.parse on all short lists and numbers', () => {
  assertAgreesOnAll(['{', '}', '[', ']', ',', ':', '"a"', '"a":1', ' '], 4)
  assertAgreesOnAll(['-', '+', '0', '7', '.', 'e'], 5)
})

test('the check agrees with JSON.parse when any byte of a text is replaced, removed, or the last one', () => {
  const text = Buffer.from('{"a\\u00e9\\n":[true,false,null,-0.5E+1,{}], "":10}')
  for (let at = 0; at < text.length; at++) {
    assertAgrees(text.subarray(0, at))
    assertAgrees(Buffer.concat([text.subarray(0, at), text.subarray(at + 1)]))
    for (let byte = 0; byte < 256; byte++) assertAgrees(Buffer.from(text).fill(byte, at, at + 1))
  }
})

test('the check agrees with JSON.parse on generated texts, and on parts of them', async () => {
  await fc.assert(
    fc.property(fc.json({ maxDepth: 5, stringUnit: 'binary' }), fc.nat(), fc.nat(), (json, one, other) => {
      const bytes = Buffer.from(json)
      assertAgrees(bytes)
      assertAgrees(Buffer.concat([bytes.subarray(0, one % bytes.length), bytes.subarray(other % bytes.length)]))
    }),
    { numRuns: 500 },
  )
})

test('the check counts the levels of objects and arrays', () => {
  assert.equal(isJson(Buffer.from('[{"a":[]},[[1]]]'), 3), true)
  assert.equal(isJson(Buffer.from('[{"a":[]}]'), 2), false)
  assert.equal(isJson(Buffer.alloc(1_000_000, '['), 600), false)
})
