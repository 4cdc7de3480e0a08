// `npm test [-- PART ...]`: runs the test files whose path contains one of the given parts, or else all but those of
// `npm run test:slow` and `npm run test:long`. Compiles once, then runs the files of a folder in one process. Fails
// when no test ran.

import { readdirSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { pipeline } from 'node:stream/promises'
import { run } from 'node:test'
import { spec } from 'node:test/reporters'
import { buildAll } from './build/all.ts'
import { compileTexts } from './build/compile.ts'
import { buildCachedSidecar } from './test/cached-sidecar.ts'

/** These tests mostly wait for other processes, so each file gets a process of its own. */
const waiting = [
  'test/real/slow/cluster/',
  'test/apps/',
  'test/tools/bullmq/',
  'test/tools/languages/',
  'test/sim/',
  'test/real/quick/real-disk',
  'test/real/quick/full-disk',
]

/** These compute so little that V8's optimiser costs more than it saves. */
const unoptimised = [
  'test/real/slow/cluster/',
  'test/apps/',
  'test/real/quick/cli/',
  'test/real/quick/client/',
  'test/tools/languages/',
  'test/real/slow/package/',
  'test/alone/delivery/',
]

/** These need real clusters, other languages or a browser. With them, `npm test` would far exceed five minutes. */
const slow = [
  'test/real/slow/cluster/',
  'test/apps/',
  'test/tools/languages/',
  'test/real/slow/languages/go/',
  'test/real/slow/languages/python/',
  'test/real/slow/dashboard/',
  'test/real/slow/package/',
  'test/tools/bullmq/',
]

/** `npm test` keeps these, so that it runs the main job with real processes. */
const quick = ['test/real/quick/commands-and-jobs', 'test/real/quick/failures', 'test/real/quick/listeners']

/** These take so long that `test:slow` leaves them to `test:long`. CI runs both. */
const long = [
  'test/alone/store/long/heap',
  'test/sim/year/year',
  'test/real/long/cluster/recovery/failing-disks',
  'test/real/long/bullmq/faults',
  'test/real/long/cluster/members/rivals',
  'test/real/long/cluster/members/fleet',
  'test/real/long/cluster/tutorials',
  'test/tools/cluster/scenarios/',
  'test/real/long/cluster/several-addresses',
  'test/real/long/cluster/applications',
  'test/real/long/cluster/routing',
  'test/real/long/cluster/machine/faults',
  'test/real/long/apps/recipes/timers',
  'test/real/long/apps/recipes/postgresql-faults',
  'test/real/long/apps/conformance',
  'test/real/long/bullmq/dashboards',
  'test/sim/bugs/long/smoke',
  'test/real/long/cluster/containers/',
  'test/real/long/cluster/instances/',
  'test/real/long/quiet/years',
  'test/real/long/languages/',
  'test/real/long/quiet/',
]

/**
 * These check promises that hold only while each process gets a processor in time: a lock lasts, calls share a request,
 * a node notices that its worker stops, or a leader does not hand over to a faster instance. So they run after all
 * others.
 */
const quiet = [
  'test/real/long/quiet/',
  'test/real/slow/quiet/flow-control',
  'test/real/slow/quiet/stop-with-workers',
  'test/real/long/quiet/years',
  'test/real/quick/quiet/lock-and-work',
]

/** These take longest, so they start first and in this order: otherwise the last of them would run alone. */
const longest = [
  ...long,
  'test/real/slow/dashboard/',
  'test/real/slow/bullmq/like-redis',
  'test/real/slow/package/',
  'test/real/slow/cluster/demo',
  'test/real/slow/cluster/manual',
  'test/real/slow/cluster/upgrade',
  'test/real/slow/bullmq/outages',
  'test/real/slow/languages/python/',
  'test/real/slow/languages/go/',
  'test/real/slow/languages/python',
  'test/real/slow/bullmq/races',
  'test/real/quick/client/',
  'test/real/quick/cli/',
  'test/alone/api/',
  'test/sim/simulator',
  'test/sim/status/truth',
  'test/alone/store/',
  'test/alone/storage/',
  'test/alone/peers/',
  'test/alone/fuzz',
  'test/real/slow/cluster/',
  'test/apps/',
  'test/tools/languages/',
]

/** Most test processes wait for timers and for other processes. With fewer of them, cores would be idle. */
const concurrency = availableParallelism() + 3

const parts = process.argv.slice(2)
const isAmong = (file: string, some: readonly string[]) => some.some((part) => file.includes(part))

/** The option that selects the file, or null for a file of the plain `npm test`. */
function optionOf(file: string): string | null {
  if (isAmong(file, long)) return '--long'
  return isAmong(file, slow) && !isAmong(file, quick) ? '--slow' : null
}

function isChosen(file: string): boolean {
  const option = optionOf(file)
  return parts.length === 0 ? option === null : parts.some((part) => part === option || file.includes(part))
}

const files = readdirSync('test', { recursive: true, encoding: 'utf8' })
  .filter((file) => file.endsWith('.test.ts'))
  .map((file) => `test/${file}`)
  .filter(isChosen)
  .sort()

/** These need a process of their own, too: they run later than their folder, or they change their process. */
const alone = [...waiting, ...quiet, 'test/alone/store/long/heap']

const groups = new Map<string, string[]>()
for (const file of files) {
  const name = alone.some((prefix) => file.startsWith(prefix)) ? file : file.split('/').slice(0, 2).join('/')
  groups.set(name, [...(groups.get(name) ?? []), file])
}
const rank = (name: string) => [...longest, ''].findIndex((prefix) => `${name}/`.startsWith(prefix))
const names = [...groups.keys()].sort((a, b) => rank(a) - rank(b))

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
let ran = 0
const isQuiet = (_file: string, at: number) => isAmong(names[at] ?? '', quiet)
await runFiles(compiled.filter((file, at) => !isQuiet(file, at)))
await runFiles(compiled.filter(isQuiet))
if (ran === 0) {
  console.error(
    parts.length === 0 ? 'No test ran.' : `No test ran: no test file's path contains ${parts.join(' or ')}.`,
  )
  process.exitCode = 1
}

async function runFiles(files: readonly string[]): Promise<void> {
  if (files.length === 0) return
  const events = run({ files, concurrency, timeout: 1_200_000 })
  events.on('test:fail', () => {
    process.exitCode = 1
  })
  events.on('test:pass', ({ details }) => {
    if (details.type !== 'suite') ran += 1
  })
  await pipeline(events.compose(new spec()), process.stdout, { end: false })
}

/** Each file becomes a suite, so that its hooks apply to its own tests only. */
function suiteOf(group: readonly string[]): string {
  const suites = group.map((file) => `describe(${JSON.stringify(file)}, () => { require('./${file}') })`)
  const imports = [
    "import { stopPromiseTracking } from './scripts/test/promise-tracking.ts'",
    "import { describe } from 'node:test'",
  ]
  if (group.every((file) => unoptimised.some((prefix) => file.startsWith(prefix))))
    imports.push("import './scripts/test/no-optimiser.ts'")
  return [...imports, ...suites, 'stopPromiseTracking()'].join('\n')
}
