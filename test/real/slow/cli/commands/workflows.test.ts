// Workflows on the command line: `send`, and what `job`, `jobs`, `edit` and `run-now` say and do for them.

import assert from 'node:assert/strict'
import { Readable } from 'node:stream'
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

function piped(input: string | Buffer, ...args: string[]) {
  return runAt(cluster().get('n1').apiUrl, args, { stdin: Readable.from([Buffer.from(input)]) })
}

it('`send` says whether its message counts, and `job` and `jobs` show the wait', async (t) => {
  await work(t, 'orders', 'delayed', async (_, { step, sleep, waitFor }) => {
    await step('charge', () => 'ch_1')
    await sleep('rest', '0s')
    return waitFor('paid', { timeout: '2d1h' })
  })
  await until(async () => /WAITS .*\n.* waits for paid, 2 days left /.test(await ok('jobs', 'orders')))
  const waiting = await ok('job', 'orders', 'w')
  assert.match(waiting, /^Now +waits for paid, 2 days left$/m)
  assert.match(
    waiting,
    /^Step +charge +done +\S+Z +\S+s +"ch_1"\nSleep +rest +done +\S+Z +0ms\nWait +paid +waiting .* until \S+Z$/m,
  )
  assert.match(await ok('send', 'orders', 'w', 'paid', '{"cents":9.90}'), /^accepted: /)
  assert.match(await ok('send', 'orders', 'w', 'paid', '2'), /^duplicate: /)
  await reached('orders', 'done')
  const done = await ok('job', 'orders', 'w')
  assert.match(done, /^Wait +paid +done .*\nMessage +paid +sent .*\{"cents":9\.90\}$/m)
  assert.doesNotMatch(done, /^Meta|until/m)
  assert.doesNotMatch(await ok('jobs', 'orders'), /WAITS/)
  const late = await run('send', 'orders', 'w', 'packed')
  assert.deepEqual([late.exitCode, late.stdout.split(':')[0]], [1, 'late'])
  assert.equal((await run('send', 'orders', 'unknown', 'paid')).exitCode, 4)
})

it('`send` takes a value as shells and Windows give it, and refuses one that would use up the name', async () => {
  await ok('enqueue', 'values', '1', '--id', 'w')
  const send = ['send', 'values', 'w']
  assert.match(await ok(...send, 'none'), /without a value/)
  await ok(...send, 'text', 'Zoë')
  await ok(...send, 'negative', '-5')
  await ok(...send, 'empty', '""')
  await piped('\uFEFF{\r\n  "a": 1\r\n}\r\n', ...send, 'windows', '-')
  await piped('yes\r\n', ...send, 'line', '-')
  const refusals = [
    [await run(...send, 'wrong', '{a:1}'), /is not JSON/],
    [await run(...send, 'wrong', "'{a:1}'"), /single quotes/],
    [await run(...send, 'wrong', ''), /is empty/],
    [await run(...send, '{"a":1}'), /give the name first/],
    [await piped('\n', ...send, 'wrong', '-'), /is empty/],
    [await piped(Buffer.from('\uFEFF{}', 'utf16le'), ...send, 'wrong', '-'), /not UTF-8/],
  ] as const
  for (const [{ exitCode, stderr }, reason] of refusals)
    assert.deepEqual([exitCode, reason.test(stderr)], [2, true], stderr)
  const [{ meta }] = await items('job', 'values', 'w')
  assert.deepEqual(
    Object.values(meta).map((message) => Object(message).value),
    [null, 'Zoë', -5, '', { a: 1 }, 'yes'],
  )
})

it('a failing step is named, and `edit --keep-steps` lets it pass without repeating the others', async (t) => {
  let charges = 0
  await work(t, 'parcels', 'delayed', async ({ data }, { step }) => {
    await step('charge', () => ++charges)
    const ship = () => (data === 1 ? Promise.reject(new Error('No such street')) : 'shipped')
    return step('ship', ship, { attempts: 2, minBackoff: '1h' })
  })
  assert.match(await ok('jobs', 'parcels'), /retries ship, \d+ minutes left +step ship: No such street$/m)
  assert.match(await ok('run-now', 'parcels', 'w'), /due now\. This ends the backoff of its step "ship"$/m)
  await reached('parcels', 'failed')
  assert.match(await ok('jobs', 'parcels'), / step ship: .*No such street/)
  assert.match(
    await ok('job', 'parcels', 'w'),
    /^Failed step +ship$.*^Step +ship +failed [^\n]*2 attempts, [^\n]*No such street/ms,
  )
  assert.equal((await run('edit', 'parcels', 'w', '--keep-steps')).exitCode, 2)
  await ok('edit', 'parcels', 'w', '--data', '2', '--keep-steps')
  await ok('retry', 'parcels', 'w')
  assert.deepEqual([(await reached('parcels', 'done')).result, charges], ['shipped', 1])
})

