// The node, the command line and the libraries on the oldest release of each line of Node.js. `.ci/run conda` installs
// the releases. A newer line can lack what an older one has, because Node.js adds features to all maintained lines.

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { existsSync, readdirSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { describe, it, type TestContext } from 'node:test'
import { promisify } from 'node:util'
import { project, sidecarProgram } from '../../../../scripts/build/compile.ts'
import { libraries } from '../../../../scripts/build/package.ts'
import { appSecret } from '../../../../scripts/harness/app-secret.ts'
import { freePorts } from '../../../../scripts/harness/ports.ts'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { Subprocess } from '../../../../scripts/harness/subprocess.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { isOlder, neededNode } from '../../../../src/common/package.ts'
import { installInto } from '../../../tools/cluster/manual-examples.ts'
import { certificateOfA } from '../../../tools/peers/certificates.ts'

const folder = join(project, 'node_modules/.cache/nodejs')
const releases = existsSync(folder) ? readdirSync(folder) : []

/** Loads all that users may load, and then writes. The commands of the program load their parts only when they run. */
const application = `
import { readdirSync, readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { createClient } from 'raft-sidecar/client'
import { defineMachine } from 'raft-sidecar/machine'
for (const name of ${JSON.stringify(libraries.map((path) => basename(path)))}) {
  await import(\`${project}/dist/\${name}.mjs\`)
  createRequire(import.meta.url)(\`${project}/dist/\${name}.cjs\`)
}
const parts = readdirSync('${project}/dist').filter((name) => name.endsWith('.js'))
const source = parts.map((part) => readFileSync(\`${project}/dist/\${part}\`, 'utf8')).join('')
const builtins = source.match(/^import {[^}]*} from "node:.*";$/gm)
if (builtins.length < 100) throw new Error('The program loads the modules of Node.js in another way')
// An import fails if this release lacks one of the names.
for (const line of builtins) await import(\`data:text/javascript,\${encodeURIComponent(line)}\`)
const token = process.env.API_TOKEN
const commands = { add: (state, by, { addJob }) => (addJob('sums', 'é'), (state.sum += by)) }
const counter = await defineMachine({ state: () => ({ sum: 0 }), commands }).start({ token })
const sum = await counter.add(21)
const queue = createClient({ token }).queue('doubles')
queue.work(({ data }, { step }) => step('double', () => 2 * data))
console.log(await queue.result((await queue.add(sum)).id))
process.exit(0)`

const files = {
  'application.mjs': application,
  'a.crt': certificateOfA.certificate,
  'a.key': certificateOfA.key,
  'a.ca': certificateOfA.authority,
}

describe('old releases of Node.js', {
  concurrency: 2,
  skip: releases.length === 0 && 'needs the releases from ".ci/run conda"',
}, () => {
  for (const release of releases) {
    const runtime = join(folder, release, 'bin/node')
    if (isOlder(release, neededNode))
      it(`Node.js ${release} says that it is too old, before it misses an export`, () =>
        assert.rejects(promisify(execFile)(runtime, [sidecarProgram, 'run']), {
          code: 78,
          stderr: new RegExp(`or later is needed, and this is ${release}`),
        }))
    else it(`Node.js ${release} serves writes, and this Node.js reads what it has stored`, (t) => check(t, runtime))
  }
})

async function check(t: TestContext, old: string): Promise<void> {
  const cluster = await ClusterProcesses.prepare({ size: 1 })
  const node = new Subprocess('the node')
  t.after(async () => {
    await node.stop()
    t.diagnostic(node.log.join(''))
    await cluster.close()
  })
  const cwd = cluster.directory
  await installInto(cwd)
  for (const [name, text] of Object.entries(files)) await writeFile(join(cwd, name), text, { mode: 0o600 })
  const { env: settings, apiUrl, peerAddress } = cluster.get('n1')
  const appUrl = `http://127.0.0.1:${(await freePorts(1))[0]}/raft`
  const token = 'a-token-that-is-long-enough-for-the-node'
  const tls = { NODE_ID: 'a', MEMBERS: `a=${peerAddress}`, TLS_CERT: 'a.crt', TLS_KEY: 'a.key', TLS_CA: 'a.ca' }

  /** Starts the node, and returns a function that runs programs on the same Node.js. */
  async function startOn(runtime: string) {
    const env = { ...settings, ...tls, APP_URL: appUrl, API_TOKEN: token }
    node.run([runtime, sidecarProgram, 'run'], { cwd, env })
    await until('the node to lead', async () => {
      const asked = fetch(`${apiUrl}/v1/status`, { headers: { authorization: `Bearer ${token}` } })
      const status = await asked.then((answer) => answer.json()).catch(() => null)
      return !node.isRunning || status?.role === 'leader'
    })
    assert.deepEqual(node.surprises, [])
    return async (...args: readonly string[]) => {
      const env = {
        PATH: process.env.PATH,
        RAFT_SIDECAR_URL: apiUrl,
        RAFT_APP_URL: appUrl,
        APP_SECRET: appSecret,
        API_TOKEN: token,
      }
      return (await promisify(execFile)(runtime, args, { cwd, env, timeout: 120_000 })).stdout
    }
  }

  const runOld = await startOn(old)
  await runOld(sidecarProgram, 'set', 'greeting', '"héllo"')
  assert.equal(await runOld('application.mjs'), '42\n')
  await node.stop()

  const runNew = await startOn(process.execPath)
  assert.equal(await runNew(sidecarProgram, 'get', 'greeting'), '"héllo"\n')
  assert.equal(await runNew('application.mjs'), '84\n')
}
