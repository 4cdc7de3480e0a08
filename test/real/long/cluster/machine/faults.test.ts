// Three real instances live through kills, a stop of everything, a restore and `recover`. After each, every timer has
// fired once, every job was added once, and the digests agree. The seed fixes the kills, but not their timing.

import assert from 'node:assert/strict'
import { rename } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { testSeed } from '../../../../../scripts/harness/test-seed.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { command } from '../../../../tools/cluster/command.ts'
import { patiently, Stage } from '../../../../tools/cluster/machine/stage.ts'
import { Random } from '../../../../tools/random.ts'
import { orInSoak } from '../../../../tools/variants.ts'
import type { Order } from './shop.ts'
import { Customers, Shops } from './shops.ts'

const seed = Number(process.env.SEED ?? testSeed)
const random = new Random(seed)
const often = { SNAPSHOT_THRESHOLD: '40', MAX_LOG_ENTRIES: '20', SEGMENT_BYTES: '64KiB', MAX_COMMAND_BYTES: '4KiB' }

let stage: Stage
let shops: Shops
let customers: Customers
/** The lines in which a sidecar has logged a difference. A finding may end before the test asks for the status. */
const differences: string[] = []

describe(`three instances of a machine (SEED=${seed})`, () => {
  before(async () => {
    stage = await Stage.start(3, often)
    shops = await Shops.prepare(stage)
    customers = new Customers(shops, stage.ids, new Random(seed + 1))
    for (const id of stage.ids) {
      watchLog(id)
      shops.start(id)
    }
  })

  after(async () => {
    await Promise.all([customers.stop(), ...stage.ids.map((id) => shops.kill(id))])
    await stage.close()
  })

  const turns = orInSoak(8, 20)
  it(`do everything once through ${turns} kills of sidecars and applications under load`, async (t) => {
    customers.start()
    for (const id of stage.ids) await customers.served(1, id)
    for (let turn = 0; turn < turns; turn++) {
      const [hitsLeader, anyNode, waitsForIt] = [random.chance(0.5), random.pick(stage.ids), random.chance(0.7)]
      const kills = random.pick([[killSidecar], [killShop], [killSidecar, killShop]])
      const id = hitsLeader ? (await stage.processes.leader()).id : anyNode
      await Promise.all(kills.map((kill) => kill(id)))
      await customers.served(1 + random.integer(20))
      start(id)
      if (waitsForIt) await customers.served(1, id)
    }
    t.diagnostic(await verify())
  })

  it('do everything once through a kill of all processes, after which they restore their snapshots', async (t) => {
    customers.start()
    await customers.served(30)
    for (const id of stage.ids) await stage.shows(id, 'a shortened log', ({ firstIndex }) => firstIndex > 20)
    await Promise.all(stage.ids.flatMap((id) => [killSidecar(id), killShop(id)]))
    for (const id of stage.ids) start(id)
    for (const id of stage.ids) await customers.served(5, id)
    t.diagnostic(await verify())
  })

  it('do everything once after the restore of a backup with waiting jobs and pending timers', async (t) => {
    await holdBack()
    await customers.stop()
    const saved = await shops.call<Order[]>('n2', 'read')
    const file = join(stage.processes.directory, 'backup')
    await run('n2', 'snapshot', file)
    assert.ok((await stage.jobs('placed')).length < saved.length, 'jobs wait in the outbox')
    assert.ok(
      saved.some(({ expired }) => expired.length === 0),
      'timers are pending',
    )

    // The old cluster runs those timers and moves those jobs. Two of its applications stay, and are ahead afterwards.
    await release('n1')
    customers.start()
    await customers.served(10)
    await verify()
    await Promise.all([...stage.ids.map(loseData), killShop('n3')])
    await run('n1', 'restore', file, '--no-paused')
    await rejoin()
    for (const id of stage.ids) assert.deepEqual(await shops.call(id, 'read'), saved)
    forgetAnswersBeyond(saved)

    await release('n1')
    customers.start()
    await customers.served(20)
    t.diagnostic(await verify())
  })

  it('do everything once after recover from one machine, with waiting jobs and pending timers', async (t) => {
    await holdBack()
    const known = await shops.call<Order[]>('n3', 'read')
    await Promise.all([...stage.ids.map(loseData), killShop('n1'), killShop('n2')])
    const stopped = customers.stop()
    const { dataDir } = stage.processes.get('n3')
    await run('n3', 'recover', `${dataDir}.${losses.get('n3')}`, dataDir, '--accept-loss')
    await rejoin()
    await stopped
    const recovered = await shops.call<Order[]>('n3', 'read')
    assert.deepEqual(recovered.slice(0, known.length), known)
    forgetAnswersBeyond(recovered)

    await release('n3')
    customers.start()
    await customers.served(20)
    t.diagnostic(await verify())
  })
})

