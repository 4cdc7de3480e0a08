// Which test files the words after `npm test --` choose.

import { readFileSync } from 'node:fs'
import { placeOf } from './places.ts'
import { isRandom } from './random-tests.ts'

/**
 * A word is a part of a path, or the option of a suite, such as `--slow`. With both kinds, the parts choose within the
 * suites. `--random` counts as the suite of all tests that depend on TEST_SEED, and `--soak` also has those with
 * variants. No word chooses the plain `npm test`.
 */
export function chooseFiles(all: readonly string[], words: readonly string[]) {
  const suites = words.filter((word) => word === '--random' || all.some((file) => word === placeOf(file).option))
  const parts = words.filter((word) => !suites.includes(word))
  const inSuites = all.filter((file) => {
    const { option } = placeOf(file)
    if (suites.length === 0) return parts.length > 0 || option === null
    if (suites.includes('--soak') && hasVariants(file)) return true
    return suites.some((suite) => (suite === '--random' ? isRandom(file) : suite === option))
  })
  return {
    files: inSuites.filter((file) => parts.length === 0 || parts.some((part) => file.includes(part))),
    unmatchedWords: parts.filter((part) => !inSuites.some((file) => file.includes(part))),
  }
}

function hasVariants(file: string): boolean {
  return /^import .*\/variants\.ts'$/m.test(readFileSync(file, 'utf8'))
}
