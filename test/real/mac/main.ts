// `npm run test:mac`: the first hour of a user, in the imitation of a Mac (imitate.sh). It pastes the manual's commands
// into zsh as they are printed. It begins with a fresh clone, so it tests the last commit.

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { before, type TestContext, test } from 'node:test'
import { project } from '../../../scripts/build/compile.ts'
import { firstExample, followFirstExample, installingCommands } from '../../tools/cluster/first-example.ts'
import { examplesOf } from '../../tools/cluster/manual-examples.ts'
import { Terminal } from './terminal.ts'

// imitate.sh deletes the temporary directory.
const home = mkdtempSync(join(tmpdir(), 'home-'))
const [clone, folder] = [join(home, 'raft-sidecar'), join(home, 'my app')]
const [firstCommands] = examplesOf('README.md')

async function openTerminal(t: TestContext, cwd: string): Promise<Terminal> {
  const terminal = await Terminal.open(cwd)
  t.after(() => terminal.close())
  return terminal
}

before(() => {
  assert.ok(process.platform === 'darwin' && !existsSync('/proc/self'), 'Start this with `npm run test:mac`')
  execFileSync('git', ['clone', '--quiet', project, clone])
  mkdirSync(folder)
})

test('the first command of the README runs the demo', async (t) => {
  const terminal = await openTerminal(t, clone)
  assert.match(await terminal.run(String(firstCommands?.code.split('\n')[0])), /^PROVED /m)
})

test('the package installs from the clone', async (t) => {
  const { build, install } = installingCommands(clone)
  // The first command has run `npm ci` already.
  await (await openTerminal(t, clone)).run(build.replace('npm ci && ', ''))
  await (await openTerminal(t, folder)).run(install)
})

test('the first example receives a command, and finds a new leader after a kill', async (t) => {
  const [first, second] = [await openTerminal(t, folder), await openTerminal(t, folder)]
  writeFileSync(join(folder, 'app.mjs'), firstExample.program)
  first.paste(firstExample.start)
  await first.printed((printed) => printed.includes('Ready'))
  await followFirstExample((command) => second.run(command))
  await first.interrupt()
  assert.doesNotMatch(await second.run('ps -A -o args='), new RegExp(`${folder}.* run$`, 'm'))
})

test("dev keeps its data through Ctrl-C and a restart, beside the Finder's files", async (t) => {
  const [first, second] = [await openTerminal(t, folder), await openTerminal(t, folder)]
  async function underDev(words: string): Promise<string> {
    first.paste('npx raft-sidecar dev --nodes 3 --data .raft')
    await first.printed((printed) => printed.includes('Ready'))
    const printed = await second.run(`node_modules/.bin/raft-sidecar ${words}`)
    await first.interrupt()
    return printed
  }
  await underDev('set banner closed')
  writeFileSync(join(folder, '.raft/.DS_Store'), '')
  assert.equal(await underDev('get banner'), '"closed"\n')
})

test("a user's test starts a node with raft-sidecar/testing", async (t) => {
  writeFileSync(join(folder, 'mails.test.mjs'), String(examplesOf('docs/testing.md')[0]?.code))
  const terminal = await openTerminal(t, folder)
  assert.match(await terminal.run('node --test mails.test.mjs'), /pass 2\n.*fail 0\n/)
})

test('a program runs under a lock, and a backup is verified and restored', async (t) => {
  const [first, second] = [await openTerminal(t, folder), await openTerminal(t, folder)]
  const raft = (words: string) => second.run(`node_modules/.bin/raft-sidecar ${words}`)
  first.paste('npx raft-sidecar dev')
  await first.printed((printed) => printed.includes('Ready.'))
  await raft('lock nightly -- node_modules/.bin/raft-sidecar set colour blue')
  await raft('snapshot first.snapshot')
  await first.interrupt()

  await raft('verify first.snapshot')
  writeFileSync(join(folder, '.env'), 'NODE_ID=n1\nCLUSTER=dev\nMEMBERS=n1=127.0.0.1:4000\nDATA_DIR=restored\n')
  await raft('restore first.snapshot')
  first.paste('npx raft-sidecar run')
  await raft('status --wait')
  assert.equal(await raft('get colour'), '"blue"\n')
  await assert.rejects(raft('reset'), /process \d+ holds it/)
  await first.interrupt()
})
