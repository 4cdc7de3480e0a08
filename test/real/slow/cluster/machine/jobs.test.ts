// The jobs of a machine reach their queue exactly once, or wait in the outbox.

import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import { command } from '../../../../tools/cluster/command.ts'
import { Link, patiently, Stage } from '../../../../tools/cluster/machine/stage.ts'
import { notebook } from './notebook.ts'

let stage: Stage
let book: Awaited<ReturnType<typeof notebook.start>>

before(async () => {
  stage = await Stage.start()
  book = await stage.deploy('n1', notebook)
  await book.read(() => null, patiently)
})
after(() => stage.close())

const numbers = (count: number) => Array.from({ length: count }, (_, at) => at)

/** How many jobs have left the outbox, by the commands in the log. */
async function emptied(queue: string): Promise<number> {
  const moves = (await stage.commands()).map(Object).filter((each) => each.machine === 'moved' && each.queue === queue)
  return Math.max(0, ...moves.map(({ mark }) => mark.count))
}

describe('the outbox', () => {
  it('moves more jobs and more bytes than one transaction holds, in order', async () => {
    await book.post({ queue: 'many', jobs: numbers(300) })
    const large = numbers(6).map((at) => `${at}`.repeat(250_000))
    await Promise.all([large.slice(0, 3), large.slice(3)].map((jobs) => book.post({ queue: 'large', jobs })))
    assert.deepEqual(await stage.jobs('many', 300), numbers(300))
    await until(async () => (await emptied('large')) === 6)
    assert.equal(await stage.client().queue('large').count(), 6)
  })

  it('gives a job its options', async () => {
    const options = { id: 'a', name: 'mail', group: 'g', unique: 'u', priority: 3, delay: '1h', attempts: 2 }
    const durations = { minBackoff: '1s', maxBackoff: '1m', maxRun: '5m', keep: '1d' }
    await book.post({ queue: 'options', jobs: ['all'], options: { ...options, ...durations } })
    const { state, name, group, priority } = await until(() => stage.client().queue('options').get('a'))
    assert.deepEqual([state, name, group, priority], ['delayed', 'mail', 'g', 3])
  })

  it('fills a queue to its limit, delays only the jobs of that queue, and loses none', async () => {
    const queue = stage.client().queue('full')
    await queue.configure({ maxWaiting: 7 })
    await book.post({ queue: 'full', jobs: numbers(20) })
    await stage.reported(/^Cannot add a job to the queue full, so it waits in the outbox/)
    await book.post({ queue: 'roomy', jobs: ['passes'] })
    assert.deepEqual(await stage.jobs('roomy', 1), ['passes'])
    assert.deepEqual([await stage.jobs('full'), await emptied('full')], [numbers(7), 7])
    await queue.configure({ maxWaiting: 100 })
    assert.deepEqual(await stage.jobs('full', 20), numbers(20))
  })

  it('adds the first of two jobs with one id or one unique key, and the jobs after them', async () => {
    for (const [queue, options] of Object.entries({ ids: { id: 'same' }, unique: { unique: 'same' } })) {
      await book.post({ queue, jobs: ['first', 'second'], options })
      await book.post({ queue, jobs: ['third'] })
      assert.deepEqual(await stage.jobs(queue, 2), ['first', 'third'])
    }
  })

  it('adds no job again after a crash between the transaction and the emptying', async () => {
    const link = new Link()
    book = await stage.deploy('n1', notebook, { fetch: link.fetch })
    await book.post({ queue: 'crash', jobs: ['a'] }, patiently)
    await until(async () => (await emptied('crash')) === 1)
    link.drops = /"moved"/
    await book.post({ queue: 'crash', jobs: ['b', 'c'] })
    await stage.jobs('crash', 3)
    await stage.stop('n1')
    assert.equal(await emptied('crash'), 1)

    book = await stage.deploy('n1', notebook)
    await book.post({ queue: 'crash', jobs: ['d'] }, patiently)
    await until(async () => (await emptied('crash')) === 4)
    assert.deepEqual(await stage.jobs('crash'), ['a', 'b', 'c', 'd'])
  })

  for (const [queue, cause, damage] of [
    ['deleted', 'was deleted', (key: string) => stage.client().kv.delete(key)],
    ['changed', 'does not match', (key: string) => stage.client().kv.set(key, { count: 2, hash: 1 })],
    ['nulled', 'does not match', (key: string) => stage.client().kv.set(key, null)],
  ] as const)
    it(`moves and empties nothing when its mark is ${queue}, until the advice of the error is followed`, async () => {
      await book.post({ queue, jobs: ['a'] })
      await until(async () => (await emptied(queue)) === 1)
      await damage(`machine/outbox/${queue}`)
      await book.post({ queue, jobs: ['b', 'c'] })
      const { message } = await stage.reported(new RegExp(`the key machine/outbox/${queue} ${cause}`))
      assert.deepEqual([await stage.jobs(queue), await emptied(queue)], [['a'], 1])

      const [, key = '', value = ''] = /run: raft-sidecar set (\S+) '(.*)'$/.exec(message) ?? []
      const { exitCode, error } = await command(stage.processes.get('n1'), 'set', key, value)
      assert.equal(exitCode, 0, error)
      assert.deepEqual(await stage.jobs(queue, 3), ['a', 'b', 'c'])
    })

  it('loses no job when a backup is restored between the transaction and the emptying', async () => {
    const [link, queue, sidecar] = [new Link(), stage.client().queue('restored'), stage.processes.get('n1')]
    const file = join(stage.processes.directory, 'backup')
    book = await stage.deploy('n1', notebook, { fetch: link.fetch })
    await queue.configure({ maxWaiting: 1 })
    await book.post({ queue: 'restored', jobs: ['a', 'b', 'c'] }, patiently)
    await stage.reported(/^Cannot add a job to the queue restored/)
    assert.equal((await command(sidecar, 'snapshot', file)).exitCode, 0)
    link.drops = /"moved"/
    await queue.configure({ maxWaiting: 100 })
    await until(() => link.dropped.length > 0)

    await stage.processes.kill('n1')
    link.drops = null
    await rm(sidecar.dataDir, { recursive: true })
    assert.equal((await command(sidecar, 'restore', file, '--no-paused')).exitCode, 0)
    stage.processes.start('n1')
    await book.post({ queue: 'restored', jobs: ['d'] }, patiently)
    await queue.configure({ maxWaiting: 100 }, patiently)
    assert.deepEqual(await stage.jobs('restored', 4), ['a', 'b', 'c', 'd'])
  })
})
