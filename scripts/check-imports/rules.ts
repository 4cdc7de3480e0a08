// Which folder of src/ may import which. The tables name a folder without its side: `raft` is src/server/raft/.
// A file directly in src/ counts as `main`: it puts everything together, and no folder imports it.

import { posix } from 'node:path'
import { checkNodeCode, checkNodeLayers } from './node-layers.ts'
import { checkPrivateInterfaces } from './private-interfaces.ts'
import { checkSides, nameOf } from './sides.ts'
import { type Import, linesWith, readImports } from './source.ts'

export interface Violation {
  readonly file: string
  readonly line: number
  readonly rule: string
}

interface Folder {
  /** Folders, or single files, that it may import. */
  readonly values: readonly string[]
  /** Folders, or single files, of which it may import only types. */
  readonly types: readonly string[]
}

/** For commands that work on files, without a sidecar. */
const offline = [
  'base/dump-advice.ts',
  'base/large-files.ts',
  'node/shared/heap.ts',
  'storage/directory/judge-directory.ts',
  'storage/snapshots/application-part.ts',
  'founding/empty-state.ts',
  'peers/introductions/introducing.ts',
  'peers/settings.ts',
  'raft/beginning.ts',
  'recovery',
  'sidecar/certificate-dates.ts',
  'sidecar/peer-credentials.ts',
  'storage/command-digest.ts',
  'storage/damage.ts',
  'storage/directory/directory-lock.ts',
  'storage/disk/disk.ts',
  'storage/disk/finder-files.ts',
  'storage/directory/inspect-directory.ts',
  'storage/disk/node-disk.ts',
  'storage/log/record.ts',
  'storage/log/past-segments.ts',
  'storage/log/recover-log.ts',
  'storage/log/segment.ts',
  'storage/small-files/metafile.ts',
  'storage/small-files/newcomer-file.ts',
  'storage/snapshots/snapshot-file.ts',
  'storage/snapshots/stored-snapshot.ts',
  'store/application.ts',
  'store/command.ts',
  'store/commands',
  'store/snapshot.ts',
  'store/store.ts',
  'store/transaction-lines.ts',
]

/** `check-hooks` judges an application's answers by the node's own rules. */
const hookRules = [
  'delivery/http/answers.ts',
  'delivery/http/censor.ts',
  'delivery/http/end-mark.ts',
  'delivery/http/no-answer.ts',
  'delivery/http/response.ts',
  'delivery/release/machine.ts',
  'json/json.ts',
]

/** What `node/` declares for the parts around it. */
const nodeTypes = ['node/shared/application-views.ts', 'node/contract.ts', 'node/peer-messages.ts', 'node/ports.ts']

