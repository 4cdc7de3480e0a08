// `node --import tsx scripts/run.ts PROGRAM ...`: compiles the project, then runs one of its programs with the
// arguments that follow.

import { pathToFileURL } from 'node:url'
import { buildAll } from './build/all.ts'
import { compiledPath } from './build/compile.ts'

const [program = '', ...rest] = process.argv.slice(2)
await buildAll()
const path = compiledPath(program)
process.argv = [process.execPath, path, ...rest]
await import(pathToFileURL(path).href)
