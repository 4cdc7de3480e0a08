import assert from 'node:assert/strict'
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { describe, it, type TestContext } from 'node:test'
import { compiledPath } from '../../../../scripts/build/compile.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { soakTest } from '../../../tools/variants.ts'

const project = resolve(import.meta.dirname, '../../../..')

interface Run {
  readonly demo: ChildProcess
  /** Output of the demo so far. */
  output(): string
  exitCode(): Promise<number | null>
  /** TMPDIR of the demo and of every process that it starts. */
  readonly temporary: string
}

async function start(t: TestContext, ...flags: readonly string[]): Promise<Run> {
  const temporary = await mkdtemp(join(tmpdir(), 'demo-test-'))
  const folder = await mkdtemp(join(tmpdir(), 'demo-files-'))
  for (const name of ['a', 'b', 'c', 'd', 'e']) await writeFile(join(folder, `${name}.txt`), name.repeat(1000))
  const demo = spawn(process.execPath, [compiledPath('scripts/demo.ts'), folder, ...flags], {
    cwd: project,
    env: { ...process.env, TMPDIR: temporary },
    stdio: ['ignore', 'pipe', 'pipe'],
  })
  const exited = once(demo, 'exit')
  t.after(async () => {
    demo.kill('SIGTERM')
    await exited
    await rm(temporary, { recursive: true, force: true })
    await rm(folder, { recursive: true, force: true })
  })
  const chunks: string[] = []
  for (const stream of [demo.stdout, demo.stderr])
    stream.setEncoding('utf8').on('data', (chunk: string) => chunks.push(chunk))
  const output = () => chunks.join('')
  return { demo, output, exitCode: async () => (await exited)[0] as number | null, temporary }
}

function withOutputOf(run: Run): (error: Error) => never {
  return ({ message }) => assert.fail(`${message}. Output of the demo:\n${run.output()}`)
}

/** Processes with this TMPDIR. Empty on systems without /proc. */
async function processesOf(temporary: string): Promise<string[]> {
  const found: string[] = []
  for (const pid of await readdir('/proc').catch(() => [])) {
    const environment = await readFile(`/proc/${pid}/environ`, 'utf8').catch(() => '')
    if (environment.split('\0').includes(`TMPDIR=${temporary}`)) {
      found.push(`${pid} ${(await readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => '')).replaceAll('\0', ' ')}`)
    }
  }
  return found
}

async function directoriesOf(temporary: string): Promise<string[]> {
  return (await readdir(temporary)).filter((name) => name.startsWith('raft-sidecar-demo-'))
}

describe('the demo', { timeout: 180_000 }, () => {
  it('deploys version 2, kills the leader, proves that nothing was lost, and leaves nothing behind', async (t) => {
    const run = await start(t, '--tasks', '100', '--rate', '50')
    assert.equal(await run.exitCode(), 0, run.output())
    assert.match(
      run.output(),
      /n3 runs release 2\n[\s\S]*version 2 is in force[\s\S]*the leader, was killed with SIGKILL/,
    )
    assert.match(run.output(), /^PROVED +a rolling deployment .*: 30 tasks before .* and 60 after/m)
    assert.equal(run.output().match(/^PROVED /gm)?.length, 7, run.output())
    assert.doesNotMatch(run.output(), /FAILED/)
    assert.match(run.output(), /queue: \d+ waiting, \d+ running on 3 workers/)
    assert.deepEqual(await processesOf(run.temporary), [])
    assert.deepEqual(await directoriesOf(run.temporary), [])
  })

  soakTest('replaces the machine of the killed leader, and proves that nothing was lost', async (t) => {
    const run = await start(t, '--replace', '--tasks', '100', '--rate', '50')
    assert.equal(await run.exitCode(), 0, run.output())
    assert.match(run.output(), /n4 has caught up, and stands by\n[\s\S]*was removed, and n4 votes/)
    assert.match(run.output(), /runs, [1-9]\d* tasks taken back/)
    assert.equal(run.output().match(/^PROVED /gm)?.length, 7, run.output())
  })

  const starting = /are starting/
  const working = /tasks arrive/
  const ends: Readonly<Record<string, readonly [when: RegExp, signal: NodeJS.Signals, exitCode: number | null]>> = {
    'Ctrl-C in the middle of the work': [working, 'SIGINT', 130],
    'a SIGKILL while its processes are starting': [starting, 'SIGKILL', null],
  }
  for (const [end, [when, signal, exitCode]] of Object.entries(ends)) {
    it(`leaves nothing behind after ${end}`, async (t) => {
      const run = await start(t)
      await until('the moment of the signal', () => when.test(run.output())).catch(withOutputOf(run))
      if (process.platform === 'linux') assert.ok((await processesOf(run.temporary)).length >= 8)
      run.demo.kill(signal)
      assert.equal(await run.exitCode(), exitCode)
      await until('its processes to be gone', async () => (await processesOf(run.temporary)).length === 0).catch(
        withOutputOf(run),
      )
      await until('its directory to be gone', async () => (await directoriesOf(run.temporary)).length === 0).catch(
        withOutputOf(run),
      )
    })
  }

  it('fails with the last lines of a process that ended unexpectedly', async (t) => {
    const run = await start(t)
    await until('everything to be started', () => starting.test(run.output())).catch(withOutputOf(run))
    const program = compiledPath('test/apps/task-queue/main.ts')
    const application = (await processesOf(run.temporary)).find((line) => line.includes(`${program} --name n2`))
    if (application === undefined) return t.skip('the processes cannot be seen here')
    process.kill(Number.parseInt(application, 10), 'SIGKILL')
    assert.equal(await run.exitCode(), 1)
    assert.match(run.output(), /application-n2 ended unexpectedly, by SIGKILL/)
    assert.deepEqual(await processesOf(run.temporary), [])
  })

  const usages: Readonly<Record<string, readonly string[]>> = {
    'more than one folder': ['.'],
    'an unknown flag': ['--fast'],
    'too few tasks': ['--tasks', '0'],
  }
  for (const [mistake, flags] of Object.entries(usages)) {
    it(`answers ${mistake} with its usage`, async (t) => {
      const run = await start(t, ...flags)
      assert.equal(await run.exitCode(), 64)
      assert.match(run.output(), /Usage: npm run demo/)
    })
  }
})
