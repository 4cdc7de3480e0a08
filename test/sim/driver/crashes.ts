// Tells a failure that shows a planted bug from a mere crash. A TypeError or a ReferenceError says only that some code
// is broken, and not that a check has noticed the mistake. So it never counts as a catch.

import { readFileSync } from 'node:fs'
import { SourceMap } from 'node:module'
import { fileURLToPath } from 'node:url'
import type { PlantedBug } from '../bugs/bug.ts'
import { plantedTexts } from './misfits.ts'

type Suspect = Pick<PlantedBug, 'patches' | 'failsWith'>

/** Many reports have only the message of an error, so V8's own words count too. */
const referenceError = /\bReferenceError\b|\w is not defined|' before initialization/
const typeError =
  /\bTypeError\b|Cannot (read|set) properties of|Cannot destructure|is not (a function|iterable|a constructor)/

export function isCrash(failure: string): boolean {
  return referenceError.test(failure) || typeError.test(failure)
}

/**
 * Whether this failure shows the bug. Throws if the replacement itself has crashed. Call it while the compiled program
 * exists, because its source map tells where the error was thrown.
 */
export function showsBug(bug: Suspect, failure: string): boolean {
  // The rest of the code has passed the type checker, so only a replacement can use an unknown name.
  if (referenceError.test(failure) || (typeError.test(failure) && isThrownByReplacement(bug, failure)))
    throw new Error(`The replacement itself throws: ${failure}`)
  return bug.failsWith?.test(failure) ?? !isCrash(failure)
}

/** Looks at the first frame after the error that is not part of Node.js. */
function isThrownByReplacement(bug: Suspect, failure: string): boolean {
  const [, url, line, column] = /(file:\/\/\S+\.mjs):(\d+):(\d+)/.exec(failure.slice(failure.search(typeError))) ?? []
  if (url === undefined) return false
  const [, encoded] = readFileSync(fileURLToPath(url), 'utf8').split(/^\/\/# sourceMappingURL=.*?base64,/m)
  if (encoded === undefined) return false
  const map = new SourceMap(JSON.parse(Buffer.from(encoded, 'base64').toString()))
  const origin = map.findEntry(Number(line) - 1, Number(column) - 1)
  if (!('originalSource' in origin)) return false
  const texts = plantedTexts(bug)
  return bug.patches.some(({ file, replace }) => {
    if (!origin.originalSource.endsWith(`/${file}`)) return false
    const text = texts.get(file) ?? ''
    const lines = text.split('\n').slice(0, origin.originalLine)
    const offset = lines.reduce((sum, each) => sum + each.length + 1, origin.originalColumn)
    const start = text.lastIndexOf(replace, offset)
    return start >= 0 && offset < start + replace.length
  })
}
