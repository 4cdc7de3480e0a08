// The examples of release 0.12 keep running, unchanged and with its library, while their nodes are upgraded. No request
// fails, and none is repeated. That holds only while a hand-over ends within the timeouts of these examples.

import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { freePorts } from '../../../../scripts/harness/ports.ts'
import { ClusterProcesses, patientElections, type SidecarProcess } from '../../../../scripts/harness/processes.ts'
import { Subprocess } from '../../../../scripts/harness/subprocess.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { startPostgresql, whyNoPostgresql } from '../../../tools/apps/recipes/postgresql-server.ts'
import { command } from '../../../tools/cluster/command.ts'
import { oldText, programOf, projectWith, whyNoOldRelease } from '../../../tools/upgrades/releases.ts'

interface Machine {
  readonly node: SidecarProcess
  readonly port: number
}

/** A user writes this text on one machine, and then reads on another. */
type Visit = (text: string, writer: Machine, reader: Machine) => Promise<void>

const users = 4
const visitsPerStage = 40

const blockOf = (page: string, language: string) =>
  new RegExp(`^\`\`\`${language}\n(.*?)^\`\`\`$`, 'ms').exec(page)?.[1] ?? assert.fail(`no block of ${language}`)

async function call(url: string, options?: RequestInit): Promise<string> {
  const response = await fetch(url, options)
  const text = await response.text()
  assert.ok(response.ok, `${url} answered ${response.status}: ${text}`)
  return text
}

async function post(url: string, key: string, value: unknown) {
  const headers = { 'content-type': 'application/json', 'idempotency-key': key }
  return JSON.parse(await call(url, { method: 'POST', headers, body: JSON.stringify(value) }))
}

/** `configure` returns more settings for the node of a machine, and more variables for its application. */
async function startOld(
  t: TestContext,
  program: string,
  configure: (machine: Machine) => Promise<Record<'settings' | 'variables', object>>,
) {
  const cwd = await projectWith(t, 'old')
  await writeFile(join(cwd, 'app.mjs'), program)
  const cluster = await ClusterProcesses.prepare({ size: 3, env: () => patientElections })
  t.after(() => cluster.close())
  const ports = await freePorts(3)
  const machines = cluster.sidecars.map((node, at) => ({ node, port: Number(ports[at]) }))
  const applications: Subprocess[] = []
  for (const machine of machines) {
    const { node, port } = machine
    const { settings, variables } = await configure(machine)
    node.env = { ...node.env, ...settings }
    const application = new Subprocess(`the application of ${node.id}`)
    t.after(() => application.stop())
    const env = { ...variables, APP_SECRET: node.env.APP_SECRET, RAFT_SIDECAR_URL: node.apiUrl, PORT: String(port) }
    application.run([process.execPath, 'app.mjs'], { cwd, env })
    applications.push(application)
    cluster.start(node.id, await programOf('old'))
  }
  for (const machine of machines) await untilReady(machine)
  return { cluster, machines, applications }
}

async function untilReady({ node, port }: Machine): Promise<void> {
  await until(`${node.id} to be ready`, () => call(`${node.apiUrl}/readyz`).catch(() => null))
  await until(`the application of ${node.id}`, () => fetch(`http://127.0.0.1:${port}`).catch(() => null))
}

