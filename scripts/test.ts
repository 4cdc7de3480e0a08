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
  'test/cluster/',
  'test/apps/',
  'test/bullmq/',
  'test/clients/',
  'test/sim/',
  'test/storage/disk/real-disk',
  'test/storage/disk/full-disk',
]

/** These compute so little that V8's optimiser costs more than it saves. */
const unoptimised = [
  'test/cluster/',
  'test/apps/',
  'test/cli/',
  'test/client/',
  'test/clients/',
  'test/package/',
  'test/delivery/',
]

/** These need real clusters, other languages or a browser. With them, `npm test` would far exceed five minutes. */
const slow = [
  'test/cluster/',
  'test/apps/',
  'test/clients/',
  'test/go/',
  'test/python/',
  'test/dashboard/',
  'test/package/',
  'test/bullmq/',
]

/** `npm test` keeps these, so that it runs the main job with real processes. */
const quick = ['test/cluster/commands-and-jobs', 'test/cluster/failures', 'test/cluster/listeners']

/** These take so long that `test:slow` leaves them to `test:long`. CI runs both. */
const long = [
  'test/store/heap',
  'test/sim/year/year',
  'test/cluster/recovery/failing-disks',
  'test/bullmq/faults',
  'test/cluster/members/rivals',
  'test/cluster/members/fleet',
  'test/cluster/tutorials',
  'test/cluster/scenarios/',
  'test/cluster/several-addresses',
  'test/cluster/applications',
  'test/cluster/routing',
  'test/cluster/machine/faults',
  'test/apps/recipes/timers',
  'test/apps/recipes/postgresql-faults',
  'test/apps/conformance',
  'test/bullmq/dashboards',
  'test/sim/bugs/smoke',
  'test/cluster/containers/',
  'test/cluster/instances/',
  'test/cluster/years',
  'test/clients/slow/',
  'test/clients/quiet/',
]

/**
 * These check promises that hold only while each process gets a processor in time: a lock lasts, calls share a request,
 * a node notices that its worker stops, or a leader does not hand over to a faster instance. So they run after all
 * others.
 */
const quiet = [
  'test/clients/quiet/',
  'test/cluster/flow-control',
  'test/cluster/stop-with-workers',
  'test/cluster/years',
  'test/cli/programs/lock-and-work',
]

/** These take longest, so they start first and in this order: otherwise the last of them would run alone. */
const longest = [
  ...long,
  'test/dashboard/',
  'test/bullmq/like-redis',
  'test/package/',
  'test/cluster/demo',
  'test/cluster/manual',
  'test/cluster/upgrade',
  'test/bullmq/outages',
  'test/python/',
  'test/go/',
  'test/clients/python',
  'test/bullmq/races',
  'test/client/',
  'test/cli/',
  'test/api/',
  'test/sim/simulator',
  'test/sim/status/truth',
  'test/store/',
  'test/storage/',
  'test/peers/',
  'test/fuzz',
  'test/cluster/',
  'test/apps/',
  'test/clients/',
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
const alone = [...waiting, ...quiet, 'test/store/heap']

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
