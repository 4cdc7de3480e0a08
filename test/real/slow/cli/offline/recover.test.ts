// `recover` creates a data directory from that of one member, or changes nothing.

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { chown, mkdir, mkdtemp, readdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { project } from '../../../../../scripts/build/compile.ts'
import { nodeName } from '../../../../../src/server/raft/configuration.ts'
import type { Entry } from '../../../../../src/server/raft/entry.ts'
import { lockDirectory } from '../../../../../src/server/storage/directory/directory-lock.ts'
import { nodeDisk } from '../../../../../src/server/storage/disk/node-disk.ts'
import { Cursor } from '../../../../../src/server/storage/small-files/cursor.ts'
import { encodePart } from '../../../../../src/server/storage/snapshots/application-part.ts'
import type { DurableStorage } from '../../../../../src/server/storage/storage.ts'
import { encodeSet } from '../../../../../src/server/store/command.ts'
import { Store } from '../../../../../src/server/store/store.ts'
import { type Outcome, runAt } from '../../../../tools/cli/command-line.ts'
import { entry } from '../../../../tools/entries.ts'
import {
  founding,
  open,
  pieces,
  readSnapshot,
  readStore,
  snapshotMetadata,
} from '../../../../tools/storage/storage-kit.ts'

interface Machine {
  readonly from: string
  readonly to: string
  recover(...options: string[]): Promise<Outcome>
}

const store = 'raft-sidecar-store 1 {"clusterTimeMs":0,"maxKeys":250000,"version":0}\nend 1\n'
const someMembers = Buffer.from(JSON.stringify(founding))
const written: readonly Entry[] = [
  entry({ term: 1, index: 1, kind: 'noop', payload: Buffer.alloc(0) }),
  entry({ term: 1, index: 2, key: 'first' }),
  entry({ term: 1, index: 3, kind: 'configuration', payload: someMembers }),
  entry({ term: 2, index: 4 }),
  entry({ term: 2, index: 5, kind: 'store', payload: encodeSet('k', Buffer.from('1'), null) }),
]

/** The data directory of n1, whose application is at 4. */
async function machine(t: TestContext, prepare: (storage: DurableStorage) => Promise<unknown> = async () => {}) {
  const directory = await mkdtemp(join(tmpdir(), 'raft-sidecar-recover-'))
  t.after(() => rm(directory, { recursive: true }))
  const [from, to] = [join(directory, 'old'), join(directory, 'new')]
  const { storage, save } = await open(nodeDisk, { directory: from })
  await save(written, { currentTerm: 9, votedFor: 'n2' })
  await prepare(storage)
  await storage.close()
  const cursor = await Cursor.open(nodeDisk, from)
  await cursor.highest.save(4)
  await cursor.close()
  const clientConfig = () => assert.fail('this command must not need a sidecar')
  const recover = (...options: string[]) => runAt('', ['recover', from, to, ...options], { clientConfig })
  return { from, to, recover } satisfies Machine
}

/** What the new directory begins with. */
async function opened(directory: string) {
  const { storage } = await open(nodeDisk, { directory })
  const { base, lastIndex, configurations, hardState } = storage.recovered
  const kept = await storage.keptCommands()
  const commands = (await kept?.read(0, 1e6))?.map(({ index, term, key, timestampMs }) => [
    index,
    term,
    key,
    timestampMs,
  ])
  const [state, content] = [await readSnapshot(storage), await readStore(storage)]
  await storage.close()
  return {
    names: configurations.map(({ configuration }) => configuration.members.map(({ id }) => nodeName(id))),
    log: { base, lastIndex, currentTerm: hardState.currentTerm },
    commands,
    sure: kept?.sure,
    statePosition: kept?.statePosition,
    state: state?.application,
    store: content,
  }
}

const commands = [
  [2, 1, 'first', 1002],
  [4, 2, null, 1004],
]

test('a whole log is replayed from the empty state, and every entry keeps its index and its time', async (t) => {
  const { to, recover } = await machine(t)
  const { exitCode, stdout, stderr } = await recover('--accept-loss', '--json')
  assert.deepEqual([exitCode, stderr], [0, ''])
  const { after, ...rest } = JSON.parse(stdout)
  const last = { index: 5, term: 2, timestamp: new Date(1005).toISOString() }
  assert.deepEqual(rest, { node: 'n1', cluster: 'orders', last, recovered: true, dataDir: to })
  const { state, store, ...found } = await opened(to)
  assert.deepEqual(found, {
    names: [['n1']],
    log: { base: { index: after.index, term: 2 }, lastIndex: after.index, currentTerm: after.term },
    commands,
    sure: [[0, 0]],
    statePosition: null,
  })
  assert.match(store ?? '', /\["k",5,5\]\t1\n/)
  assert(after.index > Date.now() && after.term > 1e9)
})

test("the commands of the whole log follow the application's newest state", async (t) => {
  const part = encodePart({ state: { position: 2, body: pieces('state') }, results: [] })
  const { to, recover } = await machine(t, (storage) =>
    storage.takeSnapshot(snapshotMetadata(3, 1), pieces(store), part),
  )
  assert.equal((await recover('--accept-loss')).exitCode, 0)
  const found = await opened(to)
  assert.deepEqual([found.commands, found.sure, found.statePosition], [commands, [[0, 3]], 2])
  assert.match(found.state ?? '', /}\n\nstate/)
})

