// `node --import tsx scripts/check-imports.ts`: checks imports, the width of comments, and the use of clocks and other
// globals in pure folders. Prints each violation as file:line and the rule, and exits with 1 if there is one.

import { readdirSync, readFileSync } from 'node:fs'
import { checkCommentWidth } from './check-imports/comment-width.ts'
import { checkFile } from './check-imports/rules.ts'

for (const folder of ['src', 'test', 'scripts']) {
  for (const name of readdirSync(folder, { recursive: true, encoding: 'utf8' }).sort()) {
    if (!name.endsWith('.ts')) continue
    const path = `${folder}/${name}`
    const source = readFileSync(path, 'utf8')
    for (const { file, line, rule } of [...checkFile(path, source), ...checkCommentWidth(path, source)]) {
      console.error(`${file}:${line}: ${rule}`)
      process.exitCode = 1
    }
  }
}
