// The first folder of a path in src/ is its side, which says where the code runs. rules.ts refines these rules.

import type { Import } from './source.ts'

/** Of which other sides each one may import values, or only types. */
const sides: Readonly<Record<string, Readonly<Record<string, 'values' | 'types'>>>> = {
  common: {},
  server: { common: 'values' },
  js: { common: 'values', server: 'types' },
  cli: { common: 'values', server: 'values', js: 'values' },
  dashboard: { common: 'values', server: 'values' },
}

/** Both are paths from the root of the project. Returns the broken rule, or null. */
export function checkSides(file: string, { typeOnly }: Import, target: string | null): string | null {
  const [from, to] = [sideOf(file), sideOf(target ?? '')]
  if (from === undefined) return null
  const allowed = sides[from]
  if (allowed === undefined) return `src/${from}/ does not say where its code runs: move it into server/ or js/`
  if (to === undefined || to === from || allowed[to] === 'values') return null
  if (allowed[to] === undefined) return `${from}/ may not import ${to}/`
  return typeOnly ? null : `${from}/ may import only types from ${to}/: move what both need to common/`
}

/** The path below src/server/, src/js/ or src/. */
export function nameOf(path: string): string {
  return path.replace(/^src\/(server\/|js\/)?/, '')
}

function sideOf(path: string): string | undefined {
  return /^src\/([^/]+)\//.exec(path)?.[1]
}
