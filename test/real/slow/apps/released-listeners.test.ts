// Users have copied the examples of the previous release. Its cache must work unchanged. rolling-upgrade.test.ts has
// its listener with a database.

import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { project } from '../../../../scripts/build/compile.ts'
import { freePorts } from '../../../../scripts/harness/ports.ts'
import {
  commitOfRelease,
  extract,
  previousRelease,
  whyNoPreviousRelease,
} from '../../../../scripts/harness/previous-release.ts'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { Subprocess } from '../../../../scripts/harness/subprocess.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { secret } from '../../../tools/apps/recipes/recipe-cluster.ts'
import { temporaryDirectory } from '../../../tools/apps/temporary-directory.ts'
import { command } from '../../../tools/cluster/command.ts'

const release = commitOfRelease(previousRelease)

/** Runs the example beside a node with the settings that the manual of that release gives. */
async function startReleased(t: TestContext, name: string) {
  const directory = await temporaryDirectory(t)
  await extract(release, directory, [`docs/examples/${name}`])
  const program = await readFile(join(directory, 'docs/examples', name), 'utf8')
  const [port] = await freePorts(1)
  const url = `http://127.0.0.1:${port}`
  const settings = { APP_WEBHOOK_URL: `${url}/raft/commands`, APP_HEALTH: '/healthz', APP_SECRET: secret }
  const cluster = await ClusterProcesses.start({ size: 1, env: () => settings })
  t.after(() => cluster.close())
  const node = await cluster.leader()
  const application = new Subprocess(name)
  t.after(() => application.stop())
  const env = { RAFT_SIDECAR_URL: node.apiUrl, PORT: String(port), APP_SECRET: secret }
  application.run([process.execPath, '--input-type=module', '--eval', program], { cwd: project, env })

  /** Retries until the answer is a 2xx, and returns its text. */
  const call = (path: string, options?: RequestInit) =>
    until(`an answer to ${path}`, async () => {
      const response = await fetch(url + path, options).catch(() => null)
      return response?.ok && (await response.text())
    })
  async function assertDelivered(): Promise<void> {
    const { exitCode, out, error } = await command(node, 'status', '--wait', '--delivered')
    assert.equal(exitCode, 0, out + error)
    assert.deepEqual([...application.surprises, ...cluster.surprises], [])
  }
  return { call, assertDelivered }
}

test('the released cache drops its page', { skip: whyNoPreviousRelease() }, async (t) => {
  const { call, assertDelivered } = await startReleased(t, 'cache.mjs')
  const cached = await call('/pages/home')
  await call('/pages/home', { method: 'DELETE' })
  await until('the page to be dropped', async () => (await call('/pages/home')) !== cached)
  await assertDelivered()
})
