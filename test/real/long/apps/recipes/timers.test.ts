// Runs the seat bookings of docs/webhooks/hooks.md beside real sidecars. Each timer that fires adds a mail, so the
// queue shows both promises: every timer fires once, and every job is added once.

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, describe, it, type TestContext } from 'node:test'
import { promisify } from 'node:util'
import { project } from '../../../../../scripts/build/compile.ts'
import type { Command } from '../../../../../scripts/harness/subprocess.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { printedBlocks, RecipeCluster } from '../../../../tools/apps/recipes/recipe-cluster.ts'
import { whyNoGo, whyNoPython } from '../../../../tools/apps/service-process.ts'
import { isSoak } from '../../../../tools/variants.ts'
import { HoldingProxy } from './holding-proxy.ts'

async function preparePython(): Promise<Command> {
  return ['python3', join(project, 'docs/examples/seats.py')]
}

async function prepareGo(directory: string): Promise<Command> {
  const [cwd, program] = [join(project, 'docs/examples/seats-go'), join(directory, 'seats')]
  await promisify(execFile)('go', ['build', '-buildvcs=false', '-o', program], { cwd })
  return [program]
}

const hold = (seat: string, seconds: number) => ({ type: 'hold', seat, user: 'ada', seconds })
const pay = (seat: string) => ({ type: 'pay', seat })
/** More than one transaction can take. */
const manySeats = Array.from({ length: 130 }, (_, at) => `S${String(at).padStart(3, '0')}`)

async function mailsOf({ raft }: RecipeCluster): Promise<readonly string[]> {
  const texts = []
  for await (const { data } of raft.queue<{ text: string }>('mails').list({ state: 'waiting' })) texts.push(data?.text)
  return texts as string[]
}

/** The outbox keeps its order. So once a last mail is in the queue, no earlier one can follow. */
async function assertMails(cluster: RecipeCluster, expected: readonly string[]): Promise<void> {
  await sell(cluster, 'last')
  await untilMail(cluster, 'last is paid')
  assert.deepEqual(await mailsOf(cluster), [...expected, 'last is paid'])
}

async function untilMail(cluster: RecipeCluster, text: string): Promise<void> {
  await until(`the mail "${text}"`, async () => (await mailsOf(cluster)).includes(text))
}

/** Returns the index of the payment. */
async function sell(cluster: RecipeCluster, seat: string): Promise<number> {
  assert.equal(await cluster.resultOf(hold(seat, 3600)), 'held')
  const { result, index } = await cluster.raft.propose(pay(seat))
  assert.equal(result, 'paid')
  return index
}

const languages = [
  ['Python', whyNoPython(), preparePython],
  ['Go', whyNoGo(), prepareGo],
] as const

