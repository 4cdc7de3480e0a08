// The application of README.md is fit for production as printed. The package is linked instead of installed, and only
// the ports are replaced. installing.test.ts follows the README's commands.

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { promisify } from 'node:util'
import { load } from 'js-yaml'
import { sidecarProgram } from '../../../../scripts/build/compile.ts'
import { freePorts } from '../../../../scripts/harness/ports.ts'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { Subprocess } from '../../../../scripts/harness/subprocess.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { readOutline } from '../../../../src/cli/cluster/read-file.ts'
import { firstExample } from '../../../tools/cluster/first-example.ts'
import { installInto } from '../../../tools/cluster/manual-examples.ts'
import { listens } from '../../../tools/cluster/terminals.ts'
import { temporaryDirectory } from '../../../tools/storage/storage-kit.ts'

const clusterFile = String(/^```yaml\n(.*?)^```$/ms.exec(readFileSync('README.md', 'utf8'))?.[1])
const APP_SECRET = `whsec_${randomBytes(32).toString('base64')}`

/** The application with the variables that application@.service gives it for the APP_URL in cluster.yaml. */
async function deployed(t: TestContext) {
  const cwd = await temporaryDirectory(t)
  await installInto(cwd)
  await writeFile(join(cwd, 'app.mjs'), firstExample.program)
  const [hooksPort = 0, port = 0] = await freePorts(2)
  const hooksUrl: string = load(clusterFile).settings.APP_URL.replace('8080', hooksPort)
  const application = new Subprocess('app.mjs')
  t.after(() => application.stop())
  async function start(sidecarUrl = ''): Promise<void> {
    const env = { APP_SECRET, RAFT_APP_URL: hooksUrl, RAFT_SIDECAR_URL: sidecarUrl, PORT: String(port) }
    application.run([process.execPath, 'app.mjs'], { cwd, env })
    await until('the application', () => listens(port))
  }
  return { cwd, hooksUrl, url: `http://127.0.0.1:${port}`, start, stop: () => application.stop() }
}

test('the application passes check-hooks, and refuses a request without a signature', async (t) => {
  const { hooksUrl, start } = await deployed(t)
  await start()
  const forged = await fetch(`${hooksUrl}/apply`, { method: 'POST', body: '{"after":0}' })
  assert.equal(forged.status, 401)
  const args = [sidecarProgram, 'check-hooks', hooksUrl, '--command', '{"banner":"Sale {n}"}', '--timeout-ms', '60000']
  const { stdout } = await promisify(execFile)(process.execPath, [...args, '--json'], { env: { APP_SECRET } })
  const { ok, findings } = JSON.parse(stdout)
  const passed = findings.filter(({ status }) => status === 'ok').map(({ check }) => check)
  assert.ok(ok)
  for (const check of ['restore', 'malformed', 'signature', 'signature-hooks']) assert.ok(passed.includes(check), check)
})

test('with the settings of cluster.yaml, a restarted application gets its banner back from a snapshot', async (t) => {
  const { cwd, hooksUrl, url, start, stop } = await deployed(t)
  await writeFile(join(cwd, 'cluster.yaml'), clusterFile)
  assert.equal((await readOutline(join(cwd, 'cluster.yaml'))).machines.length, 3)
  const settings = { ...load(clusterFile).settings, APP_URL: hooksUrl, APP_SECRET }
  const cluster = await ClusterProcesses.start({ size: 1, env: () => settings })
  t.after(() => cluster.close())
  const { apiUrl } = cluster.get('n1')
  await start(apiUrl)
  const cli = (...args: string[]) =>
    promisify(execFile)(process.execPath, [sidecarProgram, ...args], { cwd, env: { RAFT_SIDECAR_URL: apiUrl } })
  await cli('status', '--wait')
  await cli('propose', '{"banner":"<b>Sale</b>"}')
  await cli('snapshot', 'backup.snapshot')
  assert.ok(readFileSync(join(cwd, 'backup.snapshot')).includes('{"banner":"<b>Sale</b>"}'))
  await stop()
  await start(apiUrl)
  const response = await until('an answer', async () => {
    const answer = await fetch(url)
    return answer.ok && answer
  })
  assert.equal(await response.text(), '<b>Sale</b>\n')
  assert.equal(response.headers.get('content-type'), 'text/plain; charset=utf-8')
})
