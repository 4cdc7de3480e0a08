// `recover` creates a data directory from that of one member, or changes nothing.

import assert from 'node:assert/strict'
import { chown, mkdir, mkdtemp, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { nodeName } from '../../../../../src/server/raft/configuration.ts'
import type { Entry } from '../../../../../src/server/raft/entry.ts'
import { lockDirectory } from '../../../../../src/server/storage/directory/directory-lock.ts'
import { nodeDisk } from '../../../../../src/server/storage/disk/node-disk.ts'
import { Cursor, readCursor } from '../../../../../src/server/storage/small-files/cursor.ts'
import { encodePart } from '../../../../../src/server/storage/snapshots/application-part.ts'
import type { DurableStorage } from '../../../../../src/server/storage/storage.ts'
import { encodeSet } from '../../../../../src/server/store/command.ts'
import { type Outcome, runAt } from '../../../../tools/cli/command-line.ts'
import { entry } from '../../../../tools/entries.ts'
import {
  founding,
  open,
  pieces,
  readAll,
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
  entry({ term: 2, index: 5, kind: 'store', payload: encodeSet('k', Buffer.from('1'), 4) }),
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
  await cursor.save(4)
  await cursor.close()
  const clientConfig = () => assert.fail('this command must not need a sidecar')
  const recover = (...options: string[]) => runAt('', ['recover', from, to, ...options], { clientConfig })
  return { from, to, recover } satisfies Machine
}

/** What is in the new log, with indexes from the beginning of the log. */
async function opened(directory: string) {
  const { storage } = await open(nodeDisk, { directory })
  const { base, configurations, hardState } = storage.recovered
  const entries = (await readAll(storage)).map(({ index, term, kind, key, timestampMs, payload }) => {
    const text = Buffer.from(payload)
      .toString()
      .replace(String(base.index + 4), 'base + 4')
      .replace(/"s[\w+/]{22}"/, 'digest')
    return [index - base.index, term, kind, key, timestampMs, text]
  })
  const [state, content] = [await readSnapshot(storage), await readStore(storage)]
  await storage.close()
  return {
    names: configurations.map(({ configuration }) => configuration.members.map(({ id }) => nodeName(id))),
    base,
    currentTerm: hardState.currentTerm,
    entries,
    state: state?.application,
    store: content,
    position: await readCursor(nodeDisk, directory),
  }
}

const command = (index: number, term: number) => `"command ${index} of term ${term}"`

test('a whole log begins again before its first entry, and every entry gets another index', async (t) => {
  const { to, recover } = await machine(t)
  const { exitCode, stdout, stderr } = await recover('--accept-loss', '--json')
  assert.deepEqual([exitCode, stderr], [0, ''])
  const { after, ...rest } = JSON.parse(stdout)
  const last = { index: 5, term: 2, timestamp: new Date(1005).toISOString() }
  assert.deepEqual(rest, { node: 'n1', cluster: 'orders', last, recovered: true, dataDir: to })
  const found = await opened(to)
  assert.deepEqual(found, {
    names: [['n1']],
    base: { index: after.index, term: 1 },
    currentTerm: after.term,
    entries: [
      [1, 1, 'noop', null, 1001, ''],
      [2, 1, 'json', 'first', 1002, command(2, 1)],
      [3, 1, 'noop', null, 1003, ''],
      [4, 2, 'json', null, 1004, command(4, 2)],
      [5, 2, 'store', null, 1005, '{"op":"set","key":"k","ifModifiedIndex":base + 4,"digest":digest}\n1'],
    ],
    state: '{"format":"raft-sidecar-application","version":1,"position":0}\n\n',
    store,
    position: after.index + 4,
  })
  assert(after.index > Date.now() && after.term > 1e9)
})

test("a log after a snapshot with the application's state begins again after it", async (t) => {
  const part = encodePart({ state: { position: 2, body: pieces('state') }, results: [] })
  const { to, recover } = await machine(t, (storage) =>
    storage.takeSnapshot(snapshotMetadata(3, 1), pieces(store), part),
  )
  assert.equal((await recover('--accept-loss')).exitCode, 0)
  const found = await opened(to)
  assert.deepEqual(
    found.entries.map(([index]) => index),
    [1, 2],
  )
  assert.match(found.state ?? '', /"position":2}\n\nstate$/)
  assert.equal(found.position, found.base.index + 1)
})

test('an application that has a command beyond the end of the log does not continue with the new one', async (t) => {
  const { from, to, recover } = await machine(t)
  const cursor = await Cursor.open(nodeDisk, from)
  await cursor.save(6)
  await cursor.close()
  assert.equal((await recover('--accept-loss')).exitCode, 0)
  assert.equal((await opened(to)).position, 6)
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