const folders: Readonly<Record<string, Folder>> = {
  base: { values: [], types: [] },
  json: { values: [], types: [] },
  common: { values: [], types: [] },
  raft: { values: [], types: [] },
  store: { values: ['raft/assert.ts', 'base/errors.ts', 'json'], types: ['raft'] },
  status: { values: ['store/commands/job-changes.ts'], types: ['raft'] },
  node: {
    values: [
      'raft',
      'status/leader-priority.ts',
      'status/member-state.ts',
      'status/open-failures.ts',
      'status/outage.ts',
      'status/unread-messages.ts',
      'status/wait-reasons.ts',
      'store',
      'base/errors.ts',
      'json',
      'base/sleeper.ts',
      'base/large-files.ts',
      'base/service-advice.ts',
    ],
    types: ['status'],
  },
  storage: {
    values: ['base/errors.ts', 'base/large-files.ts', 'json', 'base/sleeper.ts'],
    types: ['raft', 'node/ports.ts'],
  },
  peers: {
    values: [
      'base/errors.ts',
      'base/free.ts',
      'base/without-ids.ts',
      'json',
      'base/schema.ts',
      'config/address.ts',
      'status',
    ],
    types: ['raft', ...nodeTypes],
  },
  founding: {
    values: [
      'base/errors.ts',
      'base/service-advice.ts',
      'base/sleeper.ts',
      'config/address.ts',
      'storage/snapshots/application-part.ts',
      'peers',
      'raft/beginning.ts',
      'storage/founding-digest.ts',
      'storage/damage.ts',
      'storage/directory/open-directory.ts',
      'storage/small-files/metafile.ts',
      'store/snapshot.ts',
      'store/store.ts',
    ],
    types: ['raft', ...nodeTypes, 'storage/disk/disk.ts'],
  },
  recovery: {
    values: [
      'base/dump-advice.ts',
      'base/large-files.ts',
      'base/errors.ts',
      'founding/empty-state.ts',
      'json',
      'raft/beginning.ts',
      'raft/configuration.ts',
      'raft/entry.ts',
      'raft/history.ts',
      'storage',
      'store',
    ],
    types: ['raft', 'founding', ...nodeTypes],
  },
  delivery: {
    values: [
      'base/dump-advice.ts',
      'base/errors.ts',
      'base/free.ts',
      'json',
      'base/sleeper.ts',
      'storage/snapshots/application-part.ts',
    ],
    types: ['raft', 'store', 'node/ports.ts', 'node/shared/application-views.ts'],
  },
  telemetry: {
    values: ['base/errors.ts', 'base/without-ids.ts', 'node/shared/broken-parts.ts', 'node/status/problems/limits.ts'],
    types: ['raft', 'node', 'status', 'store/audit/audit.ts'],
  },
  config: { values: ['base/errors.ts'], types: ['raft'] },
  api: {
    values: [
      'base/free.ts',
      'base/large-files.ts',
      'base/errors.ts',
      'json',
      'base/schema.ts',
      'status',
      'telemetry',
      'config/address.ts',
      'store/audit/effects.ts',
      'store/audit/signature.ts',
      'store/command.ts',
      'store/commands',
      'config/roles.ts',
      'store/jobs/failure-mark.ts',
      'store/jobs/fixed-outcomes.ts',
      'store/jobs/holds.ts',
      'store/jobs/job-error.ts',
      'store/jobs/job.ts',
      'store/jobs/meta-entries.ts',
      'store/jobs/settings.ts',
      'store/jobs/waits.ts',
      'store/jobs/inbox.ts',
      'store/jobs/unread.ts',
      'store/jobs/retry-risks.ts',
      'store/jobs/used-failures.ts',
      'store/transaction-lines.ts',
      'node/services/schedules/calendar.ts',
      'node/services/schedules/cron-dialects.ts',
      'node/status/diagnosis.ts',
      'node/status/erasure-holders.ts',
      'node/status/queue-diagnosis.ts',
    ],
    types: ['node/contract.ts', 'node/status/problems/limits.ts', 'raft/configuration.ts', 'store'],
  },
  dashboard: {
    values: [
      'status/equal-problems.ts',
      'status/member-state.ts',
      'status/open-failures.ts',
      'status/outage.ts',
      'status/unread-messages.ts',
    ],
    types: ['api'],
  },
  client: { values: [], types: ['api', 'base/errors.ts'] },
  listener: { values: [], types: [] },
  bullmq: { values: ['client'], types: ['api'] },
  machine: { values: ['client'], types: [] },
  testing: { values: ['client', 'listener', 'machine'], types: [] },
  cli: {
    values: [
      'client',
      'config',
      'base/errors.ts',
      'base/service-advice.ts',
      'store/jobs/settings.ts',
      'status/equal-problems.ts',
      'status/leader-priority.ts',
      'status/member-state.ts',
      'status/open-failures.ts',
      'status/outage.ts',
      'status/unread-messages.ts',
      'sidecar/data-disk.ts',
      ...offline,
      ...hookRules,
    ],
    types: ['api', 'delivery/hooks.ts', 'node/shared/application-views.ts', 'raft', 'store'],
  },
  sidecar: { values: ['*'], types: [] },
  main: { values: ['*'], types: [] },
}

