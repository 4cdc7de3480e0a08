// Finds the bugs that cannot be planted, without running them. A replacement that no longer fits the code around it
// would make any test fail, for a reason that has nothing to do with the bug.

import { execFile } from 'node:child_process'
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { type TransformFailure, transform } from 'esbuild'
import { compiledDirectory, type Patch, patched, project } from '../../../scripts/build/compile.ts'
import { messageOf } from '../../../src/server/base/errors.ts'
import type { PlantedBug } from '../bugs/bug.ts'
import { bugFolders } from '../bugs/lists.ts'

/** Why each of these bugs cannot be planted. */
export type Misfits = Map<PlantedBug, string>

/**
 * Finds lost anchors and unknown names, quickly enough for `npm run check`. It parses only the bugs that depend on more
 * names than their anchors show, because renaming any other name loses the anchor.
 */
export function findMisfitsQuickly(bugs: readonly PlantedBug[]): Promise<Misfits> {
  return rejectedBy(bugs, async (bug) => (bug.patches.some(changesNames) ? await parse(bug) : plantedTexts(bug)))
}

/** Also finds wrong syntax, and what only the type checker knows, such as a property that does not exist. */
export async function findMisfits(bugs: readonly PlantedBug[]): Promise<Misfits> {
  const misfits = await rejectedBy(bugs, parse)
  // After one mistake of syntax, the type checker would report no other kind of error.
  return new Map([...misfits, ...(await checkTypes(bugs.filter((bug) => !misfits.has(bug))))])
}

async function rejectedBy(bugs: readonly PlantedBug[], check: (bug: PlantedBug) => Promise<unknown>): Promise<Misfits> {
  const results = await Promise.all(
    bugs.map((bug) =>
      check(bug).then(
        () => [],
        (error) => [[bug, messageOf(error)] as const],
      ),
    ),
  )
  return new Map(results.flat())
}

export function describeMisfit(bug: PlantedBug, reason: string): string {
  const lines = reason.replaceAll('\n', '\n  ')
  return `Cannot plant the bug "${bug.name}".\n  ${lines}\n  Edit the bug at ${placeOf(bug)}, so that it makes the same mistake in today's code.`
}

function placeOf({ name }: PlantedBug): string {
  const files = bugFolders.flatMap((folder) =>
    readdirSync(join(project, folder), { recursive: true, encoding: 'utf8' }).map((file) => join(folder, file)),
  )
  // A list may name a bug of another list, so the first folder wins.
  for (const file of files.filter((each) => each.endsWith('.ts') && !each.endsWith('.test.ts'))) {
    const lines = read(file).split('\n')
    const at = lines.findIndex((line) => line.includes(`'${name}'`) || line.includes(`"${name}"`))
    if (at >= 0) return `${file}:${at + 1}`
  }
  return bugFolders.join(' or ')
}

function read(file: string): string {
  return readFileSync(join(project, file), 'utf8')
}

/** The text of each file that the bug changes. Throws when an anchor is lost. */
export function plantedTexts({ patches }: Pick<PlantedBug, 'patches'>): ReadonlyMap<string, string> {
  return new Map(patches.map(({ file }) => [file, patched(file, read(file), patches)]))
}

function mistakeIn(bug: PlantedBug, file: string, mistake: string): string {
  const changes = bug.patches.filter((patch) => patch.file === file)
  const texts = changes.map(({ find, replace }) => `\nThe bug replaces: ${find}\nby: ${replace}`)
  return `With the bug, ${file} does not compile: ${mistake}${texts.join('')}`
}

const keywords = new Set(
  `arguments await break case catch class const continue debugger default delete do else enum export extends false
  finally for function if import in instanceof new null return super switch this throw true try typeof var void while
  with yield`.split(/\s+/),
)

