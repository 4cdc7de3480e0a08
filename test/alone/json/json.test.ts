import assert from 'node:assert/strict'
import { test } from 'node:test'
import { depthProblem, jsonProblem, maxJsonDepth, parseJson } from '../../../src/server/json/json.ts'

function nested(levels: number, inner = '1'): string {
  return '['.repeat(levels) + inner + ']'.repeat(levels)
}

test('JSON may nest up to the limit, and the refusal names the first byte beyond it', () => {
  assert.equal(jsonProblem(Buffer.from(nested(maxJsonDepth))), null)
  assert.match(jsonProblem(Buffer.from(nested(maxJsonDepth + 1))) ?? '', /more than 500 levels deep, from byte 500 on/)
  const objects = `${'{"a":'.repeat(maxJsonDepth + 1)}1${'}'.repeat(maxJsonDepth + 1)}`
  assert.match(jsonProblem(Buffer.from(objects)) ?? '', /from byte 2500 on/)
  assert.match(jsonProblem(Buffer.from('{')) ?? '', /^is not valid JSON at character 2: /)
})

test('brackets in strings and brackets that were closed do not count as levels', () => {
  assert.equal(depthProblem(Buffer.from(JSON.stringify(['['.repeat(5000), '"\\"[{'.repeat(2000)]))), null)
  assert.equal(depthProblem(Buffer.from(JSON.stringify(Array.from({ length: 3000 }, () => [{}])))), null)
  assert.notEqual(depthProblem(Buffer.from(nested(maxJsonDepth, JSON.stringify(['\\"[', 'x'.repeat(9)])))), null)
})

test('parseJson returns undefined for invalid JSON, and for JSON that nests too deep', () => {
  assert.deepEqual(parseJson('{"a":[1]}'), { a: [1] })
  assert.equal(parseJson('{"a":[1}'), undefined)
  assert.equal(parseJson(nested(100_000)), undefined)
})

test('the place of a mistake is searched only in texts of at most 1 MiB', () => {
  const text = (length: number) => Buffer.from('['.padEnd(length))
  assert.equal(jsonProblem(text(2 ** 20)), 'is not valid JSON at character 1048577: it ends before a value')
  assert.equal(jsonProblem(text(2 ** 20 + 1)), 'is not valid JSON')
})
