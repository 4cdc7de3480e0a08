// `log verify` and `log dump` on real directories: their output, their exit codes, and that they change no file.

import assert from 'node:assert/strict'
import { mkdir, mkdtemp, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { newestVersion } from '../../../../../src/common/cluster-version.ts'
import { originOf } from '../../../../../src/server/raft/origin.ts'
import { lockDirectory } from '../../../../../src/server/storage/directory/directory-lock.ts'
import { nodeDisk } from '../../../../../src/server/storage/disk/node-disk.ts'
import { encodeSet, encodeStoreCommand } from '../../../../../src/server/store/command.ts'
import { encodeLines } from '../../../../../src/server/store/transaction-lines.ts'
import { type Outcome, runAt } from '../../../../tools/cli/command-line.ts'
import { entry } from '../../../../tools/entries.ts'
import { open, pieces, snapshotMetadata, temporaryDirectory, turn } from '../../../../tools/storage/storage-kit.ts'

const firstSegment = '0000000001.segment'

/** Creates a data directory with entries of several kinds, a replaced entry and a snapshot. */
async function directoryOf(t: TestContext): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'raft-sidecar-log-'))
  t.after(() => rm(directory, { recursive: true }))
  const { storage, save } = await open(nodeDisk, { directory })
  const configuration = Buffer.from('{"members":[{"id":"n1","peerAddress":"a:1","role":"voter"}]}')
  await save(
    [
      entry({ term: 1, index: 1, kind: 'noop', payload: Buffer.alloc(0) }),
      entry({ term: 1, index: 2, kind: 'configuration', payload: configuration }),
      entry({ term: 1, index: 3, payload: Buffer.from('{"op":"set",\n"key":"k","value":12345678901234567890}') }),
      entry({ term: 1, index: 4, payload: Buffer.from('"replaced"') }),
    ],
    { currentTerm: 1, votedFor: 'n2' },
  )
  await save([entry({ term: 2, index: 4, kind: 'bytes', payload: Buffer.from([0, 255]) })], {
    currentTerm: 2,
    votedFor: null,
  })
  await storage.takeSnapshot(snapshotMetadata(3, 1), pieces('store'), pieces('state'))
  // Storage creates the next segment in the background.
  while (!(await readdir(directory)).includes('0000000002.segment')) await turn()
  await storage.close()
  return directory
}

async function contents(directory: string): Promise<Map<string, Buffer>> {
  const names = (await readdir(directory)).filter((name) => name !== 'lock')
  return new Map(await Promise.all(names.map(async (name) => [name, await readFile(join(directory, name))] as const)))
}

async function flip(directory: string, name: string, at: number): Promise<void> {
  const bytes = await readFile(join(directory, name))
  bytes[at] = (bytes[at] as number) ^ 1
  await writeFile(join(directory, name), bytes)
}

/** Runs the command, which must change no file and must not need a sidecar. */
async function look(directory: string, ...args: string[]): Promise<Outcome> {
  const before = await contents(directory)
  const clientConfig = () => assert.fail('this command must not need a sidecar')
  const outcome = await runAt('', ['log', ...args, directory], { clientConfig })
  assert.deepEqual(await contents(directory), before)
  return outcome
}

test('`log verify` lists the contents of a data directory, and reports that they are sound', async (t) => {
  const directory = await directoryOf(t)
  const { exitCode, stdout, stderr } = await look(directory, 'verify')
  assert.deepEqual([exitCode, stderr], [0, ''])
  const sizeBytes = (await readFile(join(directory, '000000000000003-1.snapshot'))).length
  assert.equal(
    stdout,
    `Directory  ${directory}
Node       n1 of cluster orders, incarnation 00112233aabbccdd
Cluster    founded with n1, n2
Runs       1, the last one 8899aabbccddeeff
Term       2, no vote given
Metafile   slot 0: version 7, sound; slot 1: version 8, sound
Log        entries 1 to 4
Durable    at least to segment 1, offset 488: entry 4

SNAPSHOT                    THROUGH  TERM  BYTES  STATE
000000000000003-1.snapshot  3        1     ${sizeBytes}    sound

SEGMENT             ENTRIES  TERMS   BATCHES  USED  OF BYTES  STATE
0000000001.segment  1 to 4   1 to 2  3        536   4096      sound
0000000002.segment  -        -       0        32    4096      unused

Sound: every checksum is valid, and the next start uses all data.
`,
  )
})

