// `why`, `compare`, `repair` and the exit codes of `status`, while instances of the application differ.

import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { freePorts } from '../../../../../scripts/harness/ports.ts'
import type { ClusterProcesses } from '../../../../../scripts/harness/processes.ts'
import { runAt } from '../../../../tools/cli/command-line.ts'
import { type FakeAnswer, startFakeSidecar } from '../../../../tools/cli/fake-sidecar.ts'
import { startSeats } from '../../../../tools/cli/seats.ts'
import { instance, machine, member, report, setAside, statusOf, withInstances } from '../../../../tools/statuses.ts'
import { soakTest } from '../../../../tools/variants.ts'

const on =
  (cluster: ClusterProcesses, id: string) =>
  (...args: string[]) =>
    runAt(cluster.get(id).apiUrl, args)

async function exitCodes(api: string): Promise<readonly number[]> {
  const lines = [['status'], ['why'], ['status', '--wait', '1s'], ['status', '--safe-to-stop']]
  return (await Promise.all(lines.map((args) => runAt(api, args)))).map(({ exitCode }) => exitCode)
}

/** Gives these answers in order, and then repeats the last one. */
async function scripted(t: TestContext, ...answers: readonly (FakeAnswer | null)[]) {
  const sidecar = await startFakeSidecar(() => answers[Math.min(sidecar.requests.length, answers.length) - 1] ?? null)
  t.after(() => sidecar.close())
  return { ...sidecar, run: (...args: string[]) => runAt(sidecar.url, args) }
}

const ok = (body: unknown) => ({ status: 200, body })

