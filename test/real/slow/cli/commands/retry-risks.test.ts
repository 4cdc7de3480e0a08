// What `retry` and `job` say about a failure that may have been compensated, or whose work is done.

import assert from 'node:assert/strict'
import { it, type TestContext } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import { createClient, JobError, type Queue } from '../../../../../src/js/client/client.ts'
import { runAt } from '../../../../tools/cli/command-line.ts'
import { useNode } from '../../../../tools/cli/real-node.ts'

const { cluster, run, ok, items } = useNode()

/** Adds the job `w`, and waits until it has this state. */
async function work(t: TestContext, queue: string, state: string, handler: Parameters<Queue['work']>[0]) {
  const client = createClient({ url: cluster().get('n1').apiUrl, onError: () => {} })
  t.after(() => client.close())
  client.queue(queue).work(handler, { stopOnSignals: false, onError: () => {} })
  await ok('enqueue', queue, '1', '--id', 'w')
  await reached(queue, state)
}

function reached(queue: string, state: string) {
  return until(async () => (await items('jobs', queue, '--state', state))[0])
}

/** Retries a failed job that fails again: in a terminal that refuses, in one that agrees, and in scripts. */
async function assertRetryWarns(queue: string, id: string, risk: RegExp) {
  const version = async () => (await reached(queue, 'failed')).version
  const before = await version()
  assert.match(await ok('job', queue, id), risk)
  assert.match((await run('retry', queue, id, '--no-retry-risk')).stderr, /(undo that|that work)\. Nothing was changed/)
  for (const agrees of [false, true]) {
    const questions: string[] = []
    const { exitCode, stderr } = await runAt(cluster().get('n1').apiUrl, ['retry', queue, id], {
      async confirm(question) {
        questions.push(question)
        return agrees
      },
    })
    assert.match(questions.join(), risk)
    assert.deepEqual([exitCode === 0, stderr], [agrees, agrees ? '' : 'raft-sidecar: Nothing was changed\n'])
    assert.equal((await version()) !== before, agrees)
  }
  const plain = await run('retry', queue, id)
  assert.deepEqual([plain.exitCode, plain.stdout], [0, `1 job of ${queue} will be tried again\n`])
  assert.match(plain.stderr, risk)
  await version()
  const json = await run('retry', queue, id, '--json')
  assert.deepEqual([json.exitCode, json.stdout], [0, '{"count":1}\n'])
  assert.match(JSON.parse(json.stderr).warning, risk)
}

function failForGood(): never {
  throw new JobError('no', { retryIn: 'never' })
}

it('`retry` by id names the risk of a job with an `onFailure` job, and of no other', async (t) => {
  await ok('queue', 'undone', '--on-failure', 'refunds')
  await work(t, 'undone', 'failed', failForGood)
  await assertRetryWarns('undone', 'w', /onFailure has added a job/)
  await work(t, 'harmless', 'failed', failForGood)
  const confirm = () => assert.fail('Nothing is at stake')
  assert.equal((await runAt(cluster().get('n1').apiUrl, ['retry', 'harmless', 'w'], { confirm })).exitCode, 0)
  await reached('harmless', 'failed')
  assert.equal((await run('retry', 'harmless', 'w')).stderr, '')
})

it('`retry` by id names the risk of a child whose parent has used its failure, and `status` then drops it', async (t) => {
  const client = createClient({ url: cluster().get('n1').apiUrl, onError: () => {} })
  t.after(() => client.close())
  client.queue('parcels').work(failForGood, { stopOnSignals: false, onError: () => {} })
  await work(t, 'caught', 'delayed', async (_, { children, waitFor }) => {
    await children('ship', [{ queue: 'parcels', data: 1 }]).catch(() => {})
    await waitFor('closed', { timeout: '1d' })
  })
  const { id } = await reached('parcels', 'failed')
  await assertRetryWarns('parcels', id, /parent of this job has ended or has used its failure/)
  const shows = (state: string) =>
    until(async () => new RegExp(`^parcels +${state} `, 'm').test((await run('why')).stdout))
  await shows('FAILED JOBS')
  await ok('send', 'caught', 'w', 'closed')
  await shows('ok')
  assert.equal((await reached('parcels', 'failed')).isFailureUsed, true)
})

it('`job`, `retry` and `status` say that a retry repeats work whose result was refused, also for a parent', async (t) => {
  const client = createClient({ url: cluster().get('n1').apiUrl, onError: () => {} })
  t.after(() => client.close())
  const unsavable = () => new Set([1])
  await work(t, 'unsaved', 'failed', unsavable)
  await assertRetryWarns('unsaved', 'w', /The work of this job was done, and only its result was refused/)
  await reached('unsaved', 'failed')
  assert.doesNotMatch(await ok('job', 'unsaved', 'w'), /onFailure|undo/)
  assert.match((await run('retry', 'unsaved', '--all')).stderr, /Nothing was changed.* only the result was refused/)
  const advice = /No job of unsaved can be retried safely.* only its result was refused/
  await until(async () => advice.test((await run('why')).stdout.replace(/\s+/g, ' ')))

  client.queue('unsaved-parts').work(unsavable, { stopOnSignals: false, onError: () => {} })
  await work(t, 'above', 'failed', (_, { children }) => children('parts', [{ queue: 'unsaved-parts', data: 1 }]))
  await assertRetryWarns('above', 'w', /The work of a failed child of this job was done/)
})

