// Bundles what users install: the sidecar with its command line, the dashboard, the client, and the hooks. The
// bundles contain all packages, so that an installation runs exactly the versions that were tested.

import { chmod, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type BuildOptions, build, type Plugin } from 'esbuild'
import { patched, project } from './compile.ts'
import { buildDashboard } from './dashboard.ts'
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

/** What applications import. */
export const libraries = ['client', 'hooks'] as const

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
  const [{ metafile }, dashboard] = await Promise.all([
    build({
      ...common,
      entryPoints: ['src/main.ts'],
      splitting: true,
      format: 'esm',
      banner: { js: require },
      external: neverLoaded,
      plugins: [quickSettings],
    }),
    buildDashboard(),
    ...libraries.map(buildClient),
  ])
  await chmod(join(project, 'dist/main.js'), 0o755)
  await writeFile(join(project, 'dist/LICENCES.txt'), await licencesOf(metafile, dashboard))
  // Removes only files that no build writes, so that running processes of an unchanged build still find theirs.
  const bundles = libraries.flatMap((name) => [`${name}.cjs`, `${name}.mjs`])
  const others = [...bundles, 'dashboard.html', 'LICENCES.txt', 'types'].map((name) => `dist/${name}`)
  const written = new Set([...Object.keys(metafile.outputs), ...others])
  for (const name of await readdir(join(project, 'dist'))) {
    if (!written.has(`dist/${name}`)) await rm(join(project, 'dist', name), { recursive: true })
  }
}

/**
 * Both forms are needed: a bundler cannot put CommonJS that loads modules of Node into an ES module. They are not
 * minified, so that a stack trace and a debugger show code that a user can read.
 */
async function buildClient(name: (typeof libraries)[number]): Promise<void> {
  const source = `./src/client/${name}.ts`
  // Node gives CommonJS a default export with all names, so applications may import it.
  const contents = `import * as all from '${source}'; export * from '${source}'; export default all`
  const stdin = { contents, resolveDir: project, sourcefile: `src/client/${name}.mjs` }
  const { outdir, ...options } = common
  await Promise.all([
    build({ ...options, entryPoints: [source], format: 'cjs', outfile: `${outdir}/${name}.cjs` }),
    build({ ...options, stdin, format: 'esm', outfile: `${outdir}/${name}.mjs` }),
  ])
}
