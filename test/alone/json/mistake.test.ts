// Where text stops being JSON, and why.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { jsonMistake } from '../../../src/server/json/mistake.ts'
import { fc } from '../../tools/fast-check.ts'

const cases: readonly [what: string, text: string, mistake: string][] = [
  [
    'a byte order mark',
    '\ufeff{}',
    'at character 1: found a byte order mark instead of a value; save the text without',
  ],
  ['a trailing comma', '{"a": 1,}', 'at character 9: found } instead of a name in double quotes; remove the comma'],
  [
    'a trailing comma in an array',
    '[1,\n 2,\n]',
    'at line 3, character 1: found ] instead of a value; remove the comma',
  ],
  ['NaN', '{\n  "a": NaN\n}', 'at line 2, character 8: found NaN instead of a value; send null instead'],
  ['single quotes', "{'a': 1}", "at character 2: found ' instead of a name in double quotes; JSON has only double"],
  ['a name without quotes', '{a: 1}', 'at character 2: found a instead of a name in double quotes'],
  ['a missing comma', '{"a": 1 "b": 2}', 'at character 9: found " instead of a comma or the end of the list'],
  ['a second value', '{"a":1}{"a":2}', 'at character 8: found { after the end of the value'],
  ['a comment', '[1] // one', 'at character 5: found // after the end of the value; JSON has no comments'],
  ['a line break in a string', '["a\nb"]', 'at character 4: found a line break instead of the end of the string'],
  ['a number with a leading zero', '[01]', 'at character 2: found 01 instead of a value'],
  ['a text after characters of several bytes', '["é😀" x]', 'at character 8: found x instead of a comma'],
  ['an unknown escape', '"a\\x"', 'at character 3: found \\ instead of the end of the string'],
  ['a very deep text', `${'['.repeat(100_000)}}`, 'at character 100001: found } instead of a value'],
  ['a text that is cut off', '{"a": [1', 'at character 9: it ends before a comma or the end of the list'],
  ['an empty text', ' ', 'at character 2: it ends before a value'],
]

for (const [what, text, mistake] of cases) {
  test(`the mistake in ${what} is found`, () => {
    assert.throws(() => JSON.parse(text))
    assert.equal(jsonMistake(Buffer.from(text))?.slice(0, mistake.length), mistake)
  })
}

test('a mistake is found exactly in the texts that JSON.parse refuses', async () => {
  const anyJson = fc.json({ maxDepth: 4 })
  const damaged = fc.tuple(anyJson, fc.nat(), fc.constantFrom('', ',', '"', '}', ']', ':', '0', '-', 'e', '\\', '\n'))
  await fc.assert(
    fc.property(damaged, ([text, place, inserted]) => {
      const at = place % (text.length + 1)
      const changed = text.slice(0, at) + inserted + text.slice(inserted === '' ? at + 1 : at)
      let isJson = true
      try {
        JSON.parse(changed)
      } catch {
        isJson = false
      }
      assert.equal(jsonMistake(Buffer.from(changed)) === null, isJson, changed)
    }),
    { numRuns: 3_000 },
  )
})
