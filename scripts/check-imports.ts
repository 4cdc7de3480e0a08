// `node --import tsx scripts/check-imports.ts`: checks imports, the width of comments, and the use of clocks and other
// globals in pure folders. Prints each violation as file:line and the rule, and exits with 1 if there is one.

import { readdirSync, readFileSync } from 'node:fs'
import { checkCommentWidth } from './check-imports/comment-width.ts'
import { addsRoutes, checkFile } from './check-imports/rules.ts'

const sources = ['src', 'test', 'scripts'].flatMap((folder) =>
  readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .filter((name) => /\.tsx?$/.test(name))
    .sort()
    .map((name) => ({ path: `${folder}/${name}`, source: readFileSync(`${folder}/${name}`, 'utf8') })),
)
const routeFiles = sources.filter(({ source }) => addsRoutes(source)).map(({ path }) => path)

for (const { path, source } of sources) {
  for (const { file, line, rule } of [...checkFile(path, source, routeFiles), ...checkCommentWidth(path, source)]) {
    console.error(`${file}:${line}: ${rule}`)
    process.exitCode = 1
  }
}
