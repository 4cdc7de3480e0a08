// Three real nodes go back to a time between an upgrade and a bad command.

import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { cp, mkdir, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import { defineMachine } from '../../../../../src/js/machine/machine.ts'
import { nodeDisk } from '../../../../../src/server/storage/disk/node-disk.ts'
import { verifySnapshot } from '../../../../../src/server/storage/snapshots/stored-snapshot.ts'
import { command } from '../../../../tools/cluster/command.ts'
import { patiently, Stage } from '../../../../tools/cluster/machine/stage.ts'
import { encodeSnapshot } from '../../../../tools/storage/storage-kit.ts'

/** The outbox knows each job by the index of its command, so other indexes would add the jobs again. */
function shop(version: number) {
  return defineMachine({
    version,
    state: () => ({ ids: [] as string[] }),
    ...(version === 2 && { upgrades: { 2: ({ ids }: { ids: string[] }) => void ids.push('upgraded') } }),
    commands: {
      place({ ids }, _note: string, { now, random, addJob }): string {
        const id = `${now}-${random()}`
        ids.push(id)
        addJob('placed', id)
        return id
      },
      ruin(state, id: string) {
        state.ids = [id]
      },
    },
  })
}

const idsOf = ({ ids }: { ids: string[] }) => [...ids]
const small = { SEGMENT_BYTES: '64KiB', MAX_COMMAND_BYTES: '4KiB' }
const note = '.'.repeat(3000)

let stage: Stage
let wanted: string[]
let time: string
const at = (...names: string[]) => join(stage.processes.directory, ...names)
const run = (...args: string[]) => command(stage.processes.get('n1'), ...args)

before(async () => {
  stage = await Stage.start(3, { ...small, APPLY_BATCH_COMMANDS: '16' })
  const deploy = async (version: number) => {
    for (const id of ['n3', 'n2']) await stage.deploy(id, shop(version))
    return await stage.deploy('n1', shop(version))
  }
  const backUp = async () => assert.equal((await run('snapshot', at('backups'), '--keep', '9')).exitCode, 0)
  await mkdir(at('backups'))
  const first = await deploy(1)
  await first.place(note, patiently)
  await backUp()
  for (let count = 0; count < 60; count++) await first.place(note, patiently)
  const second = await deploy(2)
  await until('the upgrade', async () => (await second.read(idsOf, patiently)).includes('upgraded'))
  await second.place(note, { ...patiently, key: 'last' })
  wanted = await second.read(idsOf, patiently)
  await stage.jobs('placed', 62)
  const mark = async () => (await stage.client().propose('mark', patiently)).timestamp
  time = await mark()
  await until('a later time', async () => (await mark()) > time)
  await second.ruin('ruined', patiently)
  await backUp()
  for (const id of stage.ids) await stage.processes.kill(id)
  for (const id of stage.ids) await rename(stage.processes.get(id).dataDir, at(`old-${id}`))
})
after(() => stage.close())

async function refuses(pattern: RegExp, { backups = at('backups'), log = at('old-n1'), point = time }) {
  const { exitCode, error } = await run('restore', backups, '--log', log, '--until', point)
  assert.match(error, pattern)
  assert.match(error, /Nothing was changed/)
  assert.deepEqual([exitCode, existsSync(stage.processes.get('n1').dataDir)], [65, false])
}

async function copyOf(name: string, ending: string): Promise<readonly [string, ...string[]]> {
  await rm(at('copy'), { recursive: true, force: true })
  await cp(at(name), at('copy'), { recursive: true, filter: (path) => !/lock|reserve/.test(path.slice(at().length)) })
  const [first, ...others] = (await readdir(at('copy'))).filter((each) => each.endsWith(ending)).sort()
  assert.ok(first !== undefined, `${name} has a file that ends with ${ending}`)
  return [at('copy', first), ...others.map((other) => at('copy', other))]
}

async function damage(path: string): Promise<void> {
  const bytes = await readFile(path)
  await writeFile(path, bytes.fill(7, bytes.length - 40, bytes.length - 20))
}

describe('restore --until', () => {
  it('refuses a point outside the log with the range that is possible', async () => {
    await refuses(/reach from \S+ \(entry \d+\) through \S+ \(entry \d+\).*another member/, {
      point: '2099-01-01 00:00Z',
    })
    await refuses(/no backup from before that point.*reach from \S+ \(entry/, { point: '1' })
  })

  it('refuses a damaged segment, and a gap', async () => {
    const [segment] = await copyOf('old-n1', '.segment')
    await damage(segment)
    await refuses(/damaged at offset.*another member/, { log: at('copy') })
    await rm(segment)
    await refuses(/no backup from before that point.*reach from \S+ \(entry/, { log: at('copy') })
  })

  it('refuses a damaged backup, and one of another history with the same index and term', async () => {
    const [file] = await copyOf('backups', '.snapshot')
    const { metadata } = await verifySnapshot(nodeDisk, file, null)
    await damage(file)
    await refuses(/can be loaded.*reach from \S+ \(entry/, { backups: at('copy') })
    const history = metadata.history?.map((term) => ({ ...term, id: term.id + 1 })) ?? []
    await writeFile(file, encodeSnapshot({ ...metadata, history }, [], 'test').bytes)
    await refuses(/from another cluster/, { backups: file })
  })

  it('says what it keeps and loses, and writes a snapshot whose earlier state `verify` does not pass off', async () => {
    const { exitCode, error } = await run('restore', at('backups'), '--log', at('old-n1'), '--until', time)
    assert.equal(exitCode, 0, error)
    assert.match(error, new RegExp(`Keeps every write through ${time} \\(entry \\d+\\).*\nLoses every later`))
    const { dataDir } = stage.processes.get('n1')
    const file = join(dataDir, (await readdir(dataDir)).find((name) => name.endsWith('.snapshot')) ?? '')
    assert.match((await run('verify', file, '--state', at('state'))).error, /holds an earlier state/)
  })

  it('keeps the state with its commands as a backup when the node starts with APP_URL=none', async () => {
    const sidecar = stage.processes.get('n1')
    const { env } = sidecar
    const { APPLY_BATCH_COMMANDS: _, ...others } = env
    const [snapshot] = await copyOf('n1', '.snapshot')
    const bytes = await readFile(snapshot)
    Object.assign(sidecar, { env: { ...others, APP_URL: 'none', DATA_DIR: at('copy') } })
    stage.processes.start('n1')
    Object.assign(sidecar, { env })
    const path = await until('the state is kept', () => /is kept in (\S+), as a backup/.exec(sidecar.log.join(''))?.[1])
    await stage.processes.kill('n1')
    assert.ok(bytes.equals(await readFile(path)))
  })

  it('gives the state and the jobs of that time to instances that are ahead, and to an empty one', async () => {
    await stage.stop('n3')
    for (const id of stage.ids) stage.processes.start(id)
    await stage.allShow('three members', ({ members }) => members.length === 3)
    const instance = await stage.deploy('n3', shop(2))
    assert.deepEqual(await instance.read(idsOf, patiently), wanted)
    assert.equal(await instance.place(note, { ...patiently, key: 'last' }), wanted.at(-1))
    await stage.agrees()
    const next = await instance.place(note, patiently)
    assert.deepEqual(await stage.jobs('placed', 63), [...wanted.filter((id) => id !== 'upgraded'), next])
  })

  it('lets the old rules go only when no snapshot needs them for its commands', async () => {
    await stage.shows('n1', 'that old rules may go', ({ machine }) => machine?.oldRules?.mayBeDeleted)
    const { dataDir } = stage.processes.get('n1')
    const newest =
      (await readdir(dataDir))
        .filter((name) => name.endsWith('.snapshot'))
        .sort()
        .at(-1) ?? ''
    assert.equal((await run('verify', join(dataDir, newest), '--state', at('state'))).exitCode, 0)
  })
})
