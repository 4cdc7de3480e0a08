// Writes the types of `raft-sidecar/client` and the other libraries to dist/types/. An application has none of the
// packages of this project, so the schemas of the API become plain types.

import { execFile } from 'node:child_process'
import { readdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { basename, join, sep } from 'node:path'
import { pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import { compileText, project } from './compile.ts'
import { libraries } from './package.ts'

const compiler = join(project, 'node_modules/typescript/bin/tsc')
const configuration = join(project, 'scripts/tsconfig.types.json')
/** The types of the client mention only these. The compiler also writes those of the modules behind the API. */
const published = ['api', 'base', 'bullmq', 'client', 'listener', 'machine', 'protocol', 'testing']

export async function buildTypes(): Promise<void> {
  const directory = join(project, 'dist/types')
  await rm(directory, { recursive: true, force: true })
  await promisify(execFile)(process.execPath, [compiler, '--project', configuration, '--outDir', directory])
  // The types keep their released paths, such as dist/types/client/client.d.ts.
  for (const side of ['js', 'server']) {
    for (const name of await readdir(join(directory, side)))
      await rename(join(directory, side, name), join(directory, name))
  }
  await rename(join(directory, 'common'), join(directory, 'protocol'))
  for (const name of await readdir(directory)) {
    if (!published.includes(name)) await rm(join(directory, name), { recursive: true })
  }
  for (const file of await readdir(directory, { recursive: true })) {
    if (!file.endsWith('.d.ts')) continue
    const path = join(directory, file)
    // The compiler keeps the extension of the source, which older compilers refuse in a package.
    const text = (await readFile(path, 'utf8'))
      .replace(/(from '\..*)\.ts'/g, "$1.js'")
      .replaceAll('../server/', '')
      .replaceAll('../common/', 'protocol/')
    const types = file.startsWith('api') ? await plainTypes(file, text) : text
    const isUnused = file.startsWith('base') && basename(file) !== 'errors.d.ts'
    if (types === '' || isUnused) await rm(path)
    else await writeFile(path, types)
  }
  // The types describe the CommonJS files. Those of the ES modules refer to them, so a value fits both.
  await writeFile(join(directory, 'package.json'), '{ "type": "commonjs" }\n')
  for (const path of libraries) {
    const name = basename(path)
    const types = `import * as all from './${name}.js';\nexport * from './${name}.js';\nexport default all;\n`
    await writeFile(join(directory, `${path}.d.mts`), types)
  }
}

/** The types of the schemas in a module of the API, without anything else. */
async function plainTypes(file: string, text: string): Promise<string> {
  const types = [...text.matchAll(/^export type (\w+) = /gm)].map(([, name = '']) => name)
  // A schema has the name of its type, whether that is derived from it or written by hand.
  const names = types.filter((name) => text.includes(`export declare const ${name}:`))
  if (names.length === 0) return ''
  // The schemas are compiled, because a test that builds the package runs without the loader for TypeScript.
  const name = file.replace('.d.ts', '').replaceAll(sep, '/')
  const compiled = await compileText(`types/${name}`, `export * from './src/server/${name}.ts'`)
  const schemas = await import(pathToFileURL(compiled).href)
  return names.map((name) => `export type ${name} = ${typeOf(schemas[name])};\n`).join('')
}

interface JsonSchema {
  readonly type?: string
  readonly description?: string
  readonly const?: unknown
  readonly enum?: readonly unknown[]
  readonly anyOf?: readonly JsonSchema[]
  readonly items?: JsonSchema
  readonly properties?: Readonly<Record<string, JsonSchema>>
  readonly patternProperties?: Readonly<Record<string, JsonSchema>>
  readonly required?: readonly string[]
}

function typeOf(schema: JsonSchema): string {
  const { type, anyOf, items, properties, patternProperties = {}, required = [] } = schema
  if (schema.const !== undefined) return JSON.stringify(schema.const)
  if (schema.enum !== undefined) return schema.enum.map((value) => JSON.stringify(value)).join(' | ')
  if (anyOf !== undefined) return anyOf.map(typeOf).join(' | ')
  if (items !== undefined) return `(${typeOf(items)})[]`
  if (properties !== undefined) {
    const members = Object.entries(properties).map(([name, property]) => {
      const comment = property.description === undefined ? '' : `/** ${property.description} */\n`
      const key = /^[a-z_]\w*$/i.test(name) ? name : JSON.stringify(name)
      return `${comment}${key}${required.includes(name) ? '' : '?'}: ${typeOf(property)};\n`
    })
    return `{\n${members.join('')}}`
  }
  const [values] = Object.values(patternProperties)
  if (values !== undefined) return `Record<string, ${typeOf(values)}>`
  return type === 'integer' ? 'number' : (type ?? 'unknown')
}
