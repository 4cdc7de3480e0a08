// Keeps comments within the line width of biome.json, because the formatter does not wrap them.

import type { Violation } from './rules.ts'
import { commentLines } from './source.ts'

const maxColumns = 120

/** A directive for Biome is exempt, because it must stay on one line. */
export function checkCommentWidth(file: string, source: string): readonly Violation[] {
  if (source.split('\n').every((text) => text.length <= maxColumns)) return []
  return commentLines(source)
    .filter(({ text }) => text.length > maxColumns && !text.includes('// biome-ignore'))
    .map(({ line }) => ({ file, line, rule: `this comment is wider than ${maxColumns} columns: wrap it` }))
}
