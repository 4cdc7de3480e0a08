// Compiles programs of this project to plain JavaScript, so that many processes start quickly from one compilation.
// Code that asks for its own path (import.meta) gets the path of the source file, and finds the files beside it.

import { randomUUID } from 'node:crypto'
import { mkdir, readFile, rename, writeFile } from 'node:fs/promises'
import { dirname, join, relative, resolve } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { type BuildOptions, build, type OutputFile, type Plugin, transform } from 'esbuild'

export const project = resolve(import.meta.dirname, '../..')

/** The sidecar as users install it. `npm run build` writes it. */
export const sidecarProgram = join(project, 'dist/main.js')

/**
 * node_modules/ is ignored by git, and programs in it find their packages. They end in .mjs because no package.json
 * there names the module type.
 */
export const compiledDirectory = join(project, 'node_modules/.cache/raft-sidecar')

/** Every program that npm scripts and tests start as a separate process. */
const programs = [
  'scripts/bench.ts',
  'scripts/bench/floor.ts',
  'scripts/demo.ts',
  'scripts/demo/guard-process.ts',
  'test/real/faults/main.ts',
  'test/alone/fuzz/main.ts',
  'test/sim/driver/bugs-main.ts',
  'test/sim/driver/main.ts',
  'test/real/containers/main.ts',
  'test/real/systemd/main.ts',
  'test/real/systemd/machines/versioned-application.ts',
  'test/apps/task-queue/main.ts',
  'test/tools/bullmq/programs/rival.ts',
  'test/tools/languages/drivers/driver.ts',
  'test/tools/cluster/application/main.ts',
  'test/real/long/cluster/containers/application.ts',
  'test/real/long/cluster/containers/inside.ts',
  'test/tools/cluster/scenarios/actor-process.ts',
  'test/real/faults/programs/application.ts',
  'test/real/faults/programs/main.ts',
  'test/real/faults/programs/worker.ts',
  'test/alone/peers/links/peer-process.ts',
  'test/sim/worker.ts',
  'test/alone/storage/directory/lock-holder.ts',
  'test/tools/storage/disk/log-writer.ts',
] as const

export type Program = (typeof programs)[number]

/** A change of one source file: text that occurs exactly once, and its replacement. */
export interface Patch {
  readonly file: string
  readonly find: string
  readonly replace: string
}

export interface CompileOptions {
  readonly patches?: readonly Patch[]
  /** Name of the folder for the result. Patched programs need their own. */
  readonly variant?: string
}

/** Path of the compiled program. `compilePrograms` must have run before. */
export function compiledPath(program: string, variant = 'programs'): string {
  return join(compiledDirectory, variant, program.replace(/\.ts$/, '.mjs'))
}

export async function compilePrograms(names: readonly Program[] = programs, options: CompileOptions = {}) {
  await compile({
    entryPoints: names.map((name) => join(project, name)),
    outbase: project,
    outdir: join(compiledDirectory, options.variant ?? 'programs'),
    outExtension: { '.js': '.mjs' },
    splitting: true,
    plugins: [typebox, sourceLocations(options.patches ?? [])],
    // If the anchor of a patch is missing, the build rejects, and the caller reports that.
    logLevel: options.patches?.length ? 'silent' : 'warning',
  })
}

/** Compiles one module given as text. Its imports are relative to the project. Returns the path of the result. */
export async function compileText(name: string, contents: string, patches: readonly Patch[] = []): Promise<string> {
  const { paths } = await compileTexts(new Map([[name, contents]]), patches)
  return paths[0] ?? ''
}

/**
 * Compiles modules given as text, by name. Modules that several of them import are compiled once. Returns the paths of
 * the results, and all modules in them, relative to the project.
 */
export async function compileTexts(
  texts: ReadonlyMap<string, string>,
  patches: readonly Patch[] = [],
): Promise<{ readonly paths: readonly string[]; readonly modules: readonly string[] }> {
  const names = [...texts.keys()]
  const given: Plugin = {
    name: 'given texts',
    setup({ onResolve, onLoad }) {
      onResolve({ filter: /^text:/ }, ({ path }) => ({ path: path.slice('text:'.length), namespace: 'text' }))
      onLoad({ filter: /^/, namespace: 'text' }, ({ path }) => ({
        contents: texts.get(path) ?? '',
        resolveDir: project,
      }))
    },
  }
  const modules = await compile({
    entryPoints: names.map((name) => ({ in: `text:${name}`, out: name })),
    outdir: compiledDirectory,
    outExtension: { '.js': '.mjs' },
    splitting: true,
    plugins: [given, typebox, sourceLocations(patches)],
  })
  return { paths: names.map((name) => join(compiledDirectory, `${name}.mjs`)), modules }
}

/** Returns the modules that it has read. */
async function compile(options: BuildOptions): Promise<readonly string[]> {
  const { outputFiles, metafile } = await build({
    absWorkingDir: project,
    bundle: true,
    format: 'esm',
    platform: 'node',
    target: 'node26',
    packages: 'external',
    sourcemap: 'inline',
    // A process would decode all this text at its start.
    sourcesContent: false,
    logLevel: 'warning',
    ...options,
    write: false,
    metafile: true,
  })
  await Promise.all(outputFiles.map(replaceFile))
  return Object.keys(metafile.inputs)
}

/**
 * Another test process may be starting the same program right now. esbuild would empty the file before it writes, and
 * an empty program ends at once with status 0.
 */
async function replaceFile({ path, contents }: OutputFile): Promise<void> {
  const temporary = `${path}.${randomUUID()}`
  await mkdir(dirname(path), { recursive: true })
  await writeFile(temporary, contents)
  await rename(temporary, path)
}

/** Bundles this package, because its hundreds of files would double the start time of a process. */
const typebox: Plugin = {
  name: 'typebox',
  setup({ onResolve }) {
    onResolve({ filter: /^typebox(\/|$)/ }, ({ path }) => ({ path: fileURLToPath(import.meta.resolve(path)) }))
  },
}

function sourceLocations(patches: readonly Patch[]): Plugin {
  return {
    name: 'source locations',
    setup({ onLoad }) {
      onLoad({ filter: /\.ts$/ }, async ({ path }) => {
        const contents = patched(relative(project, path), await readFile(path, 'utf8'), patches)
        if (!contents.includes('import.meta')) return { contents, loader: 'ts' }
        const define = {
          'import.meta.url': JSON.stringify(pathToFileURL(path).href),
          'import.meta.dirname': JSON.stringify(dirname(path)),
        }
        const { code } = await transform(contents, { loader: 'ts', define, sourcefile: path, sourcemap: 'inline' })
        return { contents: code, loader: 'js' }
      })
    },
  }
}

/** Throws when an anchor does not occur exactly once. */
export function patched(file: string, source: string, patches: readonly Patch[]): string {
  return patches.reduce((text, patch) => {
    if (patch.file !== file) return text
    const parts = text.split(patch.find)
    if (parts.length !== 2)
      throw new Error(`Cannot patch ${file}: its anchor occurs ${parts.length - 1} times, not once: ${patch.find}`)
    return parts.join(patch.replace)
  }, source)
}
