import assert from 'node:assert/strict'
import { test } from 'node:test'
import { examplesOf } from '../../tools/cluster/manual-examples.ts'
import { assertAsShown, isAsShown } from '../../tools/cluster/shown-output.ts'

test('the output must have the whole lines that the manual shows, in their order, and no others', () => {
  for (const printed of ['a\nb\n', 'a\nb']) assertAsShown(printed, 'a\nb\n')
  for (const printed of ['', 'a\n', 'b\na\n', 'a\nbc\n', 'ab\n', 'a\n\nb\n', 'c\na\nb\n', 'a\nb\nc\n', 'a\n  b\n'])
    assert.throws(() => assertAsShown(printed, 'a\nb\n'), /The manual shows/, printed)
})

test('a line of three dots stands for any number of lines, but only in its own place', () => {
  const shown = '...\na\nb\n...\nc\n'
  for (const printed of ['a\nb\nc\n', 'a\nx\na\nb\nc\nx\nc\n']) assertAsShown(printed, shown)
  for (const printed of ['', 'a\nx\nb\nc\n', 'c\na\nb\n', 'a\nb\nc\nx\n'])
    assert.ok(!isAsShown(printed, shown), printed)
  assertAsShown('a\n', 'a\n...\n')
  assert.ok(!isAsShown('a b\n', 'a ...\n'))
})

test('times, indexes, ports, amounts and the leader may differ, but no count and no word', () => {
  const shown = 'the leader n1  saved 99 keys on n1 at 2030-01-01T08:00:00.000Z: entry 18123953910967, 3.1 KiB, 1s ago'
  const printed = 'the leader n3    saved 99 keys on n1 at 2027-05-06T07:08:09.123Z: entry 4001, 812 bytes, 12s ago'
  assertAsShown(printed, shown)
  for (const [right, wrong] of [
    ['99', '98'],
    ['on n1', 'on n2'],
    ['saved', 'lost'],
    ['4001', 'null'],
    ['4001', '0'],
    ['2027-05-06T07:08:09.123Z', '1798944760'],
  ] as const)
    assert.ok(!isAsShown(printed.replace(right, wrong), shown), wrong)
})

test('a block of text is the output of the commands before it, unless it illustrates something else', () => {
  const commands = examplesOf('README.md').filter(({ language }) => language === 'sh')
  assert.equal(commands[0]?.output, null)
  assert.ok(commands.some(({ output }) => output === 'Closed at noon\n'))
})