/** The words that may be variables. Properties and globals are left out. */
function namesIn(code: string): string[] {
  const words = code.replaceAll('...', ' ').match(/(?<![.#\w$])[A-Za-z_$][\w$]*/g) ?? []
  return words.filter((word) => !keywords.has(word) && !(word in globalThis))
}

/** Whether the replacement uses a name that its anchor lacks, or may remove a declaration. */
function changesNames({ find, replace }: Patch): boolean {
  const [before, after] = [namesIn(find), namesIn(replace)]
  const declared = [...find.matchAll(/\b(?:const|let|function) (\w+)/g)].map(([, name = '']) => name)
  return after.some((name) => !before.includes(name)) || declared.some((name) => !after.includes(name))
}

/** Throws when a file does not parse, or uses a name that nothing declares. */
async function parse(bug: PlantedBug): Promise<void> {
  const names = bug.patches.flatMap(({ find, replace }) => [...namesIn(find), ...namesIn(replace)])
  // esbuild applies `define` only where a name is not declared.
  const define = Object.fromEntries(names.map((name) => [name, `UNKNOWN_NAME_${name}`]))
  for (const [file, text] of plantedTexts(bug)) {
    const mistake = await transform(text, { loader: 'ts', define }).then(
      ({ code }) => /UNKNOWN_NAME_[\w$]+/.exec(code)?.[0].replace(/UNKNOWN_NAME_(.*)/, 'the name "$1" is unknown'),
      ({ errors }: TransformFailure) => errors.map((error) => error.text).join(', '),
    )
    if (mistake !== undefined) throw new Error(mistakeIn(bug, file, mistake))
  }
}

/**
 * Errors that a deliberate mistake brings with it. For example, nothing is narrowed in the body of `if (false)`.
 * If such a value really is null, the run shows it (crashes.ts).
 */
const looseTypes = {
  mayBeMissing: [2531, 2532, 2533, 2698, 18046, 18047, 18048, 18049],
  isNotAssignable: [2322, 2345, 2353, 2769],
  isConstant: [2367, 2871, 2872, 2873],
}

/**
 * Checks all bugs in one run of the compiler. Each bug has a folder with only the files that it changes, and `rootDirs`
 * lets these import the rest from the project.
 */
async function checkTypes(bugs: readonly PlantedBug[]): Promise<Misfits> {
  if (bugs.length === 0) return new Map()
  mkdirSync(compiledDirectory, { recursive: true })
  const directory = mkdtempSync(join(compiledDirectory, 'bug-types-'))
  try {
    for (const [at, bug] of bugs.entries())
      for (const [file, text] of plantedTexts(bug)) write(join(directory, `${at}`, file), text)
    const compilerOptions = {
      rootDirs: [project, ...bugs.map((_, at) => `${at}`)],
      noUnusedLocals: false,
      noUnusedParameters: false,
      allowUnreachableCode: true,
      rewriteRelativeImportExtensions: false,
      incremental: false,
    }
    const configuration = {
      extends: join(project, 'tsconfig.json'),
      compilerOptions,
      include: ['**/*.ts'],
      exclude: [],
    }
    write(join(directory, 'tsconfig.json'), JSON.stringify(configuration))
    write(join(directory, 'package.json'), '{ "type": "module" }')
    return misfitsIn(await runCompiler(directory), bugs)
  } finally {
    rmSync(directory, { recursive: true })
  }
}

function write(path: string, text: string): void {
  mkdirSync(dirname(path), { recursive: true })
  writeFileSync(path, text)
}

/** Resolves with the errors that the compiler has found. */
function runCompiler(cwd: string): Promise<string> {
  // Each further thread would check the shared types again.
  const args = [join(project, 'node_modules/typescript/bin/tsc'), '--pretty', 'false', '--singleThreaded']
  return new Promise((resolve, reject) => {
    execFile(process.execPath, args, { cwd, maxBuffer: 2 ** 26 }, (error, stdout) =>
      error === null || (typeof error.code === 'number' && stdout !== '') ? resolve(stdout) : reject(error),
    )
  })
}

function misfitsIn(output: string, bugs: readonly PlantedBug[]): Misfits {
  const misfits: Misfits = new Map()
  for (const line of output.split('\n').filter((each) => /^\S/.test(each))) {
    const [, at, file = '', code, text = ''] = /^(\d+)\/(.+?)\(\d+,\d+\): error TS(\d+): (.*)/.exec(line) ?? []
    const bug = bugs[Number(at)]
    if (bug === undefined)
      throw new Error(`Cannot check the types of the bugs. Make "npm run check" pass first: ${line}`)
    const isLoose = Object.values(looseTypes).some((codes) => codes.includes(Number(code)))
    if (!isLoose && !misfits.has(bug)) misfits.set(bug, mistakeIn(bug, file, text))
  }
  return misfits
}
