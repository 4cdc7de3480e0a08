// Release 0.8 has accepted jobs that stopped its node, or that it could not read from its own snapshots. Its data
// directories and its backups work with this release.

import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { before, describe, type TestContext, test } from 'node:test'
import { sidecarProgram } from '../../../../../scripts/build/compile.ts'
import { buildPreviousRelease, commitOfRelease, type Release } from '../../../../../scripts/harness/previous-release.ts'
import { ClusterProcesses, patientElections, type SidecarProcess } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { createClient } from '../../../../../src/js/client/client.ts'
import { runAt } from '../../../../tools/cli/command-line.ts'
import { command } from '../../../../tools/cluster/command.ts'

const commit = commitOfRelease('0.8.0')
const settings = { ...patientElections, MAX_COMMAND_BYTES: '16MiB', SEGMENT_BYTES: '32MiB', COMPARE_STORES_MS: '1000' }

describe('after an upgrade from release 0.8', { skip: commit === '' && 'needs release 0.8.0 in the history' }, () => {
  let release: Release
  before(async () => {
    release = await buildPreviousRelease(commit)
  })

  async function startRelease(t: TestContext) {
    // The default program of the tests has no optimiser. Each digest of these rows would block it for seconds.
    const options = { size: 2, founders: 1, env: () => settings, program: sidecarProgram }
    const cluster = await ClusterProcesses.prepare(options)
    t.after(() => cluster.close())
    const node = cluster.start('n1', release.program)
    await until('cluster version 12', async () => (await cluster.status('n1'))?.clusterVersion === 12)
    return { cluster, node }
  }

  for (const [what, spoil, refusal] of [
    ['too many waits', addTooManyWaits, /is not a valid row of its table/],
    ['a row that escaping has made too long', addEscapedWaits, /is longer than 33554432 bytes/],
  ] as const) {
    test(`a node whose snapshot has ${what} starts, and finishes the job`, async (t) => {
      const { cluster, node } = await startRelease(t)
      await spoil(await begin(node, 'q'))
      assert.ok((await fetch(`${node.apiUrl}/v1/snapshot`, { method: 'POST' })).ok)
      await cluster.kill('n1')
      cluster.start('n1', release.program)
      await cluster.exit('n1')
      await until('the refusal of the snapshot', () => refusal.test(node.log.join('')))

      cluster.start('n1')
      await cluster.serve()
      await assertFinishes(node, 'q')
    })
  }

  test('a spoiled backup is verified, restored, sent to a new member, compared, erased and recovered', async (t) => {
    const { cluster, node } = await startRelease(t)
    const spoilers = { waits: addTooManyWaits, escapes: addEscapedWaits, meta: addTooMuchMeta }
    for (const [queue, spoil] of Object.entries(spoilers)) await spoil(await begin(node, queue))
    const backup = join(cluster.directory, 'backup')
    assert.equal((await runAt(node.apiUrl, ['snapshot', backup])).exitCode, 0)
    await cluster.kill('n1')

    assert.match(await succeed(node, 'verify', backup), /is intact/)
    await succeed(node, 'log', 'verify', node.dataDir)
    await rm(node.dataDir, { recursive: true })
    await succeed(node, 'restore', backup)
    cluster.start('n1')
    await cluster.serve()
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
    for (const queue of Object.keys(spoilers)) await assertFinishes(member, queue)
  })

  test('a node that two transactions have stopped runs again, and finishes the job', async (t) => {
    const { cluster, node } = await startRelease(t)
    const job = await begin(node, 'q')
    let count = 0
    const tries = () => Object.fromEntries(Array.from({ length: 2000 }, () => [`step#${(count++).toString(36)}`, 0]))
    await job.update(Array.from({ length: 35 }, tries))
    const exit = cluster.exit('n1')
    // The node may end before it answers.
    await job.update(Array.from({ length: 35 }, tries)).catch(() => {})
    await exit
    await until('the overflow', () => /Maximum call stack size exceeded/.test(node.log.join('')))

    cluster.start('n1')
    await cluster.serve()
    await cluster.caughtUp('n1')
    const { meta } = await (await fetch(`${node.apiUrl}/v1/jobs/q/a`)).json()
    assert.equal(Object.keys(meta).length, count)
    await assertFinishes(node, 'q')
    assert.deepEqual(cluster.surprises, [])
  })
})

/** The job `a` of one queue, and its worker. */
interface WorkedJob {
  /** Finishes the next attempt. */
  finish(fields: object): Promise<void>
  /** One transaction, with one change for each meta. */
  update(metas: readonly object[]): Promise<void>
}

/** The store counts the waits before it deletes the record that has ended one of them. */
async function addTooManyWaits({ finish, update }: WorkedJob): Promise<void> {
  await finish({ waits: [sleep('short', '0s'), ...Array.from({ length: 1999 }, (_, at) => sleep(`s${at}`))] })
  await update([{ 'step:s0': {} }])
  await finish({ deleteMeta: ['step:s0'], waits: [sleep('x'), sleep('y')] })
}

/** Each of these characters counts as one byte, and takes six in a snapshot. */
async function addEscapedWaits({ finish }: WorkedJob): Promise<void> {
  const messages = Array.from({ length: 100 }, (_, at) => String(at).padEnd(195, '\x01'))
  for (const round of [1, 2, 3]) {
    const waits = Array.from({ length: 100 }, (_, at) => ({
      kind: 'message',
      name: `${round}.${at}`,
      for: '1d',
      messages,
    }))
    await finish({ waits: [sleep(`short${round}`, '0s'), ...waits] })
  }
}

/** Each of the last two changes fits alone. */
async function addTooMuchMeta({ update }: WorkedJob): Promise<void> {
  const value = 'x'.repeat(6 * 1024 * 1024)
  await update([{ a: value }])
  await update([{ b: value }, { c: value }])
}

function sleep(name: string, length = '1d') {
  return { kind: 'sleep', name, for: length }
}

async function begin(node: SidecarProcess, queue: string): Promise<WorkedJob> {
  await call(node, `jobs/${queue}?id=a`)
  return await work(node, queue)
}

async function work(node: SidecarProcess, queue: string): Promise<WorkedJob> {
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
  let finished = 0
  function nextToken(): Promise<number> {
    return until('the next attempt', () => {
      const tokens = Array.from(text.matchAll(/"token":(\d+)\D/g), ([, token]) => Number(token))
      return tokens.find((token) => token > finished) ?? null
    })
  }
  return {
    async finish(fields) {
      finished = await nextToken()
      await call(node, 'jobs/finish', { queue, id: 'a', token: finished, ...fields })
    },
    async update(metas) {
      await nextToken()
      await call(node, 'transactions', { then: metas.map((meta) => ({ updateJob: 'a', queue, meta })) })
    },
  }
}

async function assertFinishes(node: SidecarProcess, queue: string): Promise<void> {
  const client = createClient({ url: node.apiUrl })
  try {
    const jobs = client.queue(queue)
    await jobs.runAllNow({ state: 'delayed' })
    await (await work(node, queue)).finish({ result: 'shipped' })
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
