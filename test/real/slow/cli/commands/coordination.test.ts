// The commands for jobs, schedules and transactions, with a real node.

import assert from 'node:assert/strict'
import { Readable } from 'node:stream'
import { it } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import { createClient } from '../../../../../src/js/client/client.ts'
import { runAt } from '../../../../tools/cli/command-line.ts'
import { useNode } from '../../../../tools/cli/real-node.ts'

const { cluster, run, ok, items } = useNode()

function runWith(input: string | Buffer, ...args: string[]) {
  return runAt(cluster().get('n1').apiUrl, args, { stdin: Readable.from([Buffer.from(input)]) })
}

it('`enqueue` adds a job with its options, and only once for an id', async () => {
  const args = [
    'enqueue',
    'one',
    '1.10',
    '--id',
    'a',
    '--group',
    'x\ny',
    '--priority',
    '-2',
    '--at',
    '2099-01-01T00:00Z',
  ]
  assert.equal(await ok(...args), 'a\n')
  assert.match((await run(...args)).stderr, /Nothing was added/)
  assert.equal(
    (await ok('job', 'one', 'a')).replace(/^(Added +)2\S+Z$/m, '$1TIME'),
    `Job       a of one
State     delayed until 2099-01-01T00:00:00.000Z
Added     TIME
Group     x\\ny
Priority  -2
Attempts  0
Data      1.10
`,
  )
  const refused = await run('retry', 'one', 'a')
  assert.equal(refused.exitCode, 1)
  assert.doesNotMatch(refused.stderr, /committed/)
})

it('`enqueue --lines` reads a file from Windows, and adds nothing when a line is broken', async () => {
  const args = ['enqueue', 'lines', '--lines', '-', '--group', 'g']
  assert.match((await runWith('1\n\n{"a":\n', ...args)).stderr, /Line 3 is not JSON/)
  assert.match((await runWith(Buffer.from('\uFEFF1\r\n', 'utf16le'), ...args)).stderr, /not UTF-8/)
  const { stdout } = await runWith('\uFEFF{"a":1}\r\n\r\n  \r\nplain text\r\n007', ...args)
  const jobs = await items('jobs', 'lines')
  assert.deepEqual(
    jobs.map(({ data, group }) => [data, group]),
    [
      [{ a: 1 }, 'g'],
      ['plain text', 'g'],
      ['007', 'g'],
    ],
  )
  assert.equal(stdout, jobs.map(({ id }) => `${id}\n`).join(''))
})

it('many jobs are added, listed and cancelled in their order', async () => {
  const numbers = Array.from({ length: 1100 }, (_, at) => at)
  assert.equal((await runWith(numbers.join('\n'), 'enqueue', 'many', '--lines', '-')).exitCode, 0)
  const rows = [...(await ok('jobs', 'many')).matchAll(/waiting .* (\d+) +-\n/g)]
  assert.deepEqual(
    rows.map(([, data]) => Number(data)),
    numbers,
  )
  assert.equal(await ok('cancel', 'many', '--state', 'waiting'), 'Cancelled 1100 waiting jobs of many\n')
  assert.equal(await ok('jobs', 'many', '--state', 'waiting'), 'The queue many has no waiting jobs\n')
})

it('a queue whose name may be misspelt comes with a hint', async () => {
  const hint = /neither jobs nor workers, so check its name/
  assert.match(await ok('jobs', 'mials', '--state', 'failed'), hint)
  assert.match(await ok('queue', 'mials', '--pause'), hint)
  await ok('enqueue', 'mials', '1')
  assert.doesNotMatch(await ok('queue', 'mials'), hint)
})

it('`queue` changes only the settings that are given', async () => {
  await ok('queue', 'set', '--pause', '--concurrency', '2', '--rate', '5/1m', '--max-run', '90s')
  assert.match(await ok('queues'), /\nset .* paused\n/)
  assert.match(await ok('queue', 'set'), /\n--concurrency +2\n/)
  const [{ settings }] = await items('queue', 'set', '--resume', '--concurrency', 'none')
  assert.deepEqual(settings, { ...settings, paused: false, concurrency: null, rate: '5/1m', maxRun: '90s' })
  assert.match(await ok('queue', 'set', '--max-failed', '5'), /\n--max-results +100000\n--max-failed +5\n/)
  const lifted = await ok('queue', 'set', '--max-failed', 'none', '--max-results', 'none')
  assert.match(lifted, /\n--max-results +none\n--max-failed +none\n/)
})

it('a schedule is listed, adds its jobs, and can be deleted', async () => {
  await ok('schedule', 'night', '--cron', '0 3 * * *', '--timezone', 'Asia/Tokyo', '--propose', '{"n":1.0}')
  await ok('schedule', 'often', '--every', '100ms', '--queue', 'ticks', '--data', 'tick')
  assert.match(
    await ok('schedules'),
    /\nnight +0 3 \* \* \* Asia\/Tokyo +\S+T18:00.* propose {"n":1.0}\noften +every 100ms /,
  )
  await until(async () => (await items('jobs', 'ticks'))[0]?.data === 'tick')
  await ok('unschedule', 'often')
  assert.equal((await run('unschedule', 'often')).exitCode, 4)
})

