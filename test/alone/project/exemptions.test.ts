import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { project } from '../../../scripts/build/compile.ts'
import { limitsPage } from '../../../scripts/reference/limits.ts'
import { describeExcuses } from '../../sim/driver/excuses.ts'
import { excusedOutcomes, omittedFaults } from '../../sim/exemptions.ts'

const read = (path: string) => readFileSync(join(project, path), 'utf8')
const exemptions = Object.entries({ ...excusedOutcomes, ...omittedFaults })

test('the guarantees and their exceptions have the words that each exemption quotes', () => {
  const page = (read('docs/guarantees.md') + limitsPage()).replace(/\[(.*?)\]\(.*?\)/g, '$1')
  const missing = exemptions.flatMap(([, { guarantees }]) => guarantees.filter((words) => !page.includes(words)))
  assert.deepEqual(missing, [])
})

test('each excused outcome is named in one of its files, where it is counted', () => {
  const uncounted = Object.entries(excusedOutcomes).filter(
    ([name, { files }]) => !files.map((file) => read(`test/sim/${file}`)).some((text) => text.includes(`'${name}'`)),
  )
  assert.deepEqual(uncounted, [])
})

test('the summary counts the runs that each exemption touches, and names their first seeds', () => {
  const runs = [5, 6, 7, 8].map((seed) => ({ seed, excuses: ['fork' as const] }))
  const text = describeExcuses([{ seed: 4, excuses: ['timeout'] }, ...runs])
  assert.match(text, /^ +4 fork \(5, 6, 7\)\n +1 timeout \(4\)\n +0 no boot, /m)
})
