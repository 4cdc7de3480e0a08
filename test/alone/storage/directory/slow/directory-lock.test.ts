import assert from 'node:assert/strict'
import type { ChildProcess } from 'node:child_process'
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { chmod, cp, readdir, readFile, rm, stat, utimes, writeFile } from 'node:fs/promises'
import { createInterface } from 'node:readline'
import test, { describe } from 'node:test'
import { compiledPath } from '../../../../../scripts/build/compile.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { exitCodes, FatalError } from '../../../../../src/server/base/errors.ts'
import { holderOf, lockDirectory } from '../../../../../src/server/storage/directory/directory-lock.ts'
import { isLockName, parseOwner, startTimeOf } from '../../../../../src/server/storage/directory/lock-owner.ts'
import { temporaryDirectory } from '../../../../tools/storage/storage-kit.ts'

const program = compiledPath('test/alone/storage/directory/lock-holder.ts')
const untouched = () => assert.fail('the lock was not taken away')

function start(t: test.TestContext, directory: string): { child: ChildProcess; said: Promise<string> } {
  const child = spawn(process.execPath, [program, directory], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  t.after(() => child.kill('SIGKILL'))
  const said = once(createInterface({ input: child.stdout }), 'line').then(([line]) => String(line))
  return { child, said }
}

function isRefusal(directory: string, pid: number | undefined): (error: unknown) => boolean {
  return (error) =>
    error instanceof FatalError &&
    error.exitCode === exitCodes.temporaryFailure &&
    error.message.includes(directory) &&
    error.message.includes(`process ${pid} `) &&
    !error.message.includes('\n')
}

async function ownerFiles(directory: string): Promise<string[]> {
  return (await readdir(directory)).filter((name) => name.startsWith('owner-'))
}

/** Changes what the one owner file says. */
async function rewriteOwner(directory: string, change: object): Promise<void> {
  const path = `${directory}/${(await ownerFiles(directory))[0]}`
  const owner = parseOwner(await readFile(path, 'utf8'))
  assert(owner)
  await writeFile(path, JSON.stringify({ ...owner, ...change }))
}

test('a file in place of the directory is a wrong setting, and no failure of the disk', async (t) => {
  const file = `${await temporaryDirectory(t)}/file`
  await writeFile(file, '')
  for (const path of [file, `${file}/below`])
    await assert.rejects(lockDirectory(path, untouched), { exitCode: exitCodes.configuration, message: /DATA_DIR/ })
})

test('a directory is created, and its lock has one holder until it is released', async (t) => {
  const directory = `${await temporaryDirectory(t)}/new`
  for (let round = 0; round < 3; round++) {
    const unlock = await lockDirectory(directory, untouched)
    await assert.rejects(lockDirectory(directory, untouched), isRefusal(directory, process.pid))
    await unlock()
    assert.equal((await readdir(directory)).length, 1)
  }
})

test('a copy of a directory in use is refused, with the advice to keep the original running', async (t) => {
  const parent = await temporaryDirectory(t)
  const unlock = await lockDirectory(`${parent}/original`, untouched)
  await cp(`${parent}/original`, `${parent}/copy`, { recursive: true })
  await assert.rejects(lockDirectory(`${parent}/copy`, untouched), /a copy .* leave that process running/)
  await unlock()
})

test('a live process keeps its lock, even while it is paused and the lock looks stale', async (t) => {
  const directory = await temporaryDirectory(t)
  const { child, said } = start(t, directory)
  assert.equal(await said, 'locked')
  await assert.rejects(lockDirectory(directory, untouched), isRefusal(directory, child.pid))
  child.kill('SIGSTOP')
  await utimes(`${directory}/lock`, 1, 1)
  await assert.rejects(lockDirectory(directory, untouched), isRefusal(directory, child.pid))
  assert.deepEqual(await ownerFiles(directory), ['owner-1'])
})

test('the lock of a killed process can be taken over immediately, even if it looks fresh', async (t) => {
  const directory = await temporaryDirectory(t)
  const { child, said } = start(t, directory)
  assert.equal(await said, 'locked')
  child.kill('SIGKILL')
  await once(child, 'exit')
  assert((await readdir(directory)).includes('lock'))
  const unlock = await lockDirectory(directory, untouched)
  assert.deepEqual(await ownerFiles(directory), ['owner-2'])
  await unlock()
})

test('exactly one of several simultaneous processes gets the lock of a free directory or of a dead owner', async (t) => {
  const directory = await temporaryDirectory(t)
  for (let round = 0; round < 2; round++) {
    const all = [start(t, directory), start(t, directory), start(t, directory)]
    const said = await Promise.all(all.map((one) => one.said))
    assert.equal(said.filter((line) => line === 'locked').length, 1, said.join('; '))
    assert.equal(said.filter((line) => line.startsWith(`refused ${exitCodes.temporaryFailure}`)).length, 2)
    for (const { child } of all) {
      if (child.exitCode !== null) continue
      child.kill('SIGKILL')
      await once(child, 'exit')
    }
  }
})

test('exactly one of many simultaneous claims in one process gets the lock', async (t) => {
  const directory = await temporaryDirectory(t)
  for (let round = 0; round < 10; round++) {
    const claims = await Promise.allSettled(Array.from({ length: 8 }, () => lockDirectory(directory, untouched)))
    const won = claims.filter((claim) => claim.status === 'fulfilled')
    assert.equal(won.length, 1)
    await won[0]?.value()
  }
})

const deadOwners: readonly [name: string, change: object][] = [
  ['whose PID belongs to another process now', { startTime: '1' }],
  ['whose PID does not exist', { pid: 4_194_305 }],
]
for (const [name, change] of deadOwners) {
  test(`an owner ${name} counts as dead`, async (t) => {
    const directory = await temporaryDirectory(t)
    const { said } = start(t, directory)
    assert.equal(await said, 'locked')
    await rewriteOwner(directory, change)
    await (await lockDirectory(directory, untouched))()
  })
}

// Each of these tests watches a lock for seconds.
describe('an owner whose process cannot be seen', { concurrency: true }, () => {
  for (const [where, change] of [
    ['in another container', { pidNamespace: 'pid:[1]' }],
    ['on another machine with a shared file system', { bootId: 'another' }],
  ] as const) {
    test(`an owner ${where} counts as alive as long as it refreshes its lock`, async (t) => {
      const directory = await temporaryDirectory(t)
      const { child, said } = start(t, directory)
      assert.equal(await said, 'locked')
      await rewriteOwner(directory, change)
      await assert.rejects(lockDirectory(directory, untouched), isRefusal(directory, child.pid))
      assert.equal(await holderOf(directory), child.pid)
      child.kill('SIGSTOP')
      await (await lockDirectory(directory, untouched))()
    })
  }

  test('an owner that /proc hides counts as alive as long as it refreshes its lock', async (t) => {
    const directory = await temporaryDirectory(t)
    const { child, said } = start(t, directory)
    assert.equal(await said, 'locked')
    const hiding = ['--mount', 'sh', '-c', 'mount -t proc -o hidepid=2 proc /proc && exec "$@"', 'sh', 'setpriv']
    // The clone may be in a folder that only root can read.
    const mayRead = ['--inh-caps=+dac_read_search', '--ambient-caps=+dac_read_search']
    const asNobody = ['--reuid=65534', '--regid=65534', '--clear-groups', ...mayRead]
    const run = () =>
      spawnSync('unshare', [...hiding, ...asNobody, process.execPath, program, directory], { timeout: 60_000 })
    await chmod(directory, 0o777)
    const { status, stdout, stderr } = run()
    if (!stdout.length) {
      t.skip(`Needs root and a /proc that hides processes: ${status} ${stderr}`)
      return
    }
    assert.match(String(stdout), new RegExp(`^refused ${exitCodes.temporaryFailure} .*process ${child.pid} `))
  })

  test('a /proc without the boot id is a wrong setting, and the message names ProcSubset', async (t) => {
    const hiding = ['--mount', 'sh', '-c', 'mount -t proc -o subset=pid proc /proc && exec "$@"', 'sh']
    const command = [...hiding, process.execPath, program, await temporaryDirectory(t)]
    const { status, stdout, stderr } = spawnSync('unshare', command, { timeout: 60_000 })
    if (!stdout.length) {
      t.skip(`Needs root and a /proc that hides processes: ${status} ${stderr}`)
      return
    }
    assert.match(String(stdout), new RegExp(`^refused ${exitCodes.configuration} .*ProcSubset=`))
  })

  test('an owner of an earlier boot counts as dead', async (t) => {
    const directory = await temporaryDirectory(t)
    const { child, said } = start(t, directory)
    assert.equal(await said, 'locked')
    child.kill('SIGKILL')
    await once(child, 'exit')
    await rewriteOwner(directory, { bootId: 'another' })
    await (await lockDirectory(directory, untouched))()
  })
})

/** Mounts `$0` at `$1` with attributes that never expire, until standard input ends. */
const mountCaching = 'bindfs -o attr_timeout=3600,entry_timeout=3600 "$0" "$1" && echo && cat'

/** The directory as a client of NFS sees it. Null: this machine cannot mount it, and the test is skipped. */
async function cachedView(t: test.TestContext, directory: string): Promise<string | null> {
  const view = await temporaryDirectory(t)
  const command = ['--mount', '--pid', '--fork', 'sh', '-c', mountCaching, directory, view]
  const mount = spawn('unshare', command, { stdio: ['pipe', 'pipe', 'ignore'] })
  t.after(() => mount.stdin.destroy())
  for await (const _ of mount.stdout) return `/proc/${mount.pid}/root${view}`
  t.skip('Needs root, FUSE and bindfs')
  return null
}

describe('where attributes are cached', { concurrency: true }, () => {
  test('a live owner on another machine keeps its directory', async (t) => {
    const directory = await temporaryDirectory(t)
    const view = await cachedView(t, directory)
    if (view === null) return
    const { child, said } = start(t, directory)
    assert.equal(await said, 'locked')
    await rewriteOwner(directory, { bootId: 'another' })
    await assert.rejects(lockDirectory(view, untouched), isRefusal(view, child.pid))
    assert.equal(await holderOf(view), child.pid)
  })

  test('an owner refreshes its own file too, and notices that its directory was taken away', async (t) => {
    const directory = await temporaryDirectory(t)
    const view = await cachedView(t, directory)
    if (view === null) return
    const errors: FatalError[] = []
    await lockDirectory(view, (error) => errors.push(error))
    await utimes(`${directory}/owner-1`, 0, 0)
    await until('a refresh', async () => (await stat(`${directory}/owner-1`)).mtimeMs > 0)
    await rewriteOwner(directory, { startTime: '1' })
    const unlock = await lockDirectory(directory, () => {})
    await until('the first owner to notice', () => errors.length > 0)
    assert.equal(errors[0]?.exitCode, exitCodes.temporaryFailure)
    await unlock()
  })
})

test('an owner file that a power failure left empty is ignored', async (t) => {
  const directory = await temporaryDirectory(t)
  await writeFile(`${directory}/owner-7`, '')
  const unlock = await lockDirectory(directory, untouched)
  assert.deepEqual(await ownerFiles(directory), ['owner-8'])
  await unlock()
})

test('the owner gets an error when its lock was removed', async (t) => {
  const directory = await temporaryDirectory(t)
  let tell = (_: FatalError) => {}
  const told = new Promise<FatalError>((resolve) => {
    tell = resolve
  })
  const unlock = await lockDirectory(directory, (error) => tell(error))
  await rm(`${directory}/lock`, { recursive: true })
  // The timer of the lock alone does not keep a process alive.
  const alive = setInterval(() => {}, 100)
  const error = await told
  clearInterval(alive)
  assert.equal(error.exitCode, exitCodes.temporaryFailure)
  assert(error.message.includes(directory))
  await unlock()
})

test('the start time is read after any process name, and a zombie has none', () => {
  const fields = (state: string) => `42 (a) (b c) ${state} ${Array.from({ length: 40 }, (_, at) => at + 4).join(' ')}`
  assert.equal(startTimeOf(fields('S')), '22')
  assert.equal(startTimeOf(fields('T')), '22')
  assert.equal(startTimeOf(fields('Z')), null)
})

test('holderOf returns the process that holds a directory, and changes nothing', async (t) => {
  const directory = await temporaryDirectory(t)
  assert.equal(await holderOf(directory), null)
  const unlock = await lockDirectory(directory, untouched)
  const names = await readdir(directory)
  assert.equal(await holderOf(directory), process.pid)
  assert.deepEqual(await readdir(directory), names)
  assert(names.every(isLockName))
  await rewriteOwner(directory, { startTime: '1' })
  assert.equal(await holderOf(directory), null)
  await unlock()
  assert.equal(await holderOf(directory), null)
  assert(!['metafile', 'owner-x', 'lock-1', 'x.tmp', 'owner-1.bak'].some(isLockName))
})