test('`log verify --json` prints the whole report as JSON', async (t) => {
  const directory = await directoryOf(t)
  const { exitCode, stdout } = await look(directory, 'verify', '--json')
  const report = JSON.parse(stdout)
  assert.equal(stdout, `${JSON.stringify(report)}\n`)
  assert.equal(exitCode, 0)
  const { dataDir, heldBy, verdict, damage, tornTail, metafile, log, mark, snapshots, segments } = report
  assert.deepEqual([dataDir, heldBy, verdict, damage, tornTail], [directory, null, 'sound', null, null])
  assert.deepEqual(
    [metafile.cluster, metafile.nodeId, metafile.currentTerm, metafile.votedFor],
    ['orders', 'n1', 2, null],
  )
  assert.deepEqual(metafile.slots, [{ version: 7 }, { version: 8 }])
  assert.deepEqual(metafile.run, { number: 1, id: '8899aabbccddeeff', former: [] })
  assert.deepEqual(log, { firstIndex: 1, lastIndex: 4, isSuperseded: false })
  assert.deepEqual(mark, { segment: 1, offset: 488, index: 4 })
  assert.deepEqual([snapshots.length, snapshots[0].index, snapshots[0].damage], [1, 3, null])
  assert.deepEqual([segments[0].state, segments[0].batches, segments[1].state], ['sound', 3, 'unused'])
})

test('`log dump` prints the report of `log verify`, and then one entry per line', async (t) => {
  const directory = await directoryOf(t)
  const verified = await look(directory, 'verify')
  const { exitCode, stdout } = await look(directory, 'dump')
  assert.equal(exitCode, 0)
  assert.equal(
    stdout,
    `${verified.stdout}
1  1  noop           1970-01-01T00:00:01.001Z  46 B
2  1  configuration  1970-01-01T00:00:01.002Z  106 B  {"members":[{"id":"n1","peerAddress":"a:1","role":"voter"}]}
3  1  json           1970-01-01T00:00:01.003Z  98 B  {"op":"set", "key":"k","value":12345678901234567890}
4  2  bytes          1970-01-01T00:00:01.004Z  48 B
`,
  )
})

test('`log dump --json` prints one JSON object per line, with each command as it was sent', async (t) => {
  const directory = await directoryOf(t)
  const { stdout } = await look(directory, 'dump', '--json', '--from', '2', '--through', '4')
  const [report, ...lines] = stdout.trimEnd().split('\n')
  assert.equal(JSON.parse(report as string).type, 'report')
  assert.deepEqual(lines, [
    '{"type":"entry","index":2,"term":1,"kind":"configuration","timestamp":"1970-01-01T00:00:01.002Z","sizeBytes":106,"configuration":{"members":[{"id":"n1","peerAddress":"a:1","role":"voter"}]}}',
    '{"type":"entry","index":3,"term":1,"kind":"json","timestamp":"1970-01-01T00:00:01.003Z","sizeBytes":98,"command":{"op":"set", "key":"k","value":12345678901234567890}}',
    '{"type":"entry","index":4,"term":2,"kind":"bytes","timestamp":"1970-01-01T00:00:01.004Z","sizeBytes":48,"bytes":"AP8="}',
  ])
})

const traceparent = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'

/** Creates a data directory with idempotency keys, trace contexts and store commands. */
async function keyedDirectory(t: TestContext): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'raft-sidecar-log-'))
  t.after(() => rm(directory, { recursive: true }))
  const { storage, save } = await open(nodeDisk, { directory })
  await save(
    [
      entry({ term: 1, index: 1, key: 'order-7', payload: Buffer.from('{"n":1}') }),
      entry({ term: 1, index: 2, key: '"a\\b"', traceparent, payload: Buffer.from('{"n":2}') }),
      entry({ term: 1, index: 3, kind: 'bytes', traceparent, payload: Buffer.from([0, 255]) }),
      entry({
        term: 1,
        index: 4,
        kind: 'store',
        payload: encodeStoreCommand({ op: 'skip', index: 2, heldAt: 3, reason: 'unknown' }),
      }),
      entry({ term: 1, index: 5, kind: 'store', key: 'k', payload: encodeSet('a', Buffer.from('[1,\n2]'), null) }),
    ],
    { currentTerm: 1, votedFor: null },
  )
  await storage.close()
  return directory
}

