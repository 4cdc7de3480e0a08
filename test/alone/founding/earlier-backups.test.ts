// What a container learns from its directory of backups, before its node may found a cluster.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout as delay } from 'node:timers/promises'
import { lookForBackups } from '../../../src/server/sidecar/earlier-backups.ts'

const holding = (...names: string[]) => ({ list: () => Promise.resolve(names) })
const failing = (code: string) => ({ list: () => Promise.reject(Object.assign(new Error(code), { code })) })
/** A mount point on Linux and on macOS. */
const volume = '/dev'

test('only a finished backup in the directory itself counts', async () => {
  assert.equal(await lookForBackups(holding('lost+found', 'a.snapshot'), volume), 'found')
  assert.equal(await lookForBackups(holding('lost+found', 'earlier-a1b2c3', '.a.snapshot'), volume), null)
  assert.equal(await lookForBackups(failing('ENOENT'), volume), null)
})

test('a volume that cannot be read may have backups, but a directory of the image has none', async () => {
  assert.equal(await lookForBackups(failing('EACCES'), volume), 'unknown')
  assert.equal(await lookForBackups(failing('EACCES'), import.meta.dirname), null)
})

test('a volume that hangs may have backups, and does not hold the node back', async (t) => {
  const hanging = { list: () => delay(60_000, [], { signal: t.signal }) }
  assert.equal(await lookForBackups(hanging, volume, 1), 'unknown')
})
