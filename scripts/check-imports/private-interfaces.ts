// Keeps flags of V8 and the internals of packages out of the product and its build. The table "Private interfaces" in
// src/README.md says why each exception exists.

import { type Import, linesWith } from './source.ts'

const filesWithFlags = ['src/server/sidecar/engine-flags.ts', 'src/cli/offline/heap.ts']

/** The paths inside of packages that their own manuals tell users to import. */
const documentedPaths = ['msgpackr/pack', 'preact/hooks', 'typebox/compile', 'uplot/dist/uPlot.min.css']

const advice =
  'If users would notice the gain, allow it in scripts/check-imports/private-interfaces.ts, and add a row to the table in src/README.md'
const requireCall = /\brequire\s*\(\s*['"`][^'"`\n]+/g

export function checkPrivateInterfaces(
  file: string,
  source: string,
  imports: readonly Import[],
): readonly { readonly line: number; readonly rule: string }[] {
  if (!file.startsWith('src/') && !file.startsWith('scripts/build/')) return []
  const flags = filesWithFlags.includes(file) ? [] : linesWith(source, /\bsetFlagsFromString\b/g, 'code')
  const required = linesWith(source, requireCall, 'code').map(({ line, text }) => ({
    line,
    specifier: text.replace(/^.*['"`]/s, ''),
  }))
  return [
    ...flags.map(({ line }) => ({ line, rule: `only engine-flags.ts sets flags of V8. ${advice}` })),
    ...[...imports, ...required]
      .filter(({ specifier }) => isInsidePackage(specifier) && !documentedPaths.includes(specifier))
      .map(({ line, specifier }) => ({ line, rule: `${specifier} is inside of a package. ${advice}` })),
  ]
}

function isInsidePackage(specifier: string): boolean {
  if (specifier.startsWith('node:')) return false
  if (specifier.startsWith('.')) return specifier.includes('node_modules/')
  return specifier.split('/').length > (specifier.startsWith('@') ? 2 : 1)
}
