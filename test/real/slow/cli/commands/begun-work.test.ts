// What `cancel`, `edit` and `delete-queue` say before they forget or repeat the work of a job.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, request } from 'node:http'
import type { AddressInfo } from 'node:net'
import { it, type TestContext } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import { cliExitCodes } from '../../../../../src/cli/exit-codes.ts'
import { createClient, JobError, type Queue } from '../../../../../src/js/client/client.ts'
import { runAt } from '../../../../tools/cli/command-line.ts'
import { useNode } from '../../../../tools/cli/real-node.ts'

const { cluster, run } = useNode()
const url = () => cluster().get('n1').apiUrl
type Handler = Parameters<Queue['work']>[0]
let queues = 0

/** Returns a new queue whose job `w` has begun its handler, and has this state. */
async function queueWith(t: TestContext, state: string, handler: Handler) {
  const client = createClient({ url: url(), onError: () => {} })
  const queue = client.queue(`q${++queues}`)
  t.after(async () => {
    await queue.delete()
    await client.close()
  })
  queue.work(handler, { stopOnSignals: false, onError: () => {} })
  await queue.add(1, { id: 'w', group: 'g' })
  await until(async () => {
    const job = await queue.get('w')
    return job?.state === state && (handler !== charging || job.workflowVersion === 1)
  })
  return queue
}

function failForGood(): never {
  throw new JobError('no', { retryIn: 'never' })
}

const charging: Handler = (_, { step, signal }) => step('charge', () => once(signal, 'abort'))
const owingRefund: Handler = async (_, { step }) => {
  await step('charge', () => {})
  await step('ship', failForGood, { attempts: 1 }).catch(() => step('refund', failForGood, { attempts: 1 }))
}
const inBackoff: Handler = (_, { step }) => step('pay', () => assert.fail(), { attempts: 2, minBackoff: '1h' })

const argsOf = (line: string, { name }: Queue) => line.replaceAll('QUEUE', name).split(' ')
const versionIn = async (queue: Queue) => (await queue.get('w'))?.version

/** Runs the command in a terminal that refuses, and in one that agrees. */
async function assertAsks(queue: Queue, line: string, risk: RegExp) {
  const before = await versionIn(queue)
  for (const agrees of [false, true]) {
    const questions: string[] = []
    const { exitCode, stderr } = await runAt(url(), argsOf(line, queue), {
      async confirm(question) {
        questions.push(question)
        return agrees
      },
    })
    assert.equal(questions.length, 1)
    assert.match(questions.join(), risk)
    assert.match(stderr, agrees ? /^$/ : /^raft-sidecar: Nothing was changed/)
    assert.deepEqual([exitCode === 0, (await versionIn(queue)) !== before], [agrees, agrees])
  }
}

/** Runs the command in terminals and in scripts. `output` is that of 0.10. */
async function assertWarns(create: () => Promise<Queue>, line: string, risk: RegExp, output: RegExp, json: object) {
  await assertAsks(await create(), line, risk)
  const plain = await run(...argsOf(line, await create()))
  assert.equal(plain.exitCode, 0)
  assert.match(plain.stdout, output)
  assert.match(plain.stderr, /^Warning: .*\n$/)
  assert.match(plain.stderr, risk)
  const queue = await create()
  const script = await run(...argsOf(line, queue), '--json')
  assert.deepEqual([script.exitCode, JSON.parse(script.stdout.replace(queue.name, 'QUEUE'))], [0, json])
  assert.match(JSON.parse(script.stderr).warning, risk)
}

it('`cancel` warns during the first step', async (t) => {
  const create = () => queueWith(t, 'running', charging)
  const one = /^Cancelled the running job w of \w+\n$/
  await assertWarns(create, 'cancel QUEUE w', /is running, and its work .* may take effect/, one, { existed: true })
  const many = /^Cancelled 1 job of \w+\n$/
  await assertWarns(create, 'cancel QUEUE --group g', /1 job has begun work.*Cancelling undoes/, many, { count: 1 })
})

it('`cancel` counts a job whose only step has failed', async (t) => {
  const create = () => queueWith(t, 'delayed', inBackoff)
  const output = /^Cancelled 1 delayed job of \w+\n$/
  await assertWarns(create, 'cancel QUEUE --state delayed', /1 job has begun work/, output, { count: 1 })
})

it('every deletion of a failed workflow says that its refund may be owed', async (t) => {
  const create = () => queueWith(t, 'failed', owingRefund)
  const steps = /stay done: charge\. .*taken effect: (ship and refund|refund and ship)\. .*such as a refund, never runs/
  await assertWarns(create, 'cancel QUEUE w', steps, /^Deleted the failed job w of \w+\n$/, { existed: true })
  const risk = /1 job has begun work.*such as a refund, never runs/
  await assertWarns(create, 'cancel QUEUE --state failed', risk, /^Deleted 1 failed job of \w+\n$/, { count: 1 })
  await assertWarns(create, 'delete-queue QUEUE --confirm QUEUE', risk, /^Deleted the queue/, { existed: true })
  assert.match(
    (await run('delete-queue', (await create()).name)).stderr,
    /1 job has begun work.*such as a refund, never runs.*To delete it anyway, add --confirm/,
  )
})

it('`edit --data` names the steps that run again, and starts the job over after a yes', async (t) => {
  const queue = await queueWith(t, 'failed', owingRefund)
  const risk = /may run again: charge, (ship and refund|refund and ship)\. .*never run.*idempotency key.*with a new id/
  await assertAsks(queue, 'edit QUEUE w --data 2', risk)
  const job = await queue.get('w')
  assert.deepEqual([job?.data, job?.meta], [2, undefined])
})