test('`log dump` shows idempotency keys, trace contexts and store commands', async (t) => {
  const directory = await keyedDirectory(t)
  const { exitCode, stdout } = await look(directory, 'dump')
  assert.equal(exitCode, 0)
  const lines = stdout.trimEnd().split('\n').slice(-5)
  assert.deepEqual(lines, [
    '1  1  json           1970-01-01T00:00:01.001Z  62 B  key=order-7  {"n":1}',
    `2  1  json           1970-01-01T00:00:01.002Z  115 B  key="a\\b"  traceparent=${traceparent}  {"n":2}`,
    `3  1  bytes          1970-01-01T00:00:01.003Z  105 B  traceparent=${traceparent}`,
    '4  1  store          1970-01-01T00:00:01.004Z  99 B  {"op":"skip","index":2,"heldAt":3,"reason":"unknown"}',
    '5  1  store          1970-01-01T00:00:01.005Z  78 B  key=k  {"op":"set","key":"a"} [1, 2]',
  ])
})

test('`log dump` shows transactions in the short form like the others, and hides the ids of sessions', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'raft-sidecar-log-'))
  t.after(() => rm(directory, { recursive: true }))
  const { storage, save } = await open(nodeDisk, { directory })
  const list = [
    { changes: [{ op: 'add', queue: 'q', json: '[1.10]' }] },
    { changes: [{ op: 'set', key: 'k', json: '1', session: 'secret' }] },
  ] as const
  const payloads = [encodeStoreCommand({ op: 'transactions', list }), encodeLines(list, newestVersion)]
  const entries = payloads.map((payload, at) => entry({ term: 1, index: at + 1, kind: 'store', payload }))
  await save(entries, { currentTerm: 1, votedFor: null })
  await storage.close()
  for (const flags of [[], ['--json']]) {
    const { stdout } = await look(directory, 'dump', ...flags)
    const [long, short] = stdout.match(/\{"op":"transactions".*/g) ?? []
    assert.equal(short, long)
    assert.match(String(short), /"json":\[1\.10\].*"session":"#/)
  }
})

test('`log dump` shows the meta of a job without escapes, and hides the ids of silent sessions', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'raft-sidecar-log-'))
  t.after(() => rm(directory, { recursive: true }))
  const { storage, save } = await open(nodeDisk, { directory })
  const meta = [
    ['progress', '{"n":1.10}'],
    ['empty', 'null'],
    ['deleted', null],
  ] as const
  const payloads = [
    encodeLines([{ changes: [{ op: 'update-job', queue: 'q', id: 'a', meta }] }], newestVersion),
    encodeStoreCommand({ op: 'delete-queue', queue: 'q' }),
    encodeStoreCommand({ op: 'silence', sessions: ['secret'], isSilent: true }),
  ]
  const entries = payloads.map((payload, at) => entry({ term: 1, index: at + 1, kind: 'store', payload }))
  await save(entries, { currentTerm: 1, votedFor: null })
  await storage.close()
  for (const flags of [[], ['--json']]) {
    const { stdout } = await look(directory, 'dump', ...flags)
    assert.ok(stdout.includes('"meta":[["progress",{"n":1.10}],["empty",null],["deleted"]]'), stdout)
    assert.match(stdout, /"op":"delete-queue","queue":"q".*\n.*"sessions":\["#\w{8}"\]/)
  }
})

test('`log dump --json` has the idempotency key, trace context and store command of each entry that has them', async (t) => {
  const directory = await keyedDirectory(t)
  const { stdout } = await look(directory, 'dump', '--json')
  const [, ...lines] = stdout.trimEnd().split('\n')
  const entries = lines.map((line) => JSON.parse(line))
  assert.deepEqual(
    entries.map(({ type, term, timestamp, sizeBytes, ...rest }) => rest),
    [
      { index: 1, kind: 'json', key: 'order-7', command: { n: 1 } },
      { index: 2, kind: 'json', key: '"a\\b"', traceparent, command: { n: 2 } },
      { index: 3, kind: 'bytes', traceparent, bytes: 'AP8=' },
      { index: 4, kind: 'store', store: { op: 'skip', index: 2, heldAt: 3, reason: 'unknown' } },
      { index: 5, kind: 'store', key: 'k', store: { op: 'set', key: 'a' }, value: [1, 2] },
    ],
  )
})