/** Single values that may be imported where otherwise only types may. */
const exceptions = [
  {
    from: 'storage',
    to: 'src/server/raft/configuration.ts',
    names: ['decodeConfiguration', 'isConfiguration', 'memberId', 'nodeName'],
  },
  { from: 'peers', to: 'src/server/raft/configuration.ts', names: ['memberRoles', 'nodeName', 'voterLimits'] },
  { from: 'delivery', to: 'src/server/raft/entry.ts', names: ['isCommand'] },
  { from: 'api', to: 'src/server/raft/configuration.ts', names: ['nodeName'] },
  { from: 'delivery', to: 'src/server/store/schedules.ts', names: ['dueOf'] },
  { from: 'cli', to: 'src/server/raft/configuration.ts', names: ['nodeName'] },
  { from: 'cli', to: 'src/server/raft/origin.ts', names: ['isOriginOf'] },
  { from: 'founding', to: 'src/server/raft/configuration.ts', names: ['nodeName'] },
  { from: 'telemetry', to: 'src/server/raft/configuration.ts', names: ['nodeName'] },
]

const filesWithFs = [
  'src/server/storage/disk/node-disk.ts',
  'src/server/storage/disk/held-file.ts',
  'src/server/storage/disk/open-files.ts',
  'src/server/storage/disk/put-back-now.ts',
  'src/server/storage/directory/directory-lock.ts',
]

/** These files and folders import the modules that they block or replace. */
const simulatorTrap = ['test/sim/world/trap.ts', 'test/sim/trap.test.ts', 'test/sim/whole/runtime/']
/** The driver starts the processes that simulate, so it is outside of the simulation. */
const simulatorDriver = 'test/sim/driver/'

/** Folders whose code depends on nothing but its arguments. */
const pureFolders = ['raft', 'store']
const impureCommon = [
  'common/package.ts',
  'common/child-environment.ts',
  'common/host-name.ts',
  'common/socket-file.ts',
  'common/standard-webhooks.ts',
  'common/timeout.ts',
]
const impure =
  /(?<![.\w$])(?:Date|performance|setTimeout|setInterval|setImmediate|queueMicrotask|process|globalThis|console|crypto|fetch)\b(?!\??:)|\bMath\s*\.\s*random\b/g
/** `raft/` is synchronous. `store/` is not, because its snapshots yield to other work. */
const asynchronous = /(?<![.\w$])(?:Promise|async|await)\b(?!\??:)/g

/** The files of another folder that `listener/` imports. They keep the same rules. */
const sharedWithListener = ['exact-json.ts', 'hooks/fastify-plugin.ts', 'hooks/kept-body.ts'].map(
  (path) => `src/js/client/${path}`,
)

/** `listener/` also runs in serverless runtimes, which lack these globals of Node.js. */
const nodeGlobals = /(?<![.\w$])(?:Buffer|NodeJS|process|global|require|setImmediate)\b(?!\??:)/g