it('`edit --data` in a script refuses to start a job over, and names the flags', async (t) => {
  const withSteps = await queueWith(t, 'failed', owingRefund)
  // Only the node counts the end of a sleep as a saved step.
  const withSleep = await queueWith(t, 'failed', failForGood)
  await withSleep.update('w', { meta: { 'step:nap': { until: '2020-01-01T00:00:00.000Z' } } })
  for (const queue of [withSteps, withSleep]) {
    const before = await versionIn(queue)
    const { exitCode, stderr } = await run('edit', queue.name, 'w', '--data', '2', '--json')
    assert.match(stderr, /"job-has-steps".*Nothing was changed.*add --keep-steps\. .*add --no-keep-steps/)
    assert.deepEqual([exitCode, await versionIn(queue)], [cliExitCodes.refused, before])
  }
})

it('`edit --data -` asks before it reads the terminal to its end', async (t) => {
  const queue = await queueWith(t, 'failed', owingRefund)
  const order: string[] = []
  await runAt(url(), ['edit', queue.name, 'w', '--data', '-'], {
    confirm: async () => order.push('asked') > 0,
    stdin: (async function* () {
      order.push('read')
      yield Buffer.from('2')
    })(),
  })
  assert.deepEqual([order, (await queue.get('w'))?.data], [['asked', 'read'], 2])
})

it('`cancel` does not delete a job that has failed while the question was open', async (t) => {
  const queue = await queueWith(t, 'delayed', inBackoff)
  const { stderr } = await runAt(url(), ['cancel', queue.name, 'w'], {
    async confirm() {
      await queue.update('w', { delay: 0 })
      return await until(async () => (await queue.get('w'))?.state === 'failed')
    },
  })
  assert.match(stderr, /Nothing was changed, because the job is now failed/)
  assert.equal((await queue.get('w'))?.state, 'failed')
})

it('a change that loses no work, or has a flag for that, neither asks nor warns', async (t) => {
  const plain = () => queueWith(t, 'failed', failForGood)
  const pausing = () => queueWith(t, 'delayed', () => Promise.reject(new JobError('later', { retryIn: '1h' })))
  const done = () => queueWith(t, 'done', (_, { step }) => step('charge', () => {}))
  const owing = () => queueWith(t, 'failed', owingRefund)
  for (const [create, line] of [
    [plain, 'cancel QUEUE w'],
    [plain, 'cancel QUEUE --state failed'],
    [plain, 'edit QUEUE w --data 2'],
    [plain, 'delete-queue QUEUE --confirm QUEUE'],
    [pausing, 'cancel QUEUE w'],
    [pausing, 'cancel QUEUE --group g'],
    [done, 'cancel QUEUE w'],
    [done, 'cancel QUEUE --state done'],
    [owing, 'cancel QUEUE --group g'],
    [owing, 'edit QUEUE w --data 2 --keep-steps'],
    [owing, 'edit QUEUE w --data 2 --no-keep-steps'],
  ] as const) {
    for (const confirm of [null, () => assert.fail(line)]) {
      const args = argsOf(line, await create())
      const { exitCode, stderr } = await runAt(url(), args, { confirm })
      assert.deepEqual([line, exitCode, stderr], [line, 0, ''])
    }
  }
})

/** Starts a proxy to the node, and returns its URL. A listing of jobs gets no answer unless `passes` returns true. */
async function proxyFor(t: TestContext, passes: (query: URLSearchParams) => boolean): Promise<string> {
  const proxy = createServer((asked, answer) => {
    const { method, headers } = asked
    const target = new URL(asked.url as string, url())
    if (method === 'GET' && target.pathname.startsWith('/v1/jobs/') && !passes(target.searchParams))
      return void answer.destroy()
    const forwarded = request(target, { method, headers }, (response) =>
      response.pipe(answer.writeHead(response.statusCode as number, response.headers)),
    )
    asked.pipe(forwarded)
  })
  t.after(() => proxy.close().closeAllConnections())
  await once(proxy.listen(0, '127.0.0.1'), 'listening')
  return `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`
}

it('a warning reads only one page of large jobs', async (t) => {
  const client = createClient({ url: url() })
  t.after(() => client.close())
  for (let added = 0; added < 12; added++) await client.queue('large').add('x'.repeat(500_000))
  const laterPages: string[] = []
  const proxy = await proxyFor(t, (query) => laterPages.push(...query.getAll('after')) >= 0)
  const outcome = await runAt(proxy, ['cancel', 'large', '--state', 'waiting'])
  assert.deepEqual(outcome, { exitCode: 0, stdout: 'Cancelled 12 waiting jobs of large\n', stderr: '' })
  assert.deepEqual(laterPages, [])
})

it('`cancel` and `delete-queue` warn and succeed when the jobs cannot be read', async (t) => {
  const proxy = await proxyFor(t, () => false)
  for (const line of ['cancel unread --state waiting', 'delete-queue unread --confirm unread']) {
    await run('enqueue', 'unread', '1')
    const { exitCode, stdout, stderr } = await runAt(proxy, [...line.split(' '), '--timeout', '2s'])
    assert.match(stderr, /^Warning: The node could not check whether these jobs have begun work\./)
    assert.match(stdout, /^(Cancelled 1 waiting job|Deleted the queue)/)
    assert.equal(exitCode, 0)
  }
})