for (const [language, skip, prepare] of languages) {
  describe(`the recipe for timers and an outbox in ${language}`, { skip }, () => {
    let directory: string
    let command: Command
    before(async () => {
      directory = await mkdtemp(join(tmpdir(), 'raft-sidecar-apps-'))
      command = await prepare(directory)
    })
    after(() => rm(directory, { recursive: true, force: true }))

    async function startOne(t: TestContext) {
      const cluster = await RecipeCluster.start(t, 1, command)
      const proxy = await HoldingProxy.start(t, cluster.processes.get('n1').apiUrl)
      cluster.startApplication('n1', proxy.url)
      async function restart(): Promise<void> {
        await cluster.killApplication('n1')
        cluster.startApplication('n1', proxy.url)
      }
      return { cluster, proxy, restart }
    }

    it('adds two jobs for the commands of the manual', async (t) => {
      const { cluster } = await startOne(t)
      assert.equal(await cluster.resultOf(null), 'invalid')
      await cluster.runShell(printedBlocks('docs/webhooks/hooks.md', 'sh')[0])
      await untilMail(cluster, 'A2 is released')
      await untilMail(cluster, 'A1 is paid')
      assert.equal((await mailsOf(cluster)).length, 2)
    })

    if (!isSoak && language !== 'Python') return

    it('writes only when a timer is due, and runs due timers in order before a command', async (t) => {
      const { cluster, proxy } = await startOne(t)
      for (const invalid of [null, [], Buffer.from('hold'), { type: 'hlod' }, hold('A', 0), hold('A'.repeat(201), 1)])
        assert.equal(await cluster.resultOf(invalid), 'invalid')
      assert.equal(await cluster.resultOf(hold('kept', 3600)), 'held')
      assert.equal(await cluster.resultOf(hold('A', 1)), 'held')
      await until('the command "moved"', () => proxy.writes.includes('moved'))
      assert.deepEqual(proxy.writes, ['tick', 'transaction', 'moved'])

      // Without a tick, only the payment can run these timers.
      const tick = proxy.hold('tick')
      const holds = [hold('B', 2), hold('D', 1), hold('C', 1)]
      const dueTimers = await Promise.all(
        holds.map(async (each) => {
          const { timestamp } = await cluster.raft.propose(each)
          return { seat: each.seat, atMs: Date.parse(timestamp) + each.seconds * 1000 }
        }),
      )
      dueTimers.sort((a, b) => a.atMs - b.atMs || a.seat.localeCompare(b.seat))
      const releaseTick = await tick
      await until('all three timers to be due', () => dueTimers.every(({ atMs }) => atMs < Date.now()))
      assert.equal(await cluster.resultOf(pay('B')), 'not held')
      assert.equal(await cluster.resultOf(hold('A', 3600)), 'held')
      await releaseTick()
      await cluster.killApplication('n1')
      cluster.startApplication('n1')
      await assertMails(cluster, ['A is released', ...dueTimers.map(({ seat }) => `${seat} is released`)])
      assert.equal(await cluster.resultOf(hold('A', 1)), 'taken')
    })

    it('adds each job once, at whichever step it is killed', async (t) => {
      const { cluster, proxy, restart } = await startOne(t)
      // This transaction arrives late, like that of an earlier leader.
      const [releaseLate] = await Promise.all([proxy.hold('transaction'), sell(cluster, 'A')])
      await restart()
      await until('the command "moved"', () => proxy.writes.includes('moved'))
      assert.match(await releaseLate(), /"succeeded":false/)

      const [, index] = await Promise.all([proxy.hold('moved'), sell(cluster, 'B')])
      assert.deepEqual(await mailsOf(cluster), ['A is paid', 'B is paid'])
      await cluster.assertReplays('n1', index)
      await Promise.all([proxy.hold('moved'), restart()])

      // The snapshot has a timer, a job that was added, and a job that was not.
      await sell(cluster, 'C')
      assert.equal(await cluster.resultOf(hold('D', 3600)), 'held')
      await cluster.compact()
      await restart()
      assert.deepEqual([await cluster.resultOf(pay('D')), await cluster.resultOf(hold('A', 1))], ['paid', 'taken'])
      await assertMails(cluster, ['A is paid', 'B is paid', 'C is paid', 'D is paid'])
      assert.ok(!proxy.writes.includes('tick'), 'no timer was due')
    })

    it('keeps its jobs while the queue is full, or the mark does not match', async (t) => {
      const { cluster } = await startOne(t)
      const mails = cluster.raft.queue('mails')
      await mails.configure({ maxWaiting: 1 })
      await sell(cluster, 'A')
      await untilMail(cluster, 'A is paid')
      await sell(cluster, 'B')
      await until('a report of the full queue', () => cluster.errors.includes('maxWaiting'))
      await cluster.raft.kv.delete('seats/mark')
      const report = /does not match the outbox, which begins after "(\w+)"/
      const [, mark] = await until('a report of the mark', () => report.exec(cluster.errors))
      await mails.configure({ maxWaiting: null })
      assert.deepEqual(await mailsOf(cluster), ['A is paid'])
      await cluster.raft.kv.set('seats/mark', mark)
      await assertMails(cluster, ['A is paid', 'B is paid'])
      cluster.errors = ''
    })

    it('fires each timer once on three instances, although the leader is killed and an instance restored', async (t) => {
      const cluster = await RecipeCluster.start(t, 3, command)
      for (const id of cluster.ids) cluster.startApplication(id)
      await sell(cluster, 'A')
      const { id } = await cluster.processes.leader()
      await cluster.raft.proposeBatch(manySeats.map((seat) => hold(seat, 1)))
      await Promise.all([cluster.processes.kill(id), cluster.killApplication(id)])
      await until('the mails of all timers', async () => (await cluster.raft.queue('mails').count()) > manySeats.length)
      cluster.processes.start(id)
      cluster.startApplication(id)
      await cluster.assertEqualInstances()

      await cluster.resultOf(hold('kept', 3600))
      await cluster.compact()
      await cluster.killApplication(id)
      cluster.startApplication(id)
      await cluster.assertEqualInstances()
      await assertMails(cluster, ['A is paid', ...manySeats.map((seat) => `${seat} is released`)])
    })
  })
}