test('an operator finds an instance that is set aside, and repairs it', async (t) => {
  const statusListen = `127.0.0.1:${(await freePorts(1))[0]}`
  const { cluster, seats, contest, untilProblem, untilStatus } = await startSeats(t, { hasDigest: true }, (id) =>
    id === 'n1' ? { STATUS_LISTEN: statusListen } : {},
  )
  const run = on(cluster, 'n1')
  const equal = await run('compare')
  assert.match(equal.stdout, /^The states of all instances are equal at entry \d+\.\n\n.*\nn1 +1 +(\w{8})\nn2 +1 +\1\n/)
  assert.equal(equal.exitCode, 0)

  seats.n3.sellsTwice = true
  const index = await contest('D1', 'bob\u009b\u202e')
  await untilStatus('n1', ({ machine }) => machine?.findings[0]?.by === 'results' && machine.findings[0].isSetAside)
  await untilProblem('n3', 'instance-set-aside')
  const why = await run('why')
  const evidence = String.raw`
Command ${index}: {"seat":"D1","user":"bob\u009b\u202e"}
  n1, n2  "taken"
  n3      "sold to bob\u009b\u202e"
`
  assert.ok(why.stdout.includes(evidence), why.stdout)
  assert.match(why.stdout, /^n3 .* SET ASIDE /m)
  assert.equal(JSON.parse((await run('why', '--json')).stdout).commandResults[0].index, index)
  assert.deepEqual(await exitCodes(cluster.get('n1').apiUrl), [0, 0, 0, 0])
  assert.deepEqual(await exitCodes(cluster.get('n3').apiUrl), [1, 1, 1, 0])

  const withoutToken = await runAt(`http://${statusListen}`, ['why'])
  assert.match(withoutToken.stdout, new RegExp(`^Cannot show command ${index} and its answers: ask API_LISTEN`, 'm'))
  assert.doesNotMatch(withoutToken.stdout, /bob/)
  assert.equal(withoutToken.exitCode, 0)
  assert.match((await runAt(`http://${statusListen}`, ['compare'])).stderr, /Use the node's API_LISTEN/)

  const different = await run('compare')
  assert.match(different.stdout, /^The states differ at entry \d+\./)
  assert.equal(different.exitCode, 1)

  const { dataDir } = cluster.get('n3')
  const recover = async () => (await runAt('', ['recover', dataDir, join(cluster.directory, 'new')])).stdout
  // The finding is first in the log, and then only in a snapshot.
  for (const hasSnapshot of [false, true]) {
    if (hasSnapshot) assert.equal((await on(cluster, 'n3')('snapshot')).exitCode, 0)
    await cluster.kill('n3', 'SIGTERM')
    assert.match(await recover(), /^Warning: the application of n3 was set aside/m)
    cluster.start('n3')
    await cluster.caughtUp('n3')
  }

  for (const args of [['n3', '--from', 'n3'], ['n9']]) assert.equal((await run('repair', ...args)).exitCode, 1)
  await untilStatus('n1', ({ members }) => members.every(({ report }) => report?.instance?.knownVersion === 1))
  const repaired = await run('repair', 'n3', '--from', 'n2')
  const [, file = ''] = /now has the state of n2\.\nIts replaced state is on n3 in (.*)\n$/.exec(repaired.stdout) ?? []
  assert.equal(repaired.exitCode, 0, repaired.stderr)
  assert.match(await readFile(file, 'utf8'), /"D1":"bob/)
  assert.deepEqual(seats.n3.sold, { D1: 'ada' })
  const afterwards = await run('compare')
  assert.equal(afterwards.exitCode, 0, afterwards.stdout)

  await cluster.caughtUp('n3')
  await cluster.end()
  assert.doesNotMatch(await recover(), /Warning/)
  const dump = await runAt('', ['log', 'dump', cluster.get('n1').dataDir])
  for (const entry of [/"op":"compare-instances"/, /"op":"instances".*"isSetAside":true/, /"op":"repair","member":"n3/])
    assert.match(dump.stdout, entry)
})

soakTest(
  '`why` shows both answers of a replay that differs, and `repair --accept` lets the instance continue',
  async (t) => {
    const { cluster, seats, contest, untilProblem, untilStatus } = await startSeats(t, { deterministic: true })
    const run = on(cluster, 'n2')
    const index = await contest('D1')
    await untilStatus('n2', ({ members }) => members.find(({ self }) => self)?.report?.instance?.sharedIndex === index)
    assert.match(
      (await run('status')).stdout,
      new RegExp(`^Instances +app version 1; results compared through command ${index}$`, 'm'),
    )
    const incomplete = await run('compare')
    assert.match(
      incomplete.stdout,
      /^Not all states could be compared\.\n.*^n2 +1 +none\. Its application offers no digest/ms,
    )
    assert.equal(incomplete.exitCode, 1)

    seats.n2.sellsTwice = true
    seats.n2.restart({ deterministic: true })
    await untilProblem('n2', 'replay-differs')
    assert.match((await run('why')).stdout, /^ {2}n2 before +"taken"\n {2}n2 on the replay +"sold to bob"$/m)
    assert.deepEqual(await exitCodes(cluster.get('n2').apiUrl), [1, 1, 1, 0])

    assert.match((await run('repair', 'n2', '--accept')).stdout, /^Accepted the answers of n2 through entry \d+\./)
    assert.equal((await run('status', '--wait')).exitCode, 0)
  },
)

soakTest(
  'no exit code changes when an application that is not deterministic differs, or waits for a version',
  async (t) => {
    const { cluster, seats, contest, untilProblem } = await startSeats(t, { deterministic: false })
    seats.n1.restart({ version: 2, deterministic: false })
    seats.n3.sellsTwice = true
    await contest('D1')
    for (const { id, apiUrl } of cluster.sidecars) {
      await untilProblem(id, 'results-differ')
      await untilProblem(id, 'application-upgrade-pending')
      assert.deepEqual(await exitCodes(apiUrl), [0, 0, 0, 0], id)
    }
    assert.match((await on(cluster, 'n2')('status')).stdout, /^n1 .* ok, v2 .*\nn2 .* ok, v1 /m)
  },
)

test('no exit code changes when an application describes itself wrongly', async (t) => {
  const status = statusOf(withInstances({ n1: { machineProblem: 'Its `version` is a text', knownVersion: null } }))
  assert.deepEqual(
    status.problems.map(({ name }) => name),
    ['machine-invalid'],
  )
  assert.deepEqual(await exitCodes((await scripted(t, ok(status))).url), [0, 0, 0, 0])
})

test('deterministic instances without a majority fail `status`, but do not halt a rolling restart', async (t) => {
  const findings = [{ ...setAside('n1'), isOutvoted: false, isSetAside: false }]
  const sidecar = await startFakeSidecar(({ path }) =>
    path.endsWith('/results') ? { status: 404, body: null } : ok(statusOf(withInstances({}, { findings }))),
  )
  t.after(() => sidecar.close())
  assert.deepEqual(await exitCodes(sidecar.url), [1, 1, 0, 0])
})

test('`why` quotes the command that stopped a replay, and an earlier one that differed', async (t) => {
  const status = statusOf(withInstances({ n3: { pastDifference: { index: 5, isStopped: true, earlierIndex: 2 } } }))
  const sidecar = await startFakeSidecar(({ path }) => {
    const index = Number(/(\d+)\/results$/.exec(path)?.[1])
    const results = [{ member: 'n3', result: `"new ${index}"`, before: `"old ${index}"` }]
    return ok(index > 0 ? { index, command: `"seat ${index}"`, results } : status)
  })
  t.after(() => sidecar.close())
  const { stdout } = await runAt(sidecar.url, ['why'])
  assert.match(stdout, /Command 2: "seat 2"\n.*"old 2".*Command 5: "seat 5"\n.*"old 5"/s)
})

const running = { member: 'n3', from: 'n1', index: 50, state: 'running', detail: null } as const
const showing = (...repairs: (typeof machine)['repairs']) => ok(statusOf({ machine: { ...machine, repairs } }))

test('`repair` follows a long repair in the status, and never asks for it again', async (t) => {
  const earlier = { ...running, index: 20, state: 'failed', detail: 'long ago' } as const
  const done = { ...running, state: 'done', detail: '/data/replaced' } as const
  const { run, requests } = await scripted(t, ok(running), showing(earlier), showing(running), showing(done))
  const { exitCode, stdout } = await run('repair', 'n3')
  assert.match(stdout, /^n3 is getting the state of n1\..*\n.*now has the state of n1\.\n.* in \/data\/replaced\n$/)
  assert.equal(exitCode, 0)
  assert.deepEqual(
    requests.map(({ method }) => method),
    ['POST', 'GET', 'GET', 'GET'],
  )
})

const ends: readonly (readonly [when: string, status: FakeAnswer | null, exitCode: number, message: RegExp])[] = [
  ['the repair fails', showing({ ...running, state: 'failed', detail: 'no room' }), 1, /from n1 has failed: no room/],
  [
    'the member leaves',
    ok(statusOf({ machine, members: [member('n1', { report: report({ instance }) })] })),
    1,
    /has left/,
  ],
  ['the sidecar stops', null, 3, /Cannot follow the repair of n3: .* It may still run/],
]
for (const [when, status, exitCode, message] of ends) {
  test(`\`repair\` exits with code ${exitCode} when ${when}`, async (t) => {
    const outcome = await (await scripted(t, ok(running), status)).run('repair', 'n3')
    assert.match(outcome.stderr, message)
    assert.equal(outcome.exitCode, exitCode)
  })
}

test('`repair` sends nothing when its command line is unclear', async (t) => {
  const { run, requests } = await scripted(t, ok(running))
  for (const args of [[], ['--from', 'n1'], ['n3', '--accept', '--from', 'n1'], ['', '--accept'], ['n3', '--from', '']])
    assert.equal((await run('repair', ...args)).exitCode, 2, args.join(' '))
  assert.deepEqual(requests, [])
})
