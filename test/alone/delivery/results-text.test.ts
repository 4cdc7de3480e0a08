import assert from 'node:assert/strict'
import { test } from 'node:test'
import { textsOfResults } from '../../../src/server/delivery/http/results-text.ts'
import { maxAnswerDepth } from '../../../src/server/json/json.ts'
import { fc } from '../../tools/fast-check.ts'

const tables: readonly [json: string, texts: readonly string[]][] = [
  ['{"results":[]}', []],
  ['{"results":[ \n ]}', []],
  ['{ "results" : [ 1.10 ,\t-0 , "a, b" ] }', ['1.10', '-0', '"a, b"']],
  ['{"results":[{"a":[1,2]},[[3],4]]}', ['{"a":[1,2]}', '[[3],4]']],
  ['{"results":["\\"]","\\\\",","]}', ['"\\"]"', '"\\\\"', '","']],
  ['{"more":[1,2],"results":[3],"rest":{"results":[4,5]}}', ['3']],
  ['{"more":"results","other":[1],"results":[2]}', ['2']],
  ['{"é":1,"results":["😀",2]}', ['"😀"', '2']],
  ['{"results":[1],"results":[2,3]}', ['2', '3']],
  ['{"results":{"a":1,"b":2},"results":[3]}', ['3']],
  ['{"\\u0072esults":[1]}', ['1']],
]
for (const [json, texts] of tables) {
  test(`the results in ${json} are ${texts.length === 0 ? 'none' : texts.join(' and ')}`, () => {
    assert.deepEqual(textsOfResults(json), texts)
    assert.deepEqual(
      texts.map((text) => JSON.parse(text)),
      JSON.parse(json).results,
    )
  })
}

test('every result keeps its text, whatever the answer contains', async () => {
  const answer = fc.record({ before: fc.jsonValue(), results: fc.array(fc.jsonValue()), after: fc.jsonValue() })
  await fc.assert(
    fc.property(answer, fc.constantFrom(undefined, 1, '\t'), (value, indent) => {
      const texts = textsOfResults(JSON.stringify(value, null, indent))
      assert.deepEqual(
        texts.map((text) => JSON.stringify(JSON.parse(text))),
        value.results.map((one) => JSON.stringify(one)),
      )
    }),
  )
})

test('a text has no results unless the last value with this name in its outer object is an array', () => {
  const texts = ['{}', '[["results"]]', '{"results":{"a":1}}', '{"results":[1],"results":2}', '{"a":{"results":[1]}}']
  for (const json of texts) assert.equal(textsOfResults(json), null, json)
})

test('a text that is not JSON has no results', () => {
  const texts = ['{"results":[1]', '{"results":[1,]}', '{"results":[1 2]}', '{"results":[1]}x', '{"results":[1],"a":}']
  for (const json of texts) assert.equal(textsOfResults(json), null, json)
})

test('the limit on nesting counts the levels around a value', () => {
  const nested = (levels: number) => '['.repeat(levels) + ']'.repeat(levels)
  for (const answer of [(value: string) => `{"results":${value}}`, (value: string) => `{"a":${value},"results":[]}`]) {
    assert.notEqual(textsOfResults(answer(nested(maxAnswerDepth - 1))), null)
    assert.equal(textsOfResults(answer(nested(maxAnswerDepth))), null)
  }
})
