import assert from 'node:assert/strict'
import test from 'node:test'
import { checkSpreads, exportedLists } from '../../../scripts/check-imports/spreads.ts'
import { largestOf, pushAll, smallestOf } from '../../../src/common/lists.ts'

function refusedLines(source: string, path = 'src/a.ts'): readonly number[] {
  const other = { path: 'src/b.ts', source: "export const states = ['a'] as const\nexport const names = []" }
  return checkSpreads({ path, source }, exportedLists([other])).map(({ line }) => line)
}

test('a list of unknown length is refused as the arguments of any call', () => {
  for (const call of [
    'Math.max(0, ...values)',
    'if (Math.min(...values.map((one) => one.size))) {}',
    'list.splice(0, 0, ...(await read()))',
    'new Thing(...[...values])',
    'run?.(...(isLong ? a : b), 1)',
    'String.fromCharCode.apply(String, codes)',
    'list.push.apply(list, values)',
    'run.apply(null, values)',
    'Reflect.apply(run, this, values)',
    'Reflect.construct(Thing, values)',
    'run(...states)',
    "import { names } from './b.ts'; run(...names)",
  ])
    assert.deepEqual(refusedLines(`\n${call}`), [2], call)
  assert.deepEqual(refusedLines('const all = [...values] as const\nrun(\n  1,\n  ...all,\n)'), [4])
})

test('literals, constant lists, comments, strings and tests may have a spread', () => {
  for (const source of [
    'run([...values], { ...fields })',
    "const kinds = ['a', 'b'] as const\nrun(...kinds)",
    "import { states } from './b.ts'\nrun(...states)",
    "// run(...values)\nsay('run(...values)')",
    'store.apply(entry, values)',
    'type Run = (...all: Map<string, number>[]) => void',
  ])
    assert.deepEqual(refusedLines(source), [], source)
  assert.deepEqual(refusedLines('run(...values)', 'test/a.ts'), [])
})

test('a rest parameter may be passed on, but only within its function', () => {
  const source = `function first(
  ...all: unknown[]
): void {
  run(...all)

  run.apply(this, all)
  run(...all.flat())
}
const second = (...given) => run(...(given as Given))
function third(all: unknown[]): void {
  run(...all)
}`
  assert.deepEqual(refusedLines(source), [7, 11])
})

test('the replacements take a list that is too long for arguments', () => {
  const values = Array.from({ length: 300_000 }, (_, at) => at)
  const copy = [-1]
  pushAll(copy, values)
  assert.deepEqual([copy.length, smallestOf(copy), largestOf(copy)], [300_001, -1, 299_999])
  assert.deepEqual([largestOf([], 3), smallestOf([5], 3)], [3, 3])
})
