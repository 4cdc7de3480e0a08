// The commands about members and voters, in a cluster of 50.

import assert from 'node:assert/strict'
import { it } from 'node:test'
import { runAt } from '../../../../tools/cli/command-line.ts'
import { startFakeSidecar } from '../../../../tools/cli/fake-sidecar.ts'
import { fleet, lost, statusOf } from '../../../../tools/statuses.ts'

const status = statusOf({ members: fleet((number) => (number > 48 ? lost : {})) })
const tolerance = { before: 2, during: 2, after: 2 }

/** Every change is answered with these members, and with this limit. */
async function run(line: string, members = status.members, maxVoters = 5) {
  const sidecar = await startFakeSidecar(({ method }) => ({
    status: 200,
    body: method === 'GET' ? status : { index: 42, members, maxVoters, tolerance },
  }))
  try {
    const outcome = await runAt(sidecar.url, line.split(' '))
    const changes = sidecar.requests.filter(({ method }) => method !== 'GET')
    return { ...outcome, changes, paths: changes.map(({ path }) => path) }
  } finally {
    await sidecar.close()
  }
}

it('`voters` shows the limit, the voters with their zones, and how many stand by', async () => {
  assert.equal(
    (await run('voters')).stdout,
    `Voters: 5 of 50 members. The cluster keeps an odd number, at most 5.

VOTER  ZONE   STATE
n1     eu-1a  follows
n2     eu-1b  leads
n3     eu-1c  follows
n4     eu-1a  follows
n5     eu-1b  follows

43 stand by: 15 in eu-1c, 14 in eu-1a, 14 in eu-1b
`,
  )
})

it('`voters 7` sets the limit, and says that the voters change afterwards', async () => {
  const { stdout, changes } = await run('voters 7', status.members, 7)
  assert.deepEqual(
    changes.map(({ method, path, query, body }) => [method, path, query.dryRun, body]),
    [['PUT', '/v1/voters', 'false', '{"maxVoters":7}']],
  )
  assert.match(stdout, /^From now on, at most 7 members vote\. .*\nFailures that the cluster survives: .*\n$/)
  const dry = await run('voters 7 --dry-run')
  assert.equal(dry.changes[0]?.query.dryRun, 'true')
  assert.match(dry.stdout, /^Nothing was changed/)
})

it('`promote` says that the leader chooses again when the number of voters is even', async () => {
  const { members } = statusOf({ members: fleet((number) => (number === 6 ? { role: 'voter' } : {})) })
  assert.match((await run('promote w6', members)).stdout, /^w6 is a voter\n.*\nThe leader may then choose the voters/)
})

it('`add` ends when the new member stands by, and fails when it is lost', async () => {
  assert.match((await run('add w6.example:4000')).stdout, /\nw6 stands by: .*\n$/)
  const { exitCode, stderr } = await run('add w50.example:4000')
  assert.equal(exitCode, 1)
  assert.match(stderr, /w50 was added, but has stopped answering/)
})

it('`remove` takes several names, or all lost members', async () => {
  const { stdout, paths } = await run('remove w6 w7 w6')
  assert.deepEqual(paths, ['/v1/members/w6', '/v1/members/w7'])
  assert.match(stdout, /^w6 was removed\nw7 was removed\nMembers after .*\nFailures .*\n$/)
  assert.deepEqual((await run('remove --lost')).paths, ['/v1/members/w49', '/v1/members/w50'])
})

for (const [line, why] of [
  ['remove w6 W7', /did you mean w7/],
  ['remove', /either the names of members or --lost/],
  ['remove w6 --lost', /either the names of members or --lost/],
  ['remove n3 n4 --dry-run', /only one voter/],
  ['voters seven', /Give 3, 5, 7 or 9/],
  ['voters --dry-run', /needs a number/],
] as const) {
  it(`\`${line}\` is refused before anything changes`, async () => {
    const { exitCode, stderr, changes } = await run(line)
    assert.notEqual(exitCode, 0)
    assert.match(stderr, why)
    assert.deepEqual(changes, [])
  })
}

it('`members` counts the healthy members that stand by, and lists them with --all', async () => {
  const lines = (await run('members')).stdout.split('\n')
  assert.deepEqual(lines.slice(6), [
    'w49     standby  eu-1a  w49.example:4000  LOST       -      -',
    'w50     standby  eu-1b  w50.example:4000  LOST       -      -',
    '43 more stand by: 15 in eu-1c, 14 in eu-1a, 14 in eu-1b',
    'To see all: `raft-sidecar members --all`',
    '',
  ])
  assert.equal((await run('members --all')).stdout.trimEnd().split('\n').length, 51)
})
