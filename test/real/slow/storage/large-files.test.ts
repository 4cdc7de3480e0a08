// Large files on a real ext4: they are freed in steps, but never under a reader or another name.

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { createHash, randomBytes } from 'node:crypto'
import { link, open, readdir, readFile, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { type TestContext, test } from 'node:test'
import { deleteBackupFile, renameBackupFile, writeBackupFile } from '../../../../src/cli/commands/backup-disk.ts'
import { finishRemoval } from '../../../../src/server/base/large-files.ts'
import { nodeDisk } from '../../../../src/server/storage/disk/node-disk.ts'
import { LoopDisk, whyNoLoopDisk } from '../../../tools/storage/disk/loop-device.ts'

const MiB = 1024 * 1024
const content = randomBytes(18 * MiB)
const skip = whyNoLoopDisk()

const removals: Readonly<Record<string, (path: string) => Promise<void>>> = {
  'a snapshot that the node removes': async (path) =>
    finishRemoval(await nodeDisk.removeName(path), { syncDirectory: async () => {}, sleep: async () => {} }),
  'a deleted backup': deleteBackupFile,
  'a replaced backup': async (path) => {
    await writeFile(`${path}.part`, 'new')
    await renameBackupFile(`${path}.part`, path)
  },
}

async function largeFile(t: TestContext) {
  const { path: directory } = await LoopDisk.make(t, 64)
  const path = join(directory, 'old')
  await writeBackupFile(path, Readable.from([content]))
  const file = await open(path)
  await file.close()
  const { mock } = t.mock.method(Object.getPrototypeOf(file) as typeof file, 'truncate')
  return { directory, path, sizesMiB: () => mock.calls.map(({ arguments: [bytes = 0] }) => bytes / MiB) }
}

for (const [subject, remove] of Object.entries(removals)) {
  test(`${subject} is freed in steps of 4 MiB, and closed`, { skip }, async (t) => {
    const { path, sizesMiB } = await largeFile(t)
    const descriptors = await readdir('/proc/self/fd')
    await remove(path)
    assert.deepEqual(sizesMiB(), [14, 10, 6, 2])
    assert((await readdir('/proc/self/fd')).length <= descriptors.length)
  })

  test(`${subject} stays whole for a reader in this process`, { skip }, async (t) => {
    const { path } = await largeFile(t)
    const reader = await open(path)
    await remove(path)
    assert((await reader.readFile().finally(() => reader.close())).equals(content))
  })

  test(`${subject} stays whole for another user's program that has it open, and reads later`, { skip }, async (t) => {
    const { path } = await largeFile(t)
    const file = await open(path)
    const options = { uid: 65_534, cwd: '/' }
    const reader = spawn('/bin/sh', ['-c', 'read go; sha256sum <&3'], {
      ...options,
      stdio: ['pipe', 'pipe', 2, file.fd],
    })
    await file.close()
    await remove(path).finally(() => reader.stdin?.end())
    assert.equal(await text(reader.stdout as Readable), `${createHash('sha256').update(content).digest('hex')}  -\n`)
  })

  test(`${subject} that is a hard or a symbolic link leaves the other name whole`, { skip }, async (t) => {
    const { directory, path } = await largeFile(t)
    for (const makeLink of [link, symlink]) {
      await makeLink(path, join(directory, makeLink.name))
      await remove(join(directory, makeLink.name))
      assert((await readFile(path)).equals(content))
    }
  })
}