/** Whether a file adds routes to the API. Such a file lends nothing to the others, so that each can change alone. */
export function addsRoutes(source: string): boolean {
  return /^export function \w+\(\s*route: AddRoute\b/m.test(source)
}

/**
 * `file` is the path from the root of the project, with slashes. `routeFiles` are those for which `addsRoutes` holds.
 */
export function checkFile(file: string, source: string, routeFiles: readonly string[] = []): readonly Violation[] {
  // Parsing all tests would double the time. Outside of the simulator, their only rule is not to import main.ts.
  if (file.startsWith('test/') && !file.startsWith('test/sim/') && !source.includes('main.ts')) return []
  const violations: Violation[] = []
  const add = (line: number, rule: string | null) => {
    if (rule !== null) violations.push({ file, line, rule })
  }
  const imports = readImports(source)
  for (const { line, rule } of checkPrivateInterfaces(file, source, imports)) add(line, rule)
  for (const imported of imports) {
    const target = resolveTarget(file, imported.specifier)
    add(imported.line, checkEverywhere(file, imported, target))
    const folder = folderOf(file)
    if (folder === 'api' && file !== 'src/server/api/server.ts' && target !== null && routeFiles.includes(target))
      add(imported.line, `${target} adds routes, so only server.ts imports it: move what is shared to another file`)
    if (target !== null) add(imported.line, checkNodeLayers(file, target))
    if (folder !== null)
      add(imported.line, checkSides(file, imported, target) ?? checkFolder(file, folder, imported, target))
    if (file.startsWith('test/sim/') && ![simulatorDriver, ...simulatorTrap].some((path) => file.startsWith(path)))
      add(imported.line, checkSimulator(imported, target))
  }
  for (const { line, rule } of checkNodeCode(file, source)) add(line, rule)
  const folder = folderOf(file) ?? ''
  if (pureFolders.includes(folder) || file === 'src/common/ordered.ts') {
    const found = [...linesWith(source, impure), ...(folder === 'raft' ? linesWith(source, asynchronous) : [])]
    for (const { line, text } of found) add(line, `${folder}/ is pure: pass ${text} in, or return work for the caller`)
  }
  if (folder === 'listener' || sharedWithListener.includes(file))
    for (const { line, text } of linesWith(source, nodeGlobals))
      add(line, `listener/ uses only Web APIs, and not ${text}`)
  if (
    file.startsWith('src/') &&
    folder !== 'config' &&
    file !== 'src/common/child-environment.ts' &&
    file !== 'src/js/client/calls/addresses.ts' &&
    file !== 'src/js/client/credential.ts' &&
    file !== 'src/js/machine/environment.ts' &&
    file !== 'src/js/bullmq/sandboxes.ts'
  ) {
    for (const { line } of linesWith(source, /\bprocess\s*\.\s*env\b/g)) add(line, 'only config/ reads process.env')
  }
  return violations
}

function checkEverywhere(file: string, { specifier }: Import, target: string | null): string | null {
  if (target === 'src/main.ts') return 'main.ts is never imported'
  if (file.startsWith('scripts/') && target?.startsWith('test/'))
    return 'scripts/ imports nothing of test/: move what both need to scripts/harness/'
  if (!file.startsWith('src/')) return null
  if (specifier === '?') return 'an import must name its module by a literal'
  if (target !== null && !target.startsWith('src/')) return `src/ imports nothing outside of it, such as ${specifier}`
  return null
}

function checkFolder(file: string, from: string, imported: Import, target: string | null): string | null {
  const { specifier, typeOnly, names } = imported
  if (from === 'listener' && sharedWithListener.includes(target ?? '')) return null
  if ((from === 'listener' || sharedWithListener.includes(file)) && folderOf(target ?? '') !== 'listener')
    return `listener/ uses only Web APIs: it imports only its own files, and not ${specifier}`
  if (target === null) {
    if (pureFolders.includes(from))
      return `${from}/ is pure: it imports no package and no node: module, such as ${specifier}`
    const fs = /^(?:node:)?fs(?:\/promises)?$/.test(specifier)
    if (from === 'storage' && fs && !filesWithFs.includes(file))
      return `storage/ reaches ${specifier} through Disk: only ${filesWithFs.join(', ')} import it`
    return null
  }
  const to = folderOf(target)
  const name = nameOf(target)
  if (pureFolders.includes(from) && impureCommon.includes(name)) return `${from}/ is pure: it may not import ${name}`
  if (to === null || to === from || to === 'common' || target === 'src/main.ts') return null
  const folder = folders[from]
  if (folder === undefined) return `${from} is not in the table of scripts/check-imports/rules.ts: add it`
  const covers = (each: string) => each === '*' || name === each || name.startsWith(`${each}/`)
  if (folder.values.some(covers)) return null
  const allowedAsType = folder.types.some(covers)
  if (!allowedAsType) return `${from} may not import ${name}`
  if (typeOnly) return null
  const exception = exceptions.find((each) => each.from === from && each.to === target)
  if (exception !== undefined && names?.every((name) => exception.names.includes(name))) return null
  return `${from} may import only types from ${name}`
}

function checkSimulator({ specifier }: Import, target: string | null): string | null {
  const outside =
    /^(?:node:)?(?:fs|net|http|https|http2|tls|dgram|dns|child_process|worker_threads)(?:\/.*)?$|^undici\b/.test(
      specifier,
    )
  if (outside || target === 'src/server/storage/disk/node-disk.ts')
    return `test/sim simulates network, disk and processes: it must not import ${specifier}`
  return null
}

/** The path from the root; null for packages and node: modules. */
function resolveTarget(file: string, specifier: string): string | null {
  return specifier.startsWith('.') ? posix.join(posix.dirname(file), specifier) : null
}

function folderOf(file: string): string | null {
  if (!file.startsWith('src/')) return null
  return /^([^/]+)\//.exec(nameOf(file))?.[1] ?? 'main'
}
