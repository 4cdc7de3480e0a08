// `npm test [-- [--verbose] PART ...]`: runs the test files whose path contains one of the given parts, or else all but
// those of `npm run test:slow` and `npm run test:long`. Compiles once, then runs each file as its place says. Fails
// when no test ran, and in CI also for an unexpected skip. `--verbose` lists every test with its time and output.

import { readdirSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { pipeline } from 'node:stream/promises'
import { run } from 'node:test'
import { spec, type TestEvent } from 'node:test/reporters'
import { buildAll } from './build/all.ts'
import { compileTexts } from './build/compile.ts'
import { testSeed } from './harness/test-seed.ts'
import { buildCachedSidecar } from './test/cached-sidecar.ts'
import { isExpectedSkip } from './test/expected-skips.ts'
import { surviveKillsOf } from './test/killed-processes.ts'
import { placeOf } from './test/places.ts'
import { Report } from './test/report.ts'

/** Most test processes wait for timers and for other processes. With fewer of them, cores would be idle. */
const concurrency = availableParallelism() + 3

/** A file of simulations takes about as long as this many other files. */
const filesPerSimulation = 20

const isVerbose = process.argv.includes('--verbose')
const parts = process.argv.slice(2).filter((part) => part !== '--verbose')

function isChosen(file: string): boolean {
  const { option } = placeOf(file)
  return parts.length === 0 ? option === null : parts.some((part) => part === option || file.includes(part))
}

const files = readdirSync('test', { recursive: true, encoding: 'utf8' })
  .filter((file) => file.endsWith('.test.ts'))
  .map((file) => `test/${file}`)
  .filter(isChosen)
  .sort()

const groups = new Map<string, string[]>()
for (const file of files) {
  const { group } = placeOf(file)
  groups.set(group, [...(groups.get(group) ?? []), file])
}
// Simulations and large groups take longest, so they start first. Otherwise the last of them would run alone.
const weightOf = (name: string) => (name.startsWith('test/sim/') ? filesPerSimulation : (groups.get(name)?.length ?? 0))
const names = [...groups.keys()].sort((a, b) => weightOf(b) - weightOf(a))

console.log(`Running ${files.length} test files with TEST_SEED=${testSeed}. Add --verbose to list every test.`)
await buildAll()
const [compiled, cachedSidecar] = await Promise.all([
  compileTexts(new Map(names.map((name) => [`tests/${name}`, suiteOf(groups.get(name) ?? [])]))),
  buildCachedSidecar(),
])
process.env.CACHED_SIDECAR = cachedSidecar

// The runner starts its processes with these arguments. They run compiled code, so they must not load the compiler of
// this one.
process.execArgv = ['--enable-source-maps']
// Node reads these certificates at every start, which takes longer than the rest of its start. No test needs them.
delete process.env.NODE_EXTRA_CA_CERTS
const report = new Report(
  new Map(compiled.map((program, at) => [program, groups.get(names[at] ?? '') ?? []])),
  testSeed,
  (reason) => isExpectedSkip(reason, process.env),
)
surviveKillsOf(compiled)
const isQuiet = (_file: string, at: number) => placeOf(names[at] ?? '').isQuiet
await runFiles(compiled.filter((file, at) => !isQuiet(file, at)))
await runFiles(compiled.filter(isQuiet))
if (report.isEmpty) {
  console.error(
    parts.length === 0 ? 'No test ran.' : `No test ran: no test file's path contains ${parts.join(' or ')}.`,
  )
  process.exitCode = 1
}
if (report.hasFailures) process.exitCode = 1
process.stdout.write(report.summary())

async function runFiles(files: readonly string[]): Promise<void> {
  if (files.length === 0) return
  const events = run({ files, concurrency, timeout: 1_200_000 })
  events.on('test:fail', () => {
    process.exitCode = 1
  })
  if (isVerbose) await pipeline(events, reported, new spec(), process.stdout, { end: false })
  else for await (const event of events) process.stdout.write(report.add(event, performance.now()))
}

/** Passes the events on, so that the full listing ends with the same summary. */
async function* reported(events: AsyncIterable<TestEvent>): AsyncGenerator<TestEvent> {
  for await (const event of events) {
    report.add(event, performance.now())
    yield event
  }
}

/** Each file becomes a suite, so that its hooks apply to its own tests only. */
function suiteOf(group: readonly string[]): string {
  const suites = group.map((file) => `describe(${JSON.stringify(file)}, () => { require('./${file}') })`)
  const imports = [
    "import { stopPromiseTracking } from './scripts/test/promise-tracking.ts'",
    "import { describe } from 'node:test'",
  ]
  if (group.every((file) => placeOf(file).isReal)) imports.push("import './scripts/test/no-optimiser.ts'")
  return [...imports, ...suites, 'stopPromiseTracking()'].join('\n')
}