test('`log dump` replaces control characters in a command', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'raft-sidecar-log-'))
  t.after(() => rm(directory, { recursive: true }))
  const { storage, save } = await open(nodeDisk, { directory })
  await save([entry({ term: 1, index: 1, payload: Buffer.from('not JSON \u001b[2J') })], {
    currentTerm: 1,
    votedFor: null,
  })
  await storage.close()
  assert.match((await look(directory, 'dump')).stdout, /not JSON \ufffd\[2J\n$/)
  const [, line] = (await look(directory, 'dump', '--json')).stdout.split('\n')
  assert.equal(JSON.parse(line as string).text, 'not JSON \u001b[2J')
})

test('`log verify` reports a torn tail, and that the directory is sound', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'raft-sidecar-log-'))
  t.after(() => rm(directory, { recursive: true }))
  const { save, storage } = await open(nodeDisk, { directory })
  await save([entry({ term: 1, index: 1 })], { currentTerm: 1, votedFor: null })
  await save([entry({ term: 1, index: 2 })])
  // Keep the files as they would be after a crash, without the data that `close` writes.
  const then = await readFile(join(directory, firstSegment))
  const metafile = await readFile(join(directory, 'metafile'))
  await storage.close()
  await writeFile(join(directory, 'metafile'), metafile)
  const last = then.lastIndexOf('RBAT')
  await writeFile(join(directory, firstSegment), then.fill(0, last + 60, last + 70))
  const { exitCode, stdout } = await look(directory, 'verify')
  assert.equal(exitCode, 0)
  assert.match(stdout, /^0000000001\.segment .* torn$/m)
  assert.match(
    stdout,
    new RegExp(
      `\nSound, with a torn tail: ${directory}/${firstSegment}, offset ${last}\\. .* The last write was interrupted or damaged\\. The next start removes these \\d+ bytes\\. You need not do anything\\.\n$`,
    ),
  )
  const { verdict, tornTail } = JSON.parse((await look(directory, 'verify', '--json')).stdout)
  assert.deepEqual([verdict, tornTail.offset], ['torn', last])
})

test('`log verify` reports the file and offset of damage, and `log dump` prints the entries that can be read', async (t) => {
  const directory = await directoryOf(t)
  const bytes = await readFile(join(directory, firstSegment))
  const second = bytes.indexOf('RBAT', bytes.indexOf('RBAT') + 1)
  await flip(directory, firstSegment, second + 60)
  const { exitCode, stdout, stderr } = await look(directory, 'verify')
  assert.deepEqual([exitCode, stderr], [65, ''])
  assert.match(stdout, /^0000000001\.segment .* DAMAGED$/m)
  assert.match(
    stdout,
    new RegExp(
      `\nDAMAGED: ${directory}/${firstSegment}, first at offset ${second}\\. .* The next start refuses this directory\\. Its newest intact snapshot is .* Restore the file from a copy .*\n$`,
    ),
  )
  const dump = await look(directory, 'dump', '--json')
  assert.equal(dump.exitCode, 65)
  const [report, ...lines] = dump.stdout
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line))
  assert.deepEqual(
    [report.verdict, report.damage.file, report.damage.offset],
    ['damaged', `${directory}/${firstSegment}`, second],
  )
  assert.deepEqual(
    lines.map(({ index }) => index),
    [1, 2, 3, 4],
  )
})

test('a damaged snapshot that the next start needs gives exit code 65', async (t) => {
  const directory = await directoryOf(t)
  await flip(directory, '000000000000003-1.snapshot', 200)
  const { exitCode, stdout } = await look(directory, 'verify')
  assert.equal(exitCode, 65)
  assert.match(stdout, /^000000000000003-1\.snapshot .*DAMAGED at offset \d+: /m)
  assert.match(stdout, /This one file can be removed without loss/)
})

test('`log verify` reports a torn slot of the metafile', async (t) => {
  const directory = await directoryOf(t)
  await flip(directory, 'metafile', 100)
  const { exitCode, stdout } = await look(directory, 'verify')
  assert.equal(exitCode, 0)
  assert.match(stdout, /^Metafile {3}slot 0: It does not match its checksum; slot 1: version 8, sound$/m)
})