/** As a load balancer does, the users leave a machine before its node stops, and return when it is ready. */
async function upgradeUnderLoad(site: Awaited<ReturnType<typeof startOld>>, visit: Visit): Promise<void> {
  const { cluster, machines, applications } = site
  let serving = machines
  let [begun, isOver] = [0, false]
  const open = new Set<Promise<unknown>>()
  const failures: unknown[] = []
  const load = Array.from({ length: users }, async () => {
    while (!isOver && failures.length === 0) {
      const [writer, reader] = [begun, ++begun].map((turn) => serving[turn % serving.length]) as [Machine, Machine]
      const done = visit(`text-${begun}`, writer, reader).catch((error) => failures.push(error))
      open.add(done)
      await done
      open.delete(done)
    }
  })
  async function serveMore(): Promise<void> {
    const goal = begun + visitsPerStage
    await until('more visits', () => begun >= goal || failures.length > 0)
    assert.deepEqual(failures, [])
  }

  try {
    await serveMore()
    const leader = await cluster.leader()
    for (const machine of machines.toSorted((a, b) => Number(a.node === leader) - Number(b.node === leader))) {
      serving = machines.filter((other) => other !== machine)
      await Promise.all(open)
      assert.equal(await cluster.kill(machine.node.id, 'SIGTERM'), 0)
      await serveMore()
      cluster.start(machine.node.id)
      await untilReady(machine)
      serving = machines
      await serveMore()
    }
  } finally {
    isOver = true
    await Promise.all(load)
  }
  assert.deepEqual(failures, [])
  for (const { node } of machines) {
    const { exitCode, out, error } = await command(node, 'status', '--wait', '--delivered')
    assert.equal(exitCode, 0, out + error)
  }
  assert.deepEqual(
    [cluster, ...applications].flatMap(({ surprises }) => surprises),
    [],
  )
}

test("the README's example of release 0.12 fails no request in a rolling upgrade", {
  skip: whyNoOldRelease,
}, async (t) => {
  const site = await startOld(t, blockOf(await oldText(t, 'README.md'), 'js'), async () => {
    const url = `http://127.0.0.1:${(await freePorts(1))[0]}/raft`
    return { settings: { APP_URL: url }, variables: { RAFT_APP_URL: url } }
  })
  const read = async ({ port }: Machine) => (await call(`http://127.0.0.1:${port}`)).trim()
  const visits: { banner: string; index: number; previous: string; seen: string }[] = []
  await upgradeUnderLoad(site, async (banner, { node }, reader) => {
    const { index, result } = await post(`${node.apiUrl}/v1/commands`, banner, { banner })
    visits.push({ banner, index, previous: result.previous, seen: await read(reader) })
  })

  visits.sort((a, b) => a.index - b.index)
  const banners = visits.map(({ banner }) => banner)
  assert.deepEqual(
    visits.map(({ previous }) => previous),
    ['Welcome', ...banners.slice(0, -1)],
  )
  const staleReads = visits.filter(({ seen }, at) => banners.indexOf(seen) < at)
  assert.deepEqual(staleReads, [])
  for (const machine of site.machines) assert.equal(await read(machine), banners.at(-1))
})

test('comments.mjs of release 0.12 fails no request in a rolling upgrade', {
  skip: whyNoOldRelease || whyNoPostgresql,
}, async (t) => {
  const server = await startPostgresql(t)
  const printed = blockOf(await oldText(t, 'docs/webhooks/databases.md'), 'ini').trim()
  const site = await startOld(t, await oldText(t, 'docs/examples/comments.mjs'), async ({ node, port }) => {
    await server.query(`CREATE DATABASE ${node.id}`)
    const lines = printed.replace('8080', String(port)).split('\n')
    const settings = Object.fromEntries(lines.map((line) => line.split('=')))
    return { settings, variables: { ...server.env, PGDATABASE: node.id } }
  })
  const urlOf = ({ port }: Machine) => `http://127.0.0.1:${port}/comments/home`
  const read = async (machine: Machine) => JSON.parse(await call(urlOf(machine)))
  const comments: { id: number; text: string }[] = []
  await upgradeUnderLoad(site, async (text, writer, reader) => {
    const { id } = await post(urlOf(writer), text, { text })
    comments.push({ id, text })
    assert.equal((await read(reader)).find((comment) => comment.id === id)?.text, text)
  })

  comments.sort((a, b) => a.id - b.id)
  for (const machine of site.machines) assert.deepEqual(await read(machine), comments)
})
