// What a typed text finds, and what it does not.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { TextSearch } from '../../../../src/server/api/jobs/text-search.ts'

function finds(typed: string, text: string, isJson = true): boolean {
  return [...(TextSearch.of(typed) as TextSearch).within(text, isJson)].includes(true)
}

test('case, accents, spaces and escapes hide no match', () => {
  for (const [typed, json] of [
    ['MÜLLER', '"müller"'],
    ['müller', '"M\\u00FCller"'],
    ['müller', '"Mu\u0308ller"'],
    ['muller', '"Müller"'],
    ['mueller', '"Müller"'],
    ['Müller', '"Mueller"'],
    ['strasse', '"Straße"'],
    ['lodz', '"Łódź"'],
    ['οδος', '"ΟΔΌΣ"'],
    ['😀', '"\\ud83d\\ude00"'],
    ['https://a.example/b?c=(1)', '"https:\\/\\/a.example\\/b?c=(1)"'],
    ['C:\\temp\\new', '"C:\\\\temp\\\\new"'],
    ['M\\u00fcller', '"Müller"'],
    ['say "hi"', '"say \\"hi\\""'],
    [' dear  Ann ', '"Dear\\n\\tAnn"'],
    ['"id": 7', '{"id":7}'],
    ['"id":7', '{"id": 7}'],
    ['"to":"müller"', JSON.stringify({ body: '{"to":"M\\u00fcller"}' })],
  ] as const)
    assert.ok(finds(typed, json), `${typed} in ${json}`)
  assert.ok(finds('müller', '400: {"name":"M\\u00fcller"}', false))
})

test('a search takes its text literally, and does not match inside a JSON escape', () => {
  for (const [typed, json] of [
    ['a.c', '"abc"'],
    ['a|b', '"a"'],
    ['2013', '"a \\u2013 b"'],
    ['nice', '"\\nice"'],
    ['12 3', '123'],
  ] as const)
    assert.ok(!finds(typed, json), `${typed} in ${json}`)
})

test('a text that would match everything gives null instead of a search', () => {
  for (const typed of ['', ' \t', '\u0308']) assert.equal(TextSearch.of(typed), null)
  assert.ok(!finds('\\n', '"a"'))
})

test('a long text is searched in pieces, whose borders neither hide nor make a match', () => {
  const part = '\\\\\\u2013M\\u00fcller \\ud83d\\ude00'
  for (let before = 4050; before < 4110; before++) {
    const json = `"${'x'.repeat(before)}${part}${'y'.repeat(5000)}"`
    assert.deepEqual([finds('x\\–müller 😀y', json), finds('00fc', json), finds('d83d', json)], [true, false, false])
  }
  assert.ok([...(TextSearch.of('a') as TextSearch).within('\\'.repeat(100_000), true)].length > 20)
})