const killSidecar = (id: string) => stage.processes.kill(id)
const killShop = (id: string) => shops.kill(id)

/** Starts the processes of this machine that do not run. */
function start(id: string): void {
  shops.start(id)
  if (stage.processes.get(id).child !== null) return
  stage.processes.start(id)
  watchLog(id)
}

function watchLog(id: string): void {
  const { child } = stage.processes.get(id)
  for (const stream of [child?.stdout, child?.stderr])
    stream?.on('data', (chunk) =>
      differences.push(...(`${chunk}`.match(/.*(differs|differently|set aside|is not known to differ).*/g) ?? [])),
    )
}

async function run(id: string, ...args: readonly string[]): Promise<void> {
  const { exitCode, out, error } = await command(stage.processes.get(id), ...args)
  assert.equal(exitCode, 0, out + error)
}

/** Counts how often each sidecar has lost its data. */
const losses = new Map<string, number>()

async function loseData(id: string): Promise<void> {
  const { dataDir } = stage.processes.get(id)
  await killSidecar(id)
  losses.set(id, (losses.get(id) ?? 0) + 1)
  await rename(dataDir, `${dataDir}.${losses.get(id)}`)
}

async function rejoin(): Promise<void> {
  for (const id of stage.ids) start(id)
  for (const id of stage.ids)
    await stage.shows(id, 'three voters', ({ members }) => members.filter(({ role }) => role === 'voter').length === 3)
}

/** Starts the customers, and lets their timers and most of their jobs wait. */
async function holdBack(): Promise<void> {
  const queue = stage.client().queue('placed')
  await queue.configure({ maxWaiting: (await queue.count(patiently)) + 3 }, patiently)
  await shops.call('n1', 'freeze', true)
  customers.start()
  await customers.served(20)
}

async function release(id: string): Promise<void> {
  await stage.client(id).queue('placed').configure({ maxWaiting: 1_000_000 }, patiently)
  await shops.call(id, 'freeze', false)
}

/** The operator has accepted the loss of later orders. */
function forgetAnswersBeyond(kept: readonly Order[]): void {
  const ids = new Set(kept.map(({ id }) => id))
  for (const id of customers.answers.keys()) if (!ids.has(id)) customers.answers.delete(id)
}

/** Stops the customers, waits for all timers and jobs, and checks them. Returns a summary. */
async function verify(): Promise<string> {
  await customers.stop()
  const orders = await until('every timer to fire', async () => {
    const all = await shops.call<Order[]>('n1', 'read')
    return all.every(({ expired }) => expired.length > 0) && all
  })
  const wrong = orders.filter(({ placed, expired, isEarly }) => placed.length !== 1 || expired.length !== 1 || isEarly)
  assert.deepEqual(wrong, [])
  const draws = new Map(orders.map(({ id, placed }) => [id, placed[0]]))
  for (const [id, answer] of customers.answers) assert.equal(draws.get(id), answer, `the answer to ${id}`)
  assert.equal(new Set(draws.values()).size, orders.length)

  for (const queue of ['placed', 'expired'] as const) {
    const expected = orders.map((order) => `${order.id} ${order[queue][0]}`)
    assert.deepEqual((await stage.jobs(queue, orders.length)).sort(), expected.sort())
  }
  for (const id of stage.ids) assert.deepEqual(await shops.call(id, 'read'), orders)
  await stage.agrees()
  for (const id of stage.ids) {
    const { machine, members } = await stage.shows(id, 'its status', () => true)
    const { pastDifference, dissent, comparison } = members.find(({ self }) => self)?.report?.instance ?? {}
    assert.deepEqual([machine?.findings, pastDifference, dissent], [[], null, null], id)
    assert.match(`${comparison}`, /^(on|no-results)$/)
  }
  assert.deepEqual([...differences, ...shops.surprises, ...stage.processes.surprises], [])
  return `${orders.length} timers, ${2 * orders.length} jobs`
}
