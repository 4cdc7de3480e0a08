// Bundles what users install: the sidecar with its command line, the client, and the hooks. The bundles contain all
// packages, so that an installation runs exactly the versions that were tested.

import { chmod, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type BuildOptions, build, type Plugin } from 'esbuild'
import { patched, project } from './compile.ts'
import { licencesOf } from './licences.ts'

const common = {
  absWorkingDir: project,
  outdir: 'dist',
  bundle: true,
  platform: 'node',
  target: 'node20.18',
  logLevel: 'warning',
  metafile: true,
} as const satisfies BuildOptions

/** Packages in CommonJS call `require` for Node's own modules. */
const require =
  "import { createRequire as $createRequire } from 'node:module'; const require = $createRequire(import.meta.url);"

/** Fastify loads these only for features that the sidecar does not use: `inject`, and its own compilers of schemas. */
const neverLoaded = ['light-my-request', '@fastify/ajv-compiler', '@fastify/fast-json-stringify-compiler']

/**
 * env-schema validates its own options and the schema of the settings at each start, which is slow. Both are
 * constants, and the tests run them unpatched.
 */
const quickSettings: Plugin = {
  name: 'quick settings',
  setup({ onLoad }) {
    const find = '...overrideOpts'
    const replace = `${find}, meta: false, validateSchema: false, code: { optimize: false }`
    onLoad({ filter: /env-schema\/index\.js$/ }, async ({ path }) => ({
      contents: patched(path, await readFile(path, 'utf8'), [{ file: path, find, replace }]),
    }))
  },
}

export async function buildPackage(): Promise<void> {
  const [{ metafile }] = await Promise.all([
    build({
      ...common,
      entryPoints: ['src/main.ts'],
      splitting: true,
      format: 'esm',
      banner: { js: require },
      external: neverLoaded,
      plugins: [quickSettings],
    }),
    buildClient(),
  ])
  await chmod(join(project, 'dist/main.js'), 0o755)
  await writeFile(join(project, 'dist/LICENCES.txt'), await licencesOf(metafile))
  // Removes only files that no build writes, so that running processes of an unchanged build still find theirs.
  const others = ['client.cjs', 'hooks.cjs', 'LICENCES.txt', 'types'].map((name) => `dist/${name}`)
  const written = new Set([...Object.keys(metafile.outputs), ...others])
  for (const name of await readdir(join(project, 'dist'))) {
    if (!written.has(`dist/${name}`)) await rm(join(project, 'dist', name), { recursive: true })
  }
}

/** The client is not minified, so that a stack trace and a debugger show code that a user can read. */
async function buildClient(): Promise<void> {
  await build({
    ...common,
    entryPoints: ['src/client/client.ts', 'src/client/hooks.ts'],
    format: 'cjs',
    outExtension: { '.js': '.cjs' },
  })
}
