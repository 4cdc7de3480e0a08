// Records a cluster of the last release in scripts/release/list.ts, with that release's own node and library:
// `node --import tsx test/tools/recorded/record.ts`. recording.ts describes the result.

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { mkdir, writeFile } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { buildPreviousRelease } from '../../../scripts/harness/previous-release.ts'
import { ClusterProcesses, patientElections } from '../../../scripts/harness/processes.ts'
import { until } from '../../../scripts/harness/until.ts'
import { releases } from '../../../scripts/release/list.ts'
import { orderHandler, orderResults, startInstance } from './application.ts'
import { pack } from './archive.ts'
import { archiveOf, type Contents, type Manifest, unacknowledgedKey } from './recording.ts'

const release = releases.at(-1) ?? assert.fail()
const archive = archiveOf(release)
assert(!existsSync(archive), `Cannot record release ${release.version}: ${archive.pathname} exists already.`)

const { directory, program } = await buildPreviousRelease(release.commit)
const load = createRequire(join(directory, 'dist/'))
const { createClient }: typeof import('../../../src/js/client/client.ts') = load('./client.cjs')
const { createHooks }: typeof import('../../../src/js/client/hooks.ts') = load('./hooks.cjs')

const ids = ['n1', 'n2', 'n3']
const instances = await Promise.all(ids.map(() => startInstance(createHooks)))
/** The log keeps these addresses, and nodes try them later. `freePorts` never returns such a port. */
const addressOf = (id: string) => `127.0.0.1:${10_200 + ids.indexOf(id)}`
const cluster = await ClusterProcesses.prepare({
  size: ids.length,
  program,
  env: (id, at) => ({
    ...patientElections,
    MEMBERS: ids.map((each) => `${each}=${addressOf(each)}`).join(','),
    PEER_LISTEN: addressOf(id),
    APP_URL: instances[at]?.url ?? '',
    SEGMENT_BYTES: '64KiB',
    MAX_COMMAND_BYTES: '8KiB',
  }),
})
const leader = cluster.get('n1')
const raft = createClient({ url: leader.apiUrl })
const mails = raft.queue('mails')
const contents: Contents = { commands: [], keys: {}, openJobs: {}, doneJobs: {}, schedules: {}, workflows: [] }
const lastIndexes: Record<string, number> = {}

try {
  await record()
  console.log(`Wrote ${archive.pathname}`)
} finally {
  await cluster.close()
}
// The client would keep trying to reach the killed nodes.
process.exit()

/** The nodes take their snapshots at different entries, and n3 takes none. So each one later replays another part. */
async function record(): Promise<void> {
  for (const id of ids) cluster.start(id)
  await cluster.serve()
  await until('the version', async () => (await cluster.status('n1'))?.clusterVersion === release.clusterVersion)
  const elected = await cluster.leader()
  if (elected !== leader) await run(elected.id, 'transfer', leader.id)
  await write('first')
  await beginWorkflows()

  const backups = join(cluster.directory, 'backups')
  await mkdir(backups)
  await run('n1', 'snapshot', backups, '--keep', '2', '--with-log')
  await write('second')
  await run('n1', 'snapshot', backups, '--log-only')
  const backedUp = structuredClone(contents)

  await cluster.caughtUp('n2')
  await run('n2', 'snapshot')
  await write('third')
  await kill('n3')
  await write('fourth')
  await leaveJobRunning()
  await kill('n2')
  raft.kv.set(unacknowledgedKey, true).catch(() => {})
  await until('n1 to save that write', async () => (await readLog('n1')).includes(unacknowledgedKey))
  await kill('n1')

  const manifest: Manifest = { commit: release.commit, backedUp, acknowledged: contents, lastIndexes }
  await writeFile(join(cluster.directory, 'manifest.json'), JSON.stringify(manifest, null, 2))
  await pack(cluster.directory, archive)
}

/** Makes one write of each kind. */
async function write(round: string): Promise<void> {
  for (const command of [`${round} command`, `${round} größe ✓`]) {
    await raft.propose(command)
    contents.commands.push(command)
  }
  for (const [key, value] of Object.entries({ [`rounds/${round}`]: { text: 'größe ✓', list: [1, null] }, round })) {
    await raft.kv.set(key, value)
    contents.keys[key] = value
  }
  await raft.kv.set(`deleted/${round}`, 1)
  await raft.kv.delete(`deleted/${round}`)
  await writeJobs(round)
}

async function writeJobs(round: string): Promise<void> {
  const [done, open] = [`done-${round}`, `open-${round}`]
  await mails.add(null, { id: done })
  const worker = mails.work(() => `sent ${round}`)
  contents.doneJobs[done] = await mails.result(done)
  await worker.stop()

  // The delay keeps the job from the workers of later rounds.
  await raft.transaction({
    then: [
      { set: `mails/${round}`, value: open },
      { addJob: 'mails', id: open, data: { round }, delay: '1h' },
    ],
  })
  contents.keys[`mails/${round}`] = open
  contents.openJobs[open] = { round }

  const cron = '0 3 1 1 *'
  await raft.schedule(round, { cron, job: { queue: 'reports' } })
  contents.schedules[round] = cron
}

async function beginWorkflows(): Promise<void> {
  const orders = raft.queue('orders')
  for (const id of Object.keys(orderResults)) {
    await orders.add(null, { id, attempts: 1 })
    contents.workflows.push(id)
  }
  await orders.send('paid', 'paid', 'payment recorded')
  const worker = orders.work(orderHandler('recorded'), { onError() {} })
  await until('each order to sleep, or to wait for its part', async () => {
    const [asleep, parts] = [await orders.get('asleep'), await raft.queue('parts').info()]
    return asleep?.state === 'delayed' && parts.waiting === contents.workflows.length - 1
  })
  await worker.stop()
}

/** Its worker's session is still open when the nodes are killed. */
async function leaveJobRunning(): Promise<void> {
  await mails.add('unfinished', { id: 'running' })
  contents.openJobs.running = 'unfinished'
  await new Promise((started) => mails.work(() => new Promise(() => started(null))))
}

async function kill(id: string): Promise<void> {
  if (id !== leader.id) await cluster.caughtUp(id)
  await cluster.kill(id)
  lastIndexes[id] = JSON.parse((await readLog(id)).trimEnd().split('\n').at(-1) ?? '').index
}

function readLog(id: string): Promise<string> {
  return run(id, 'log', 'dump', '--json', cluster.get(id).dataDir)
}

/** Runs the release's command line beside a node, and returns its output. */
async function run(id: string, ...words: readonly string[]): Promise<string> {
  return (await promisify(execFile)(process.execPath, [program, ...words], { env: cluster.get(id).env })).stdout
}
