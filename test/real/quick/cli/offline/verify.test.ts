// `verify` refuses every backup that `restore` would refuse.

import assert from 'node:assert/strict'
import { mkdtemp, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { newestVersion } from '../../../../../src/common/cluster-version.ts'
import { nodeDisk } from '../../../../../src/server/storage/disk/node-disk.ts'
import { runAt } from '../../../../tools/cli/command-line.ts'
import { encodeSnapshot, snapshotMetadata } from '../../../../tools/storage/storage-kit.ts'

function backupOf(version: number, line = 'i ["a",1,1]\t1', application: readonly string[] = []): Buffer {
  const store = `raft-sidecar-store 1 {"clusterTimeMs":0,"maxKeys":1,"version":${version}}\n${line}\nend 2\n`
  return Buffer.from(
    encodeSnapshot(
      snapshotMetadata(40, 7),
      application.map((text) => Buffer.from(text)),
      'orders',
      [Buffer.from(store)],
    ).bytes,
  )
}

for (const [what, bytes, exitCode, output] of [
  ['a backup of release 0.4', backupOf(5), 0, /is intact.*^Keys +1$/ms],
  ['a truncated file', backupOf(5).subarray(0, -1), 65, /Cannot restore/],
  ['a store with correct checksums and a wrong line', backupOf(5, 'i ["a",1,99]\t1'), 65, /Line 2 of the store/],
  ['a backup of a later release', backupOf(newestVersion + 1), 65, /Install the release that has written it/],
] as const) {
  test(`\`verify\` exits with ${exitCode} for ${what}`, async (t) => {
    const directory = await mkdtemp(join(tmpdir(), 'raft-sidecar-verify-'))
    t.after(() => rm(directory, { recursive: true }))
    const file = join(directory, 'backup')
    await writeFile(file, bytes)
    const outcome = await runAt('', ['verify', file], { clientConfig: () => assert.fail('it needs no sidecar') })
    assert.match(outcome.stdout + outcome.stderr, output)
    assert.equal(outcome.exitCode, exitCode)
  })
}

test('`verify --state` writes a private file, and overwrites none', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'raft-sidecar-verify-'))
  t.after(() => rm(directory, { recursive: true }))
  const [file, state] = [join(directory, 'backup'), join(directory, 'state')]
  const head = '{"format":"raft-sidecar-application","version":1,"position":40}\n\n'
  async function save(...application: string[]) {
    await writeFile(file, backupOf(5, undefined, application))
    return await runAt('', ['verify', file, '--state', state])
  }
  assert.match((await save()).stderr, /has no state of an application/)
  assert.equal((await save(head, 'first')).exitCode, 0)
  assert.match((await save(head, 'second')).stderr, /the file exists/)
  assert.equal(await readFile(state, 'utf8'), 'first')
  assert.equal((await stat(state)).mode & 0o777, 0o600)
})

test('`verify` exits with 74 if another program deletes the backup meanwhile', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'raft-sidecar-verify-'))
  t.after(() => rm(directory, { recursive: true }))
  const file = join(directory, 'backup')
  await writeFile(file, backupOf(5))
  const { open } = nodeDisk
  t.mock.method(nodeDisk, 'open', (path: string) => open(path, 'read').finally(() => rm(file, { force: true })))
  const { exitCode, stderr } = await runAt('', ['verify', file])
  assert.match(stderr, /Cannot use .*backup: ENOENT: no such file/)
  assert.equal(exitCode, 74)
})
