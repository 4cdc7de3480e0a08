// The manual stays short enough to read. To make room, leave out a topic or a repeat, and compress no sentence.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { pagesOfManual } from '../../tools/cluster/manual-examples.ts'

const maxWords = 32_500

/** Counts as `wc -w` does, with the code but without the blocks of output. */
function wordsOf(page: string): number {
  const withoutOutput = readFileSync(page, 'utf8').replace(/^ *```text\n.*?^ *```$/gms, '')
  return withoutOutput.match(/\S+/g)?.length ?? 0
}

test('the pages of the manual outside the reference have at most 32,500 words', () => {
  const pages = pagesOfManual().filter((page) => page.startsWith('docs/') && !page.startsWith('docs/reference/'))
  assert.ok(pages.length > 0)
  const words = pages.reduce((sum, page) => sum + wordsOf(page), 0)
  assert.ok(words <= maxWords, `The manual has ${words} words: leave out ${words - maxWords} of them`)
})
