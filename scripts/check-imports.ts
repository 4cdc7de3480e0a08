// `node --import tsx scripts/check-imports.ts`: checks imports, exported names, spreads, version gates, the width of
// comments, and the use of clocks and other globals in pure folders. Prints each violation with its place, and then
// exits with 1.

import { readdirSync, readFileSync } from 'node:fs'
import { checkCommentWidth } from './check-imports/comment-width.ts'
import { checkExportedNames } from './check-imports/exported-names.ts'
import { addsRoutes, checkFile } from './check-imports/rules.ts'
import { checkSpreads, exportedLists } from './check-imports/spreads.ts'
import { checkVersionGates } from './check-imports/version-gates.ts'

const sources = ['src', 'test', 'scripts'].flatMap((folder) =>
  readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .filter((name) => /\.tsx?$/.test(name))
    .sort()
    .map((name) => ({ path: `${folder}/${name}`, source: readFileSync(`${folder}/${name}`, 'utf8') })),
)
const routeFiles = sources.filter(({ source }) => addsRoutes(source)).map(({ path }) => path)
const lists = exportedLists(sources)

const violations = sources.flatMap(({ path, source }) => [
  ...checkFile(path, source, routeFiles),
  ...checkCommentWidth(path, source),
  ...checkVersionGates(path, source),
  ...checkSpreads({ path, source }, lists),
])

for (const { file, line, rule } of [...violations, ...checkExportedNames(sources)]) {
  console.error(`${file}:${line}: ${rule}`)
  process.exitCode = 1
}
