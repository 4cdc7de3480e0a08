import assert from 'node:assert/strict'
import test from 'node:test'
import { checkExportedNames } from '../../../scripts/check-imports/exported-names.ts'

function check(...sources: string[]) {
  return checkExportedNames(sources.map((source, index) => ({ path: `src/${index}.ts`, source })))
}

test('a name that a second file exports is refused', () => {
  for (const kind of ['class', 'abstract class', 'const', 'function', 'async function*', 'interface', 'type']) {
    assert.deepEqual(check('export type Answer = 1', `\nexport ${kind} Answer`), [
      { file: 'src/1.ts', line: 2, rule: 'Answer is also exported by src/0.ts: choose a more specific name' },
    ])
  }
})

test('a schema may share its name with its type, a re-export and a private declaration', () => {
  const schema = 'export const Answer = 1\nexport type Answer = 1'
  assert.deepEqual(check(schema, "export type { Answer } from './0.ts'", 'type Answer = 2'), [])
})

test('two files may export a shared name, but a third may not', () => {
  const job = 'export interface Job {}'
  assert.equal(check(job, job).length, 0)
  assert.equal(check(job, job, job).length, 1)
})
