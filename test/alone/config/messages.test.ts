// A message about a setting names the file that gives the value, and shows no secret of a URL.

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { it, type TestContext } from 'node:test'
import { sidecarProgram } from '../../../scripts/build/compile.ts'
import { loadConfig, loadInstanceConfig, loadInstanceDirectoryConfig } from '../../../src/server/config/config.ts'
import { temporaryDirectory } from '../../tools/apps/temporary-directory.ts'
import { runAt } from '../../tools/cli/command-line.ts'

const node = { NODE_ID: 'n1', MEMBERS: 'n1=127.0.0.1:4000' }

async function directoryWith(t: TestContext, files: Readonly<Record<string, string>>): Promise<string> {
  const directory = await temporaryDirectory(t)
  for (const [name, text] of Object.entries(files)) writeFileSync(join(directory, name), text)
  return directory
}

it('a refused URL shows neither its password nor its query, and that of a listener hides its path too', async (t) => {
  const directory = await temporaryDirectory(t)
  const assertHidden = (name: string, value: string) =>
    assert.throws(() => loadConfig({ ...node, [name]: value }, directory), { message: /^(?!.*hush).* is invalid/ })
  for (const name of ['APP_WEBHOOK_URL', 'APP_URL', 'ADVERTISE_APP_URL']) {
    for (const start of ['http://', '', 'http:/', '"https://'])
      for (const character of ['', '/', '//', '#', '?', '@', ' ', '\n', '\\'])
        assertHidden(name, `${start}me:hush${character}hush@host/a`)
    for (const value of ['http://me:hush', 'host/a?hush', 'host/a?to=hush@hush']) assertHidden(name, value)
  }
  for (const value of ['host/hush', '/hush', 'http://host/hush#', 'http://host/hush@hush', 'http://host\\hush'])
    assertHidden('APP_WEBHOOK_URL', `${value} hush`)
  assertHidden('ZONE', 'a APP_WEBHOOK_URL=http://host/hush')
})

it('dev does not repeat a refused path', async () => {
  for (const flag of ['--webhook', '--hooks']) {
    const { exitCode, stderr } = await runAt('', ['dev', flag, 'http://me:hush@127.0.0.1/hush'])
    assert.deepEqual([exitCode, stderr.includes('Give a path'), stderr.includes('hush')], [2, true, false])
  }
})

it("the APP_URL of a framework's .env is named with its file, and with a remedy that works", async (t) => {
  const directory = await directoryWith(t, { '.env': 'APP_NAME=Shop\nAPP_URL=http://localhost\n' })
  const listener = { ...node, APP_WEBHOOK_URL: 'http://localhost/commands' }
  assert.throws(() => loadConfig(listener, directory), /an empty APP_URL= .*APP_URL is set in line 2 of \S+\.env/)
  assert.deepEqual(loadConfig({ ...listener, APP_URL: '' }, directory).warnings, [])
  const { appUrl, warnings } = loadConfig(node, directory)
  assert.equal(appUrl, 'http://localhost')
  assert.match(warnings.join(), /takes APP_URL from \S+\.env, .* with APP_URL= in its environment/)
})

it('an error names the file of a conflicting setting, of a secret, and of a service', async (t) => {
  const files = { '.env': 'ELECTION_TIMEOUT_MIN_MS=5000', key: 'short', 'shop.env': 'NODE_ID=n1\nAPI_LISTEN=x' }
  const directory = await directoryWith(t, files)
  assert.throws(() => loadConfig(node, directory), /ELECTION_TIMEOUT_MIN_MS is set in line 1 of \S+\.env/)
  assert.throws(() => loadConfig({ ...node, APP_SECRET_FILE: 'key' }, directory), /in \S+\/key is invalid/)
  for (const load of [loadInstanceConfig, loadInstanceDirectoryConfig])
    assert.throws(() => load('shop', directory), /API_LISTEN="x" in line 2 of \S+shop\.env/)
})

it('an error later in the start names the file too', async (t) => {
  const cwd = await directoryWith(t, { '.env': 'API_TOKENS_FILE=absent' })
  const { status, stderr } = spawnSync(process.execPath, [sidecarProgram, 'run'], { cwd, env: node, encoding: 'utf8' })
  assert.equal(status, 78)
  assert.match(stderr, /API_TOKENS_FILE is set in line 1 of \S+\.env/)
})

it('NODE_EXTRA_CA_CERTS in a file causes a warning, unless the process has started with it', async (t) => {
  const directory = await directoryWith(t, { '.env': 'NODE_EXTRA_CA_CERTS=ca.pem' })
  assert.match(loadConfig(node, directory).warnings.join(), /^NODE_EXTRA_CA_CERTS in line 1 of \S+ has no effect/)
  assert.deepEqual(loadConfig({ ...node, NODE_EXTRA_CA_CERTS: 'ca.pem' }, directory).warnings, [])
})