it('`edit --no-keep-steps` names the steps that run again', async (t) => {
  await work(t, 'again', 'delayed', async (_, { step, sleep }) => {
    await step('charge', () => 1)
    await sleep('rest', '1d')
  })
  assert.match(await ok('edit', 'again', 'w', '--data', '2', '--no-keep-steps'), /steps run again: charge$/m)
})

it('`run-now` says that a wait for a message times out', async (t) => {
  await work(t, 'hurried', 'delayed', async (_, { waitFor }) => (await waitFor('paid', { timeout: '1d' })) ?? 'none')
  assert.match(await ok('run-now', 'hurried', 'w'), /Its wait for the message "paid" has timed out$/m)
  assert.equal((await reached('hurried', 'done')).result, 'none')
})

it('`retry --all` asks a person about jobs with an `onFailure` job, and refuses a script without a flag', async (t) => {
  await ok('queue', 'refunded', '--on-failure', 'refunds')
  await work(t, 'refunded', 'failed', () => {
    throw new JobError('no', { retryIn: 'never' })
  })
  const questions: string[] = []
  const answered = (agrees: boolean, ...flags: string[]) =>
    runAt(cluster().get('n1').apiUrl, ['retry', 'refunded', '--all', ...flags], {
      async confirm(question) {
        questions.push(question)
        return agrees
      },
    })
  assert.match((await answered(false)).stderr, /Nothing was changed.*--no-retry-risk/)
  assert.match(
    (await answered(false, '--no-has-failure-job')).stdout,
    /^0 jobs of refunded.*`raft-sidecar jobs refunded --has-failure-job` lists/,
  )
  assert.deepEqual(questions, [
    'For 1 job of refunded, a retry is risky. It repeats work that was done if only the result was refused. It does not undo what onFailure or a parent has done since, such as a refund. Continue?',
  ])
  assert.match((await answered(true)).stdout, /For 1 of them, onFailure has added a job/)
  await reached('refunded', 'failed')
  const script = await run('retry', 'refunded', '--all', '--json')
  assert.notEqual(script.exitCode, 0)
  assert.match(script.stderr, /"retry-risk".*Nothing was changed.*add --no-retry-risk\. .*add --retry-risk/)
  assert.deepEqual(await items('retry', 'refunded', '--all', '--retry-risk'), [{ count: 1, withFailureJob: 1 }])
})

it('`run-now --all` asks a person before a wait for a message times out, and tells a script the count', async (t) => {
  await work(
    t,
    'all',
    'delayed',
    async ({ id }, { waitFor }) => id === 'w' && (await waitFor('paid', { timeout: '1d' })),
  )
  await ok('enqueue', 'all', '2', '--delay', '1d')
  const questions: string[] = []
  const answered = (agrees: boolean, ...flags: string[]) =>
    runAt(cluster().get('n1').apiUrl, ['run-now', 'all', '--all', ...flags], {
      async confirm(question) {
        questions.push(question)
        return agrees
      },
    })
  assert.match((await answered(false)).stderr, /Nothing was changed.*--no-waits-for-message/)
  assert.equal((await answered(false, '--no-waits-for-message')).stdout, 'Made 1 job of all due now\n')
  assert.deepEqual(questions, ['This can time out the wait for a message in 1 job of all. Continue?'])
  assert.match((await answered(true)).stdout, /1 of them waited for a message/)
  await work(t, 'script', 'delayed', (_, { waitFor }) => waitFor('paid', { timeout: '1d' }))
  assert.deepEqual(await items('run-now', 'script', '--all'), [{ count: 1, messageWaits: 1 }])
})

it('`cancel` names the finished steps of one job, and counts such jobs among many', async (t) => {
  await work(t, 'dropped', 'delayed', async ({ id }, { step, sleep, waitFor }) => {
    if (id !== 'rested') await step('charge', () => ({ until: 'x'.repeat(id === 'long' ? 500 : 1) }))
    await sleep('rest', '0s')
    await waitFor('paid', { timeout: '1d' })
  })
  for (const id of ['rested', 'long', 'short']) await ok('enqueue', 'dropped', '1', '--id', id)
  await ok('enqueue', 'dropped', '1', '--name', 'named')
  await until(async () => (await items('jobs', 'dropped', '--state', 'delayed', '--waits-for-message')).length === 5)
  assert.match(await ok('cancel', 'dropped', 'w'), /^These finished steps stay done: charge\. .*neither a catch/m)
  assert.deepEqual(await items('cancel', 'dropped', '--name', 'named'), [{ count: 1, withFinishedSteps: 1 }])
  assert.match(await ok('cancel', 'dropped', '--state', 'delayed'), /^Cancelled 3 .*\n2 jobs had finished steps/)
  assert.doesNotMatch(await ok('cancel', 'dropped', '--state', 'cancelled'), /steps/)
})
