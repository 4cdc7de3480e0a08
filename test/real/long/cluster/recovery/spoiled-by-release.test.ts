// Release 0.8 has accepted jobs that stopped its node, or that it could not read from its own snapshots. Its data
// directories and its backups work with this release.

import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { sidecarProgram } from '../../../../../scripts/build/compile.ts'
import { patientElections, type SidecarProcess } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { createClient } from '../../../../../src/js/client/client.ts'
import { command } from '../../../../tools/cluster/command.ts'
import { factsOf, prepareCase } from '../../../../tools/recorded/cases.ts'

const settings = { ...patientElections, MAX_COMMAND_BYTES: '16MiB', SEGMENT_BYTES: '32MiB', COMPARE_STORES_MS: '1000' }

/**
 * Each has a job `a`. It has more waits than the limit, a row that escaping has made longer than 32 MiB, or more meta
 * than the limit.
 */
const queues = ['waits', 'escapes', 'meta']

function prepare(t: TestContext, name: string) {
  // The default program of the tests has no optimiser. Each digest of these rows would block it for seconds.
  return prepareCase(t, name, { size: 2, founders: 1, env: () => settings, program: sidecarProgram })
}

test('a node whose snapshot has spoiled jobs starts, and finishes them', async (t) => {
  const cluster = await prepare(t, '0.8-spoiled')
  const node = cluster.start('n1')
  await cluster.serve()
  for (const queue of queues) await assertFinishes(node, queue)
})

test('a spoiled backup is verified, restored, sent to a new member, compared, erased and recovered', async (t) => {
  const cluster = await prepare(t, '0.8-spoiled')
  const node = cluster.get('n1')
  const backup = join(cluster.directory, 'backup')
  assert.match(await succeed(node, 'verify', backup), /is intact/)
  await succeed(node, 'log', 'verify', node.dataDir)
  await rm(node.dataDir, { recursive: true })
  await succeed(node, 'restore', backup)
  cluster.start('n1')
  await cluster.serve()
  await succeed(node, 'resume', '--all')
  // The restored log begins after the backup, so the new member needs the snapshot.
  const member = cluster.start('n2')
  await cluster.serve()
  await cluster.caughtUp('n2')
  // Only a write makes a comparison due, and the new member takes part only in those after its snapshot.
  await call(node, 'transactions', { then: [{ set: 'joined', value: true }] })
  await until('equal stores', async () => (await cluster.status('n1'))?.store?.comparison?.agreeing.length === 2)
  // Such long rows can keep a member silent for longer than `snapshot --erase` waits for it.
  const client = createClient({ url: node.apiUrl })
  t.after(() => client.close())
  const { index } = await client.erase({ timeoutMs: 60_000 })
  await until('the erasure', async () => (await client.erasure(index).catch(() => null))?.holders.length === 0)
  assert.deepEqual(cluster.surprises, [])

  await Promise.all([cluster.kill('n1'), cluster.kill('n2')])
  await succeed(member, 'recover', member.dataDir, '--replace', '--accept-loss')
  cluster.start('n2')
  await cluster.serve()
  for (const queue of queues) await assertFinishes(member, queue)
})

test('a node that two transactions have stopped runs again, and finishes the job', async (t) => {
  // Each has 35 changes, which add 2,000 entries each to the job's meta.
  const cluster = await prepare(t, '0.8-stack-overflow')
  const node = cluster.start('n1')
  await cluster.serve()
  await cluster.caughtUp('n1')
  const { meta } = await (await fetch(`${node.apiUrl}/v1/jobs/q/a`)).json()
  assert.equal(Object.keys(meta).length, (await factsOf<{ metaEntries: number }>(cluster)).metaEntries)
  await assertFinishes(node, 'q')
  assert.deepEqual(cluster.surprises, [])
})

/** Takes the job `a` as a worker, and finishes it. */
async function finish(node: SidecarProcess, queue: string, result: string): Promise<void> {
  const { body } = await fetch(`${node.apiUrl}/v1/jobs/${queue}/work`, { method: 'POST' })
  let text = ''
  const stream = new WritableStream<string>({
    write(part) {
      text += part
    },
  })
  // The stream ends with its node.
  body
    ?.pipeThrough(new TextDecoderStream())
    .pipeTo(stream)
    .catch(() => {})
  const token = await until('an attempt', () => /"token":(\d+)\D/.exec(text)?.[1])
  await call(node, 'jobs/finish', { queue, id: 'a', token: Number(token), result })
}

async function assertFinishes(node: SidecarProcess, queue: string): Promise<void> {
  const client = createClient({ url: node.apiUrl })
  try {
    const jobs = client.queue(queue)
    await jobs.runAllNow({ state: 'delayed' })
    await finish(node, queue, 'shipped')
    assert.equal(await jobs.result('a'), 'shipped')
  } finally {
    await client.close()
  }
}

async function call(node: SidecarProcess, path: string, fields: object = {}): Promise<void> {
  const url = new URL(`${node.apiUrl}/v1/${path}`)
  url.searchParams.set('timeout', '60s')
  const headers = { 'content-type': 'application/json' }
  const response = await fetch(url, { method: 'POST', headers, body: JSON.stringify(fields) })
  assert.ok(response.ok, `${path}: ${(await response.text()).slice(0, 500)}`)
}

async function succeed(node: SidecarProcess, ...args: readonly string[]): Promise<string> {
  const { exitCode, out, error } = await command(node, ...args)
  assert.equal(exitCode, 0, error)
  return out
}
