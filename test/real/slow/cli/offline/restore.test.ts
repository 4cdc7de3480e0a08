// `restore` creates a data directory from a backup and the settings of `run`, or changes nothing.

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { mkdtemp, readdir, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { type TestContext, test } from 'node:test'
import { promisify } from 'node:util'
import { sidecarProgram } from '../../../../../scripts/build/compile.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { loadDirectoryConfig } from '../../../../../src/server/config/config.ts'
import { refuseRestoreInParent } from '../../../../../src/server/recovery/nested-node.ts'
import type { Asked } from '../../../../../src/server/recovery/others.ts'
import { lockDirectory } from '../../../../../src/server/storage/directory/directory-lock.ts'
import { nodeDisk } from '../../../../../src/server/storage/disk/node-disk.ts'
import { foundingDigest } from '../../../../../src/server/storage/founding-digest.ts'
import { type Outcome, runAt } from '../../../../tools/cli/command-line.ts'
import {
  encodeSnapshot,
  founding,
  open,
  readSnapshot,
  readStore,
  snapshotMetadata,
} from '../../../../tools/storage/storage-kit.ts'

const item = 'i ["greeting",3,4]\t"hello"'
const state = 'anything'
const backup = backupOf(storeOf(item))

function storeOf(line: string): string {
  const head = 'raft-sidecar-store 1 {"clusterTimeMs":2040,"maxKeys":250000,"version":0}'
  return `${head}\nk ["pay",2,1,1000,900,"digest"]\t1\n${line}\nend 3\n`
}

function backupOf(store: string, metadata = snapshotMetadata(40, 7)) {
  return encodeSnapshot(metadata, [Buffer.from(state)], 'orders', [Buffer.from(store)])
}

const members = 'n1=10.0.0.1:4000,n2=10.0.0.2:4000'

/** A member of another cluster with this name. */
const other: Asked = {
  type: 'member',
  id: 'n2',
  joined: null,
  refusal: null,
  founding: { digest: 'd', configuration: { members: [] }, founders: {}, after: { index: 10 ** 14, term: 3 } },
  cluster: { voters: 1, configurationIndex: 1, hasQuorum: true, last: null },
}

interface Machine {
  readonly file: string
  readonly dataDir: string
  run(env?: Record<string, string | undefined>, ...options: string[]): Promise<Outcome>
}

async function machine(t: TestContext): Promise<Machine> {
  const directory = await mkdtemp(join(tmpdir(), 'raft-sidecar-restore-'))
  t.after(() => rm(directory, { recursive: true }))
  const file = join(directory, 'orders.snapshot')
  const dataDir = join(directory, 'data')
  await writeFile(file, backup.bytes)
  const run = (env: Record<string, string | undefined> = {}, ...options: string[]) =>
    runAt('', ['restore', file, ...options], {
      directoryConfig: async () =>
        loadDirectoryConfig(
          { NODE_ID: 'n1', CLUSTER: 'orders', MEMBERS: members, DATA_DIR: dataDir, ...env },
          directory,
        ),
      clientConfig: () => assert.fail('this command must not need a sidecar'),
    })
  return { file, dataDir, run }
}

function opened(dataDir: string, nodeId = 'n1') {
  const identity = { cluster: 'orders', nodeId, newIncarnation: 'new', foundingConfiguration: founding }
  return open(nodeDisk, { directory: dataDir, identity })
}

test('a restored data directory continues from the backup, with this node as the only member', async (t) => {
  const { run, dataDir } = await machine(t)
  const { exitCode, stdout, stderr } = await run()
  assert.deepEqual([exitCode, stderr], [0, ''])
  const [, index = '', term = ''] = /continue after (\d+), and its terms after (\d+): none/.exec(stdout) ?? []
  assert.equal(
    stdout,
    `Restored ${dataDir}: n1 is the only member of a new cluster orders, with the state at entry 40 of term 7.
Its indexes continue after ${index}, and its terms after ${term}: none of the old cluster repeats.
Start n1. On each other machine, run \`raft-sidecar reset\` and start the node: it joins. Do not restore or recover there.
Those machines need this release too.
`,
  )
  const { storage } = await opened(dataDir)
  assert.equal(storage.isNew, false)
  assert.equal(storage.run.number, 1, 'the restore does not count as a run')
  const { nodeId, incarnation, foundingConfiguration, foundingDigest: digest } = storage.identity
  assert.equal(nodeId, `n1~${incarnation.slice(0, 8)}`)
  const configuration = { members: [{ id: nodeId, peerAddress: '10.0.0.1:4000', role: 'voter' }] }
  assert.deepEqual(foundingConfiguration, configuration)
  assert.notEqual(digest, foundingDigest(foundingConfiguration))
  assert.deepEqual(storage.recovered.configurations, [{ index: Number(index), configuration }])
  assert.equal(storage.recovered.hardState.currentTerm, Number(term))
  assert.deepEqual(await readSnapshot(storage), { id: `7/${index}`, application: state })
  assert.equal(await readStore(storage), storeOf(item))
  await storage.close()
})

test('a later restore of the same backup continues with later indexes', async (t) => {
  const indexes: number[] = []
  for (let times = 0; times < 2; times++) {
    const { run } = await machine(t)
    const earliestMs = Date.now() + 100
    await until('another moment', () => Date.now() >= earliestMs)
    indexes.push(JSON.parse((await run({}, '--json')).stdout).after.index)
  }
  const [first = 0, second = 0] = indexes
  assert(first > 10 * Date.UTC(2026, 0) && second > first)
})

test('`restore --json` prints the result, and that the backup is from a cluster with another name', async (t) => {
  const { run, dataDir } = await machine(t)
  const { after, ...rest } = JSON.parse((await run({ CLUSTER: 'copies' }, '--json')).stdout)
  assert(after.index > 40 && after.term > 7)
  assert.deepEqual(rest, {
    dataDir,
    cluster: 'copies',
    node: 'n1',
    index: 40,
    term: 7,
    renamed: true,
    lacksState: false,
  })
})

test('a truncated backup gives exit code 65, and no directory is created', async (t) => {
  const { run, file, dataDir } = await machine(t)
  await writeFile(file, backup.bytes.subarray(0, -1))
  const { exitCode, stdout, stderr } = await run()
  assert.deepEqual([exitCode, stdout], [65, ''])
  assert.match(stderr, /^raft-sidecar: Cannot restore .*: .* Nothing was changed; restore another backup\.\n$/)
  await assert.rejects(readdir(dataDir), /ENOENT/)
  await rm(file)
  assert.equal((await run()).exitCode, 74)
  await assert.rejects(readdir(dataDir), /ENOENT/)
})

const deep = '['.repeat(5000) + ']'.repeat(5000)
const hostile: readonly (readonly [what: string, bytes: Buffer, message: RegExp])[] = [
  [
    'a result that is not JSON',
    backupOf(storeOf('k ["order",3,1,1000,900,"digest"]\t{broken')).bytes,
    /Line 3 of the store has a result that is not valid JSON/,
  ],
  [
    'an idempotency key of a later entry',
    backupOf(storeOf('k ["order",41,7,1000,900,"digest"]\t1')).bytes,
    /names entry 41 .* cannot hold/,
  ],
  [
    'a value that is nested too deeply',
    backupOf(storeOf(`i ["a",1,1]\t${deep}`)).bytes,
    /Line 3 of the store has a value that .*levels deep/,
  ],
  ['a store in another format', backupOf('store').bytes, /Line 1 of the store is truncated/],
  [
    'the largest possible term',
    backupOf(storeOf(item), snapshotMetadata(40, 2 ** 48 - 1)).bytes,
    /head of the snapshot/,
  ],
]
for (const [what, bytes, message] of hostile) {
  test(`a backup with valid checksums and ${what} is refused with file, offset and reason`, async (t) => {
    const { run, file, dataDir } = await machine(t)
    await writeFile(file, bytes)
    const { exitCode, stderr } = await run()
    assert.equal(exitCode, 65)
    const [, offset] =
      new RegExp(`^raft-sidecar: Cannot restore ${file}: damaged at offset (\\d+)`, 'i').exec(stderr) ?? []
    assert.match(stderr, message)
    assert.ok(offset !== undefined, stderr)
    await assert.rejects(readdir(dataDir), /ENOENT/)
  })
}

test('the error has the offset of the invalid line', async (t) => {
  const { run, file } = await machine(t)
  const { bytes } = backupOf(storeOf('i ["broken"]'))
  await writeFile(file, bytes)
  assert.match((await run()).stderr, new RegExp(`damaged at offset ${bytes.indexOf('i ["broken"]')}\\.`))
})

test('a restore into a data directory that is not empty is refused', async (t) => {
  const { run, dataDir } = await machine(t)
  await (await opened(dataDir)).storage.close()
  const before = await readdir(dataDir)
  const { exitCode, stderr } = await run()
  assert.equal(exitCode, 65)
  assert.match(
    stderr,
    /^raft-sidecar: Cannot create a node in .*: it holds .*metafile.*; add --replace, .* or choose an empty directory\.\n$/,
  )
  assert.deepEqual(await readdir(dataDir), before)
})

test('a restore changes nothing while another node has a cluster, unless it is forced', async (t) => {
  const { file, dataDir } = await machine(t)
  const asked: string[] = []
  const run = (...options: string[]) =>
    runAt('', ['restore', file, ...options], {
      directoryConfig: async () =>
        loadDirectoryConfig({ NODE_ID: 'n1', CLUSTER: 'orders', MEMBERS: members, DATA_DIR: dataDir }, dataDir),
      askNodes: async (_, addresses) => {
        asked.push(...addresses)
        return new Map([['10.0.0.2:4000', other]])
      },
    })
  const refused = await run()
  assert.equal(refused.exitCode, 1)
  assert.match(
    refused.stdout,
    /^Nothing was changed, .*\n- n2 at 10\.0\.0\.2:4000 belongs to a cluster .* run `raft-sidecar reset`/,
  )
  await assert.rejects(readdir(dataDir), /ENOENT/)
  assert.deepEqual(asked, ['10.0.0.2:4000'])
  // `cluster restore` builds its own message from this field, because it has no --force.
  assert.match(JSON.parse((await run('--json')).stdout).objections[0], /^n2 at 10\.0\.0\.2:4000 belongs to a cluster/)
  const { after } = JSON.parse((await run('--force', '--json')).stdout)
  // The index is not yet used by the other cluster.
  assert.ok(after.index > 10 ** 14)
})

test('a restore warns when the backup lacks the state of the application', async (t) => {
  const { file, run } = await machine(t)
  assert.equal((await run({ APP_URL: 'http://127.0.0.1:9' })).stderr, '')
  await writeFile(file, encodeSnapshot(snapshotMetadata(40, 7), [], 'orders', [Buffer.from(storeOf(item))]).bytes)
  const { stdout, stderr, exitCode } = await run({ APP_URL: 'http://127.0.0.1:9', DATA_DIR: `${file}.data` })
  assert.equal(exitCode, 0)
  assert.equal(stderr, 'This backup does not hold the state of the application, only the keys.\n')
  assert.match(stdout, /must bring its own state, and report \d+ as its position/)
})

test('a restore into a data directory that another process holds gives exit code 75', async (t) => {
  const { run, dataDir } = await machine(t)
  const unlock = await lockDirectory(dataDir, () => {})
  const { exitCode, stderr } = await run()
  assert.equal(exitCode, 75)
  assert.match(stderr, new RegExp(`process ${process.pid} holds it`))
  await unlock()
  assert.equal((await run()).exitCode, 0)
})

for (const [name, env, complaint] of [
  ['does not name this node', { MEMBERS: 'n2=10.0.0.2:4000' }, /MEMBERS=.* does not name this node/],
  ['is not set', { MEMBERS: undefined, PEER_LISTEN: '0.0.0.0:4000' }, /its own address is unknown; set MEMBERS/],
] as const) {
  test(`a restore gives exit code 78 and creates no directory when MEMBERS ${name}`, async (t) => {
    const { run, dataDir } = await machine(t)
    const { exitCode, stderr } = await run(env)
    assert.equal(exitCode, 78)
    assert.match(stderr, complaint)
    await assert.rejects(readdir(dataDir), /ENOENT/)
  })
}

test('a restore on an empty machine runs only once with each --keep-as, although it has kept no files', async (t) => {
  const { run } = await machine(t)
  const named = ['--replace', '--keep-as', 'old-20300101T125900Z', '--json']
  assert.equal(JSON.parse((await run({}, ...named)).stdout).repeated, undefined)
  assert.equal(JSON.parse((await run({}, ...named)).stdout).repeated, true)
  assert.equal(
    JSON.parse((await run({}, '--replace', '--keep-as', 'old-20300101T130000Z', '--json')).stdout).repeated,
    undefined,
  )
})

test('verify names the command that checks a directory', async (t) => {
  const { file } = await machine(t)
  assert.match((await runAt('', ['verify', join(file, '..')])).stderr, /restore DIR --dry-run/)
})

function runIn(dataDir: string, args: readonly string[], stdin = Readable.from([])): Promise<Outcome> {
  const env = { NODE_ID: 'n1', CLUSTER: 'orders', MEMBERS: members, DATA_DIR: dataDir }
  return runAt('', args, { directoryConfig: async () => loadDirectoryConfig(env, dataDir), stdin })
}

test('`restore -` reads a backup from standard input, and refuses one that is cut short', async (t) => {
  const { dataDir } = await machine(t)
  for (const bytes of [Buffer.alloc(0), backup.bytes.subarray(0, -1)])
    assert.equal((await runIn(dataDir, ['restore', '-'], Readable.from([bytes]))).exitCode, 65)
  const { stdout } = await runIn(dataDir, ['restore', '-'], Readable.from([backup.bytes]))
  assert.match(stdout, /^Restored .* with the state at entry 40 of term 7/)
})

for (const [level, used, given] of [
  ['above', 'node', ''],
  ['below', '', 'node'],
] as const) {
  test(`\`restore\` and \`reset\` refuse the directory ${level} that of the node`, async (t) => {
    const { file, dataDir: volume } = await machine(t)
    const [right, wrong] = [join(volume, used), join(volume, given)]
    await runIn(right, ['restore', file])
    await (await opened(right)).storage.close()
    const before = await readdir(volume, { recursive: true })
    const restore = ['restore', file, '--replace']
    for (const args of [restore, [...restore, '--dry-run'], ['reset'], ['reset', '--undo']]) {
      const { exitCode, stderr } = await runIn(wrong, args)
      assert.deepEqual([exitCode, stderr.includes(`Set DATA_DIR=${right},`)], [78, true], stderr)
    }
    assert.deepEqual(await readdir(volume, { recursive: true }), before)
  })
}

test('a node does not begin empty below a restore, and both commands of its advice work', async (t) => {
  for (const command of ['restore', 'reset']) {
    const { file, dataDir: volume } = await machine(t)
    const own = join(volume, 'node')
    await runIn(volume, ['restore', file])
    const env = { NODE_ID: 'n1', MEMBERS: 'n1=127.0.0.1:1', DATA_DIR: own }
    const start = promisify(execFile)(process.execPath, [sidecarProgram, 'run'], { env, cwd: volume, signal: t.signal })
    await assert.rejects(start, { code: 78, stdout: /a backup was restored into/ })
    assert.equal((await runIn(own, command === 'reset' ? ['reset'] : ['restore', file, '--replace'])).exitCode, 0)
    if (command === 'reset') await refuseRestoreInParent(nodeDisk, own)
    assert.equal((await runIn(volume, ['restore', file, '--replace'])).exitCode, 78)
  }
})

test('a copy inside the directory of a node does not prevent a reset, or a second one', async (t) => {
  const { file, dataDir } = await machine(t)
  for (const path of [dataDir, join(dataDir, 'copy')]) {
    await runIn(path, ['restore', file])
    await (await opened(path)).storage.close()
  }
  for (const _ of [1, 2]) assert.equal((await runIn(dataDir, ['reset'])).exitCode, 0)
})