test('`log verify` names the process that holds the directory, because that process may still write', async (t) => {
  const directory = await directoryOf(t)
  const unlock = await lockDirectory(directory, () => {})
  const { exitCode, stdout } = await look(directory, 'verify')
  assert.equal(exitCode, 0)
  assert.match(stdout, new RegExp(`^Held {7}by process ${process.pid}, which may be writing to the log now`, 'm'))
  assert.equal(JSON.parse((await look(directory, 'verify', '--json')).stdout).heldBy, process.pid)
  await unlock()
})

test('an empty directory is reported as not founded, and a missing directory gives exit code 74', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'raft-sidecar-log-'))
  t.after(() => rm(directory, { recursive: true }))
  const empty = await look(directory, 'verify')
  assert.deepEqual([empty.exitCode, empty.stderr], [0, ''])
  assert.match(empty.stdout, /No node has used this directory yet: the next start creates one\.\n$/)
  await mkdir(join(directory, 'file'))
  const { exitCode, stderr } = await runAt('', ['log', 'verify', join(directory, 'nowhere')])
  assert.equal(exitCode, 74)
  assert.match(stderr, /^raft-sidecar: Cannot read the data directory .*nowhere: ENOENT/)
})

test('a wrong command line gives exit code 2', async (t) => {
  const directory = await directoryOf(t)
  for (const [args, complaint] of [
    [['log'], /^Usage: raft-sidecar log/],
    [['log', 'verify'], /missing required argument 'data-dir'/],
    [['log', 'dump', directory, '--from', '0'], /Give the index of an entry, from 1 on\./],
    [['log', 'dump', directory, '--from', '5', '--through', '4'], /--from 5 is past --through 4/],
  ] as const) {
    const { exitCode, stderr } = await runAt('', args)
    assert.equal(exitCode, 2)
    assert.match(stderr, complaint)
  }
})

test('`log dump` waits for a slow reader of its output', async (t) => {
  const directory = await directoryOf(t)
  let busy = false
  let lines = 0
  const stdout = async () => {
    assert.equal(busy, false, 'a line was written before the previous write had finished')
    busy = true
    await new Promise((resolve) => setImmediate(resolve))
    busy = false
    lines++
  }
  assert.equal((await runAt('', ['log', 'dump', directory], { stdout })).exitCode, 0)
  assert.equal(lines, 5)
})

test('`log dump` begins with the past segments, names the nodes, and says what damage there hides', async (t) => {
  const directory = await temporaryDirectory(t)
  const { storage, save } = await open(nodeDisk, { directory })
  // Each entry fills a segment. The second one adds n3, and no configuration names n4.
  const members = JSON.stringify({ members: [{ id: 'n3', peerAddress: 'c:1', role: 'voter' }] }).padEnd(3000)
  for (const index of [1, 2, 3, 4, 5]) {
    const origin = index === 5 ? 0 : originOf(`n${index}`, 0.5)
    const kind = index === 2 ? 'configuration' : 'json'
    await save([entry({ term: 1, index, origin, kind, payload: members })], { currentTerm: 1, votedFor: null })
  }
  await storage.takeSnapshot(snapshotMetadata(4, 1), pieces('store'), pieces('state'))
  await storage.close()
  for (const path of [1, 2, 3].map((number) => join(directory, `000000000${number}.segment`)))
    await rename(path, `${path}.past`)
  const dump = async (...args: string[]) => {
    const { exitCode, stdout } = await look(directory, 'dump', '--json', ...args)
    assert.equal(exitCode, 0)
    const [, ...entries] = stdout
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line))
    return entries.map(({ index, node = '-' }) => `${index} ${node}`)
  }
  assert.deepEqual(await dump(), ['1 n1', '2 n2', '3 n3', '4 -', '5 -'])
  assert.deepEqual(await dump('--from', '3', '--through', '3'), ['3 n3'])
  await flip(directory, '0000000002.segment.past', 200)
  assert.deepEqual(await dump(), ['1 n1', '5 -'])
  assert.match((await look(directory, 'dump')).stdout, /before 5 are left out.*0000000002\.segment\.past.*node=n1/s)
})
