// The launcher of the deb, the archive and the image fits the heap to MAX_STORE_BYTES, and saves memory.

import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmod, cp, mkdir, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { totalmem } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { promisify } from 'node:util'
import { project } from '../../../../scripts/build/compile.ts'
import { freePorts } from '../../../../scripts/harness/ports.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { temporaryDirectory } from '../../../tools/apps/temporary-directory.ts'
import { needsLinux } from '../../../tools/platform.ts'

type Variables = Readonly<Record<string, string>>

const memoryBytes = Math.min(totalmem(), process.constrainedMemory() || Number.POSITIVE_INFINITY)
const onLinux = { skip: needsLinux('the /proc') }
// The launcher raises the heap only as far as the memory allows.
const skip = onLinux.skip || (memoryBytes < 6.5 * 2 ** 30 && 'needs a machine with 6.5 GiB of memory')
const raised = { flags: ['--max-old-space-size=5216'], isTooSmall: false }
const unchanged = { flags: [], isTooSmall: false }

async function unpack(t: TestContext) {
  const cwd = await temporaryDirectory(t)
  const root = join(cwd, 'a folder')
  const launcher = join(root, 'bin/raft-sidecar')
  await cp('scripts/package/launcher.sh', launcher)
  await chmod(launcher, 0o755)
  await mkdir(join(root, 'runtime'))
  await symlink(process.execPath, join(root, 'runtime/node'))
  await symlink(join(project, 'dist'), join(root, 'dist'))
  const [peer, api] = await freePorts(2)
  const settings = { NODE_ID: 'n1', MEMBERS: `n1=127.0.0.1:${peer}`, API_LISTEN: `127.0.0.1:${api}`, DATA_DIR: 'data' }
  return { cwd, launcher, settings }
}

/** Starts a node, and returns the options of its Node.js, and whether it warns of its heap. */
async function heapOf(t: TestContext, env: Variables, files: Variables = {}) {
  const { cwd, launcher, settings } = await unpack(t)
  for (const [name, text] of Object.entries(files)) await writeFile(join(cwd, name), text)
  const node = spawn(launcher, ['run'], { cwd, env: { ...settings, ...env }, stdio: ['ignore', 'ignore', 'inherit'] })
  const exited = once(node, 'exit')
  try {
    const { problems } = await until('the limit of the store', async () => {
      const status = await (await fetch(`http://${settings.API_LISTEN}/v1/status`).catch(() => null))?.json()
      return status?.store?.maxBytes && status
    })
    const words = (await readFile(`/proc/${node.pid}/cmdline`, 'utf8')).split('\0')
    const isTooSmall = problems.some(({ name }: { name: string }) => name === 'heap-small')
    return { flags: words.filter((word) => word.startsWith('--')), isTooSmall }
  } finally {
    node.kill('SIGKILL')
    await exited
  }
}

test('a large limit raises the heap, wherever it is set', { skip }, async (t) => {
  assert.deepEqual(await heapOf(t, { MAX_STORE_BYTES: '2560MiB' }), raised)
  assert.deepEqual(await heapOf(t, {}, { '.env': '\ufeffMAX_STORE_BYTES="2560MiB"\r\n' }), raised)
  assert.deepEqual(await heapOf(t, { SETTINGS_FILE: 'own' }, { own: 'export MAX_STORE_BYTES=2560MiB\n' }), raised)
})

test('the heap keeps its default without a limit, and with a small one', onLinux, async (t) => {
  assert.deepEqual(await heapOf(t, {}), unchanged)
  assert.deepEqual(await heapOf(t, { MAX_STORE_BYTES: '16MiB' }), unchanged)
})

test('a heap that the user has set wins', onLinux, async (t) => {
  const env = { MAX_STORE_BYTES: '2560MiB', NODE_OPTIONS: '--max-old-space-size=512' }
  assert.deepEqual(await heapOf(t, env), { flags: [], isTooSmall: true })
})

test('a wrong limit gets the usual message, once', onLinux, async (t) => {
  const { cwd, launcher, settings } = await unpack(t)
  const run = promisify(execFile)(launcher, ['run'], { cwd, env: { ...settings, MAX_STORE_BYTES: 'much' } })
  await assert.rejects(run, { code: 78, stderr: /^raft-sidecar: .*MAX_STORE_BYTES.*\n$/ })
})

test('only a node gets a single arena, unless the user has chosen a number', onLinux, async (t) => {
  const { cwd, launcher } = await unpack(t)
  const runtime = join(launcher, '../../runtime/node')
  await rm(runtime)
  await writeFile(runtime, '#!/bin/sh\nprintf %s "$MALLOC_ARENA_MAX"\n', { mode: 0o755 })
  const arenas = async (command: string, env = {}) =>
    (await promisify(execFile)(launcher, [command], { cwd, env })).stdout
  assert.equal(await arenas('run'), '1')
  assert.equal(await arenas('run', { MALLOC_ARENA_MAX: '4' }), '4')
  assert.equal(await arenas('status'), '')
})