test('--without leaves out an entry at which the store throws, and no other entry', async (t) => {
  const { to, recover } = await machine(t)
  const sound = await recover('--accept-loss', '--without', '5')
  assert.deepEqual([sound.exitCode, /Cannot leave out entry 5: the store does not fail/.test(sound.stderr)], [65, true])
  const { apply } = Store.prototype
  t.mock.method(Store.prototype, 'apply', function (this: Store, given: Entry) {
    const result = apply.call(this, given)
    if (/"op":"set"|command 2/.test(Buffer.from(given.payload).toString())) throw new Error('planted')
    return result
  })
  assert.match((await recover()).stderr, /cannot apply entry 2, because of a bug: planted.*recover --without 2`/)
  assert.match((await recover('--without', '2')).stderr, /recover --without 2,5`/)
  assert.match((await recover('--without', '2,4,5')).stderr, /Cannot leave out entry 4/)
  await assert.rejects(readdir(to), /ENOENT/)
  const { exitCode, stdout } = await recover('--accept-loss', '--without', '2, 5')
  assert.deepEqual([exitCode, /Entry 2 is left out.*\nEntry 5 is left out/.test(stdout)], [0, true])
  const found = await opened(to)
  assert.deepEqual(found.commands, commands.slice(1))
  assert.match(found.store ?? '', /^k \["first",2,/m, 'a retry must not bring the entry back')
  assert.doesNotMatch(found.store ?? '', /\["k",/, 'the half of the entry that was applied is gone')
})

/** Recovers in place while the clock is a day ahead, so that only the files show how high that cluster began. */
async function recoveredTomorrow(t: TestContext) {
  const { from, to } = await machine(t)
  const recover = async (...words: string[]) => {
    const { stdout, stderr } = await runAt('', ['recover', ...words, '--accept-loss', '--json'])
    return JSON.parse(stdout || stderr)
  }
  const nowMs = Date.now()
  const clock = t.mock.method(Date, 'now', () => nowMs + 86_400_000)
  const { after: givenUp, oldDirectory: old } = await recover(from, '--replace')
  clock.mock.restore()
  async function assertAbove(...words: string[]) {
    const { after, last, dataDir } = await recover(...words)
    assert.deepEqual([last.index, after.index > givenUp.index, after.term > givenUp.term], [5, true, true])
    assert.deepEqual((await opened(dataDir)).commands, commands)
    return dataDir
  }
  return { from, to, old: old as string, recover, assertAbove }
}

test('a recovery from an old directory begins above the current files, even if the clock has gone back', async (t) => {
  const { from, to, old, assertAbove } = await recoveredTomorrow(t)
  const names = await readdir(old)
  assert.equal(await assertAbove(old, to), to)
  assert.equal(await assertAbove(`${old}/`, '--replace'), from)
  assert.deepEqual(await readdir(old), names)
})

test('a directory whose files release 0.12 has put back is recovered above the cluster that it left', async (t) => {
  const { from, old, assertAbove } = await recoveredTomorrow(t)
  const later = join(from, 'old-21000101T000000Z')
  await mkdir(later)
  for (const name of await readdir(from))
    if (!name.startsWith('old-')) await rename(join(from, name), join(later, name))
  for (const name of await readdir(old)) await rename(join(old, name), join(from, name))
  await rm(old, { recursive: true })
  const marker = { from: basename(old), to: basename(later), areOldFilesOut: true }
  await writeFile(join(from, 'undone'), JSON.stringify(marker))
  await assertAbove(from, '--replace')
  assert.ok(!(await readdir(from)).includes('undone'))
})

test('an old directory is recovered in place only inside a data directory, which may have lost its files', async (t) => {
  const { from, old, recover } = await recoveredTomorrow(t)
  for (const name of await readdir(from)) if (!name.startsWith('old-')) await rm(join(from, name))
  await writeFile(join(from, 'notes.txt'), '')
  assert.match(JSON.stringify(await recover(old, '--replace')), /is not a data directory. Nothing was changed/)
  assert.deepEqual((await readdir(from)).sort(), ['notes.txt', basename(old)])
  await rm(join(from, 'notes.txt'))
  assert.equal((await recover(old, '--replace')).dataDir, from)
})

test('a heap that is too small for the store is named, and nothing is changed', async (t) => {
  const rows = Array.from({ length: 1500 }, (_, n) => `i ["k${n}",1,1]\t"${'x'.repeat(40_000)}"\n`)
  const large = [store.replace('end 1\n', ''), ...rows, `end ${rows.length + 1}\n`]
  const { from, to } = await machine(t, (storage) =>
    storage.takeSnapshot(snapshotMetadata(3, 1), pieces(large.join('')), pieces()),
  )
  const program = [join(project, 'dist/main.js'), 'recover', from, to, '--accept-loss']
  const { status, stderr } = spawnSync(process.execPath, ['--max-old-space-size=48', ...program], { encoding: 'utf8' })
  assert.match(stderr, /heap of 48 MiB is too small.*NODE_OPTIONS=--max-old-space-size=96/)
  assert.equal(status, 78)
  await assert.rejects(readdir(to), /ENOENT/)
})

test('without --accept-loss, `recover` says what is lost and changes nothing', async (t) => {
  const { to, recover } = await machine(t)
  const { exitCode, stdout } = await recover()
  assert.equal(exitCode, 1)
  assert.match(
    stdout,
    /^The log of n1 in cluster orders ends with entry 5 of term 2, written at 1970-01-01T00:00:01\.005Z\.\n/,
  )
  await assert.rejects(readdir(to), /ENOENT/)
})

test('`recover` changes nothing while another member has newer data, unless it is forced', async (t) => {
  const { from, to } = await machine(t)
  const founding = { digest: 'd', configuration: { members: [] }, founders: {}, after: { index: 0, term: 0 } }
  const cluster = { voters: 2, configurationIndex: 1, hasQuorum: false, last: { index: 6, term: 2 } }
  const newer = { type: 'member', id: 'n2', founding, cluster, joined: null, refusal: null } as const
  const run = (...options: string[]) =>
    runAt('', ['recover', from, to, '--accept-loss', ...options], {
      askNodes: async (_, addresses) => new Map(addresses.map((address) => [address, newer])),
    })
  const refused = await run()
  assert.equal(refused.exitCode, 1)
  assert.match(refused.stdout, /- n2 at b:1 has no majority, but newer data, through entry 6 of term 2\./)
  await assert.rejects(readdir(to), /ENOENT/)
  assert.equal((await run('--force')).exitCode, 0)
})

test('the files belong to the owner of the directory, so that a service with its own user can read them', async (t) => {
  const { to, recover } = await machine(t)
  await mkdir(to)
  // Only root can give a directory away.
  const uid = process.getuid?.() === 0 ? 61_234 : (process.getuid?.() ?? 0)
  if (uid === 61_234) await chown(to, uid, uid)
  assert.equal((await recover('--accept-loss')).exitCode, 0)
  for (const name of await readdir(to)) assert.equal((await stat(join(to, name))).uid, uid, name)
})

test('a directory that a process uses, that is damaged or that is missing is refused', async (t) => {
  const { from, to, recover } = await machine(t)
  const unlock = await lockDirectory(from, () => {})
  const held = await recover('--accept-loss')
  assert.equal(held.exitCode, 75)
  assert.match(held.stderr, /process \d+ uses it\. Stop that process first/)
  await unlock()
  const segment = join(from, '0000000001.segment')
  const bytes = await readFile(segment)
  bytes[100] = (bytes[100] as number) ^ 1
  await writeFile(segment, bytes)
  const damaged = await recover('--accept-loss')
  assert.equal(damaged.exitCode, 65)
  assert.match(damaged.stderr, /segment: damaged at offset/)
  await rm(from, { recursive: true })
  assert.equal((await recover('--accept-loss')).exitCode, 74)
  await assert.rejects(readdir(to), /ENOENT/)
})