it('a schedule is paused and resumed', async () => {
  const set = () => ok('schedule', 'yearly', '--cron', '0 3 1 1 *', '--propose', '1')
  for (const flag of ['--pause', '--resume']) assert.equal((await run('schedule', 'yearly', flag)).exitCode, 4)
  await set()
  assert.match(await ok('schedule', 'yearly', '--pause'), /^Paused/)
  assert.match(await set(), /it stays paused/)
  assert.match(await ok('schedules'), /\nyearly .* paused /)
  assert.match(await ok('schedule', 'yearly', '--resume'), /^Resumed/)
  assert.match(await ok('schedule', 'yearly', '--resume'), /was not paused/)
  await ok('schedule', 'yearly', '--pause')
  assert.match(await ok('resume', '--schedule', 'yearly'), /^Resumed/)
})

it('`transaction` exits with 7 when a condition does not hold, and `set --ttl` lets a key expire', async () => {
  const transaction = '{"if":[{"key":"a","modifiedIndex":0}],"then":[{"set":"a","value":1.10}]}'
  assert.equal((await runWith(`\uFEFF${transaction}\r\n`, 'transaction', '-')).exitCode, 0)
  assert.equal(await ok('get', 'a'), '1.10\n')
  assert.equal((await run('transaction', transaction)).exitCode, 7)
  await ok('set', 'a', '2', '--ttl', '1ms')
  await until(async () => (await run('get', 'a')).exitCode === 4)
})

it('each mistake gets its exit code and a message that names the cause', async () => {
  for (const [line, exitCode, cause] of [
    ['job q x', 4, /no job/],
    ['retry q x', 4, /no job/],
    ['cancel q x', 4, /no job/],
    ['transaction {"then":[{"extend":"x","ttl":"1s"}]}', 4, /does not exist/],
    ['transaction {"then":[{"finishJob":"x","token":1}]}', 1, /no running job/],
    ['transaction {"then":[],"else":[]}', 1, /else/],
    ['transaction {"then":[null]}', 2, /list of objects/],
    ['transaction null', 2, /"then"/],
    ['retry q', 2, /--all/],
    ['cancel q', 2, /--state/],
    ['enqueue q', 2, /--lines/],
    ['enqueue q {to:1}', 2, /not JSON/],
    ['enqueue q 1 --delay soon', 1, /delay/],
    ['enqueue a/b 1', 1, /ASCII/],
    ['work a/b -- true', 1, /ASCII/],
    ['work q', 2, /--post/],
    ['work q --post localhost:80', 2, /http:/],
    ['lock a ls -l', 2, /put -- before/],
    ['lock a --wait soon -- true', 2, /such as/],
    ['schedule s --queue q', 2, /--cron/],
    ['schedule s --every 1s', 2, /--queue/],
    ['schedule s --pause --every 1s', 2, /cannot be used with/],
    [`lock a --api unix:${cluster().directory}/missing -- true`, 5, /Cannot reach/],
  ] as const) {
    const outcome = await run(...line.split(' '))
    assert.equal(outcome.exitCode, exitCode, `${line}: ${outcome.stderr}`)
    assert.match(outcome.stderr, cause)
  }
})

it('`log dump` shows values without escapes, and never the id of a session', async (t) => {
  const { apiUrl, dataDir } = cluster().get('n1')
  const client = createClient({ url: apiUrl })
  t.after(() => client.close())
  const from = String((await client.status()).commitIndex)
  const { id } = await client.session()
  await client.lock('logged', () => client.kv.set('live', { session: 'mine', n: 2n ** 64n }, { session: true }))
  await client.close()
  for (const form of [[], ['--json']]) {
    const dump = await ok('log', 'dump', dataDir, '--from', from, ...form)
    assert.ok(!dump.includes(id))
    assert.match(dump, /"op":"lock".*"session":"#\w{8}"/)
    assert.ok(dump.includes('"json":{"session":"mine","n":18446744073709551616}'))
  }
})

it('a queue shows its kept ids, and deleting its done jobs says that they are free again', async () => {
  await ok('queue', 'kept', '--keep-results', '1s')
  await ok('enqueue', 'kept', '1', '--id', 'once')
  await ok('cancel', 'kept', 'once')
  await until('only the id to stay', async () =>
    /Kept ids +1\nMemory +\d+ bytes kept ids/.test(await ok('queue', 'kept')),
  )
  assert.match(await ok('cancel', 'kept', '--state', 'done'), /^Deleted 1 done job or kept id of kept\. .* added again/)
  assert.doesNotMatch(await ok('queue', 'kept'), /Kept ids/)
})