it('every retry knows the risk of a job whose grandchild has an `onFailure` job', async (t) => {
  const client = createClient({ url: cluster().get('n1').apiUrl, onError: () => {} })
  t.after(() => client.close())
  const quietly = { slots: 10, stopOnSignals: false, onError: () => {} }
  await ok('queue', 'leaves', '--on-failure', 'refunds')
  for (const queue of ['leaves', 'plain-leaves']) client.queue(queue).work(failForGood, quietly)
  client.queue<string>('twigs').work(({ data }, { children }) => children('leaf', [{ queue: data, data }]), quietly)
  const trees = client.queue('trees')
  trees.work(({ data }, { children }) => children('twig', [{ queue: 'twigs', data }]), quietly)
  await trees.add('leaves', { id: 'refunded' })
  await assertRetryWarns('trees', 'refunded', /For a failed child of this job, onFailure has added a job/)
  await trees.add('plain-leaves', { id: 'plain' })
  await until(async () => (await trees.info()).failed === 2)
  await trees.configure({ paused: true })

  const declined = await runAt(cluster().get('n1').apiUrl, ['retry', 'trees', '--all'], { confirm: async () => false })
  assert.match(declined.stderr, /Nothing was changed.*--no-retry-risk/)
  assert.deepEqual(await items('retry', 'trees', '--all', '--no-retry-risk'), [{ count: 1 }])
  assert.equal((await trees.get('refunded'))?.state, 'failed')
  const script = await run('retry', 'trees', '--all', '--no-has-failure-job')
  assert.match(script.stderr, /Nothing was changed. For 1 job of trees.*--no-retry-risk/)
  await assert.rejects(trees.retryAll(), { code: 'retry-risk' })
  assert.equal((await trees.get('refunded'))?.state, 'failed')
})

it('`retry --all` retries the risky jobs and the others after a yes', async (t) => {
  await work(t, 'mixed', 'failed', failForGood)
  await ok('queue', 'mixed', '--on-failure', 'refunds')
  await ok('enqueue', 'mixed', '2')
  await until(async () => (await items('jobs', 'mixed', '--state', 'failed')).length === 2)
  const { stdout } = await runAt(cluster().get('n1').apiUrl, ['retry', 'mixed', '--all'], { confirm: async () => true })
  assert.match(stdout, /^2 jobs of mixed will be tried again. For 1 of them/)
})

it('deleting a refunded child does not make the retry of its parent safe', async (t) => {
  const client = createClient({ url: cluster().get('n1').apiUrl, onError: () => {} })
  t.after(() => client.close())
  await ok('queue', 'settled', '--on-failure', 'refunds')
  client.queue('settled').work(failForGood, { stopOnSignals: false, onError: () => {} })
  await work(t, 'bereft', 'failed', (_, { children }) => children('pay', [{ queue: 'settled', data: 1 }]))
  await ok('cancel', 'settled', '--state', 'failed')
  assert.deepEqual(await items('jobs', 'settled'), [])
  assert.deepEqual(await items('retry', 'bereft', '--all', '--no-retry-risk'), [{ count: 0 }])
})

it('`cancel` says that children and a failed step may have taken effect', async (t) => {
  await work(t, 'with-child', 'blocked', (_, { children }) => children('pay', [{ queue: 'unworked', data: 1 }]))
  await work(t, 'in-backoff', 'delayed', (_, { step }) =>
    step('pay', () => assert.fail('The answer is lost'), { attempts: 2, minBackoff: '1h' }),
  )
  for (const queue of ['with-child', 'in-backoff'])
    assert.match(await ok('cancel', queue, 'w'), /may have taken effect/)
})

it('`job` names the `onFailure` job of the last failure, with its state', async (t) => {
  const client = createClient({ url: cluster().get('n1').apiUrl, onError: () => {} })
  t.after(() => client.close())
  const [queue, letters] = [client.queue('linked'), client.queue<{ id: string }>('letters')]
  await queue.configure({ onFailure: { queue: 'letters' } })
  queue.work(failForGood, { slots: 10, stopOnSignals: false, onError: () => {} })
  const ids = ['a', 'A', 'say "\\n" Müller', 'x'.repeat(190), 'x'.repeat(200)]
  for (const id of ids) await queue.add({ id: 'a' }, { id })
  await until(async () => (await letters.info()).waiting === ids.length)
  for await (const { id, data } of letters.list())
    assert.match(
      await ok('job', 'linked', String(data?.id)),
      new RegExp(`^Failure job +${id} of letters, waiting$`, 'm'),
    )

  const failureJob = async () => (await items('job', 'linked', 'a'))[0].failureJob
  const first = await failureJob()
  await queue.retry('a')
  await until(async () => (await letters.info()).waiting > ids.length)
  letters.work(() => {}, { stopOnSignals: false })
  await until(async () => (await letters.info()).done > ids.length)
  const second = await failureJob()
  assert.deepEqual([second.id === first.id, second.state], [false, 'done'])
  await letters.remove(second.id)
  assert.match(await ok('job', 'linked', 'a'), /^Failure job +not found/m)
})
