// Each command with a fake sidecar: its request, its output and its exit code.

import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import type { ServerResponse } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { after, before, describe, it } from 'node:test'
import type { CliEnvironment } from '../../../../src/cli/environment.ts'
import { exitCodes, FatalError } from '../../../../src/server/base/errors.ts'
import { type Outcome, runAt } from '../../../tools/cli/command-line.ts'
import { type Answers, type Request, startFakeSidecar } from '../../../tools/cli/fake-sidecar.ts'
import { application, listener, member, report, statusOf } from '../../../tools/statuses.ts'

const place = { index: 42, term: 3, timestamp: '2026-11-23T05:00:00.123Z' }
const item = { key: 'k', value: { a: [1] }, createdIndex: 40, modifiedIndex: 41 }
const skipped = {
  ...place,
  applications: { n1: 'rejected', n2: 'applied' },
  repair: 'Restart the application of n2 with empty state.',
}
const membership = {
  index: 42,
  members: [
    { id: 'n1', peerAddress: 'n1.example:4000', role: 'voter' },
    { id: 'n2', peerAddress: 'n2.example:4000', role: 'learner' },
  ],
  tolerance: { before: 1, during: 0, after: 0 },
}
const written = { key: 'k', createdIndex: 40, modifiedIndex: 42 }
const leader = { id: 'n2', term: 3, self: false, appUrl: null, fencingToken: 3 }
const quick = ['--timeout', '200ms']
let directory = ''

before(async () => {
  directory = await mkdtemp(join(tmpdir(), 'raft-sidecar-cli-'))
  await writeFile(join(directory, 'token'), 'from-the-file\n')
  await writeFile(join(directory, 'command'), Buffer.from([0, 255, 10]))
})

after(async () => {
  await rm(directory, { recursive: true })
})

interface Answered extends Outcome {
  readonly requests: readonly Request[]
}

async function run(
  args: readonly string[],
  answers: Answers,
  overrides: Partial<CliEnvironment> = {},
  socketPath?: string,
): Promise<Answered> {
  const sidecar = await startFakeSidecar(answers, socketPath)
  try {
    const { requests, url } = sidecar
    return { ...(await runAt(url, args, overrides)), requests }
  } finally {
    await sidecar.close()
  }
}

function always(status: number, body: unknown): Answers {
  return () => ({ status, body })
}

function problem(status: number, code: string, detail: string, more: object = {}): Answers {
  return always(status, { type: 'about:blank', title: 'x', status, code, detail, ...more })
}

it('`secret` prints a new secret each time, and makes its output private', async () => {
  let privateOutputs = 0
  const makeOutputPrivate = () => {
    privateOutputs++
  }
  const outcomes = [
    await runAt('', ['secret'], { makeOutputPrivate }),
    await runAt('', ['secret'], { makeOutputPrivate }),
  ]
  for (const { exitCode, stdout } of outcomes) {
    assert.equal(exitCode, 0)
    assert.match(stdout, /^peer_[A-Za-z0-9_-]{43}\n$/)
  }
  assert.notEqual(outcomes[0]?.stdout, outcomes[1]?.stdout)
  assert.equal(privateOutputs, 2)
})

describe('requests', () => {
  const applied = always(200, { ...place, result: { ok: true, existed: true } })
  const cases: readonly (readonly [readonly string[], Answers, Partial<Request>, string])[] = [
    [['leader'], always(200, leader), { method: 'GET', path: '/v1/leader' }, 'n2 leads in term 3\n'],
    [
      ['leader'],
      always(200, { ...leader, self: true, appUrl: 'http://h:1' }),
      { method: 'GET', path: '/v1/leader' },
      'n2 (this node) leads in term 3, its application is at http://h:1\n',
    ],
    [
      ['propose', '{"a": [1, "ü"]}'],
      applied,
      {
        method: 'POST',
        path: '/v1/commands',
        contentType: 'application/json',
        body: Buffer.from('{"a":[1,"ü"]}').toString('latin1'),
      },
      'Applied at index 42, term 3: {"ok":true,"existed":true}\n',
    ],
    [
      ['propose', 'null', '--wait', 'committed', '--timeout', '500ms'],
      always(202, place),
      { path: '/v1/commands', query: { wait: 'committed', timeout: '500ms' }, body: 'null' },
      'Committed at index 42, term 3\n',
    ],
    [
      ['propose', '1', '--key', 'order-7'],
      always(200, { ...place, result: null, duplicate: true }),
      { path: '/v1/commands', body: '1' },
      'Applied at index 42, term 3 earlier, under the same key: null\n',
    ],
    [
      ['transfer', 'n2'],
      always(200, { leader }),
      { method: 'POST', path: '/v1/leader/transfer', body: '{"to":"n2"}', query: { timeout: '10000ms' } },
      'n2 leads in term 3\n',
    ],
    [
      ['transfer', '--timeout', '1s'],
      always(200, { leader: { ...leader, self: true } }),
      { path: '/v1/leader/transfer', body: '{}', query: { timeout: '1000ms' } },
      'n2 (this node) leads in term 3\n',
    ],
    [
      ['members'],
      always(200, { members: [member('n1'), member('n2', { matchIndex: 7, lag: 0 })] }),
      { method: 'GET', path: '/v1/members' },
      `MEMBER  ROLE    ADDRESS          REACHABLE  MATCH  LAG
n1      voter   n1.example:4000  this node  -      -
n2      leader  n2.example:4000  yes        7      0
`,
    ],
    [
      ['members'],
      always(200, { members: [member('n4', { role: 'joining', leader: false, lag: 9, snapshotPercent: 43 })] }),
      { path: '/v1/members' },
      `MEMBER  ROLE     ADDRESS          REACHABLE  MATCH  LAG
n4      joining  n4.example:4000  yes        -      43 % of the snapshot
`,
    ],
    [
      ['remove', 'n3'],
      always(200, membership),
      { method: 'DELETE', path: '/v1/members/n3', query: { dryRun: 'false', timeout: '10000ms' } },
      `n3 is not a member
Members after the change: n1, n2 (learner)
Failures that the cluster survives: 1 before the change, 0 during it, 0 after it
`,
    ],
    [
      ['promote', 'n2', '--timeout', '1s'],
      always(200, membership),
      { method: 'POST', path: '/v1/members/n2/promote', query: { dryRun: 'false', timeout: '1000ms' } },
      `n2 is a voter
Members after the change: n1, n2 (learner)
Failures that the cluster survives: 1 before the change, 0 during it, 0 after it
`,
    ],
    [
      ['demote', 'n2', '--dry-run'],
      always(200, membership),
      { method: 'POST', path: '/v1/members/n2/demote', query: { dryRun: 'true', timeout: '10000ms' } },
      `Nothing was changed. The leader would accept the change
Members after the change: n1, n2 (learner)
Failures that the cluster survives: 1 before the change, 0 during it, 0 after it
`,
    ],
    [
      ['skip', '41'],
      always(200, skipped),
      { method: 'POST', path: '/v1/commands/41/skip', query: { force: 'false', strict: 'true', timeout: '5000ms' } },
      'Every node skips command 41 from now on, but it has already been applied\nn1  rejected\nn2  applied\n\nRestart the application of n2 with empty state.\n',
    ],
    [
      ['skip', '41', '--force'],
      always(200, { ...skipped, applications: {}, repair: null }),
      { query: { force: 'true', strict: 'false', timeout: '5000ms' } },
      'Every node skips command 41\n',
    ],
    [
      ['skip', '41', '--no-strict'],
      always(200, { ...skipped, applications: {}, repair: null }),
      { query: { force: 'false', strict: 'false', timeout: '5000ms' } },
      'Every node skips command 41\n',
    ],
    [
      ['list', 'a/'],
      always(200, { items: [item, { ...item, key: 'l', value: 'ü' }], next: null }),
      { method: 'GET', path: '/v1/kv', query: { prefix: 'a/', consistency: 'linearizable', timeout: '5000ms' } },
      'k  {"a":[1]}\nl  "ü"\n',
    ],
    [
      ['list', '--local'],
      always(200, { items: [], next: null }),
      { path: '/v1/kv', query: { consistency: 'local', timeout: '5000ms' } },
      '',
    ],
    [['get', 'a/b c'], always(200, item), { method: 'GET', path: '/v1/kv/a%2Fb%20c' }, '{"a":[1]}\n'],
    [['get', 'k', '--local'], always(200, item), { query: { consistency: 'local', timeout: '5000ms' } }, '{"a":[1]}\n'],
    [
      ['get', 'k', '--timeout', '2s'],
      always(200, item),
      { query: { consistency: 'linearizable', timeout: '2000ms' } },
      '{"a":[1]}\n',
    ],
    [['set', 'k', '5'], always(200, written), { method: 'PUT', path: '/v1/kv/k', body: '5' }, 'Set k at index 42\n'],
    [['set', 'k', '-5'], always(200, written), { body: '-5' }, 'Set k at index 42\n'],
    [['set', 'k', 'five'], always(200, written), { body: '"five"' }, 'Set k at index 42\n'],
    [['set', 'k', '"5"'], always(200, written), { body: '"5"' }, 'Set k at index 42\n'],
    [['set', 'k', 'null'], always(200, written), { body: 'null' }, 'Set k at index 42\n'],
    [['delete', 'k'], always(200, { key: 'k', existed: true }), { method: 'DELETE', path: '/v1/kv/k' }, 'Deleted k\n'],
    [
      ['delete', '--prefix', 'a/'],
      always(200, { prefix: 'a/', deleted: 2 }),
      { method: 'DELETE', query: { prefix: 'a/', timeout: '5000ms' } },
      'Deleted 2 keys\n',
    ],
  ]
  for (const [args, answers, request, printed] of cases) {
    it(`\`${args.join(' ')}\` prints ${printed.trim() || 'nothing'}`, async (t) => {
      // The client asks for the time that is left.
      t.mock.method(Object.getPrototypeOf(performance), 'now', () => 0)
      const outcome = await run(args, answers)
      assert.deepEqual([outcome.exitCode, outcome.stdout, outcome.stderr], [0, printed, ''])
      // Changes of members first look for a misspelt name.
      const [last, before] = outcome.requests.toReversed()
      assert.equal(before?.path, request.path?.startsWith('/v1/members/') ? '/v1/members' : undefined)
      assert.deepEqual({ ...last, ...request }, last)
    })
  }

  it('numbers are sent and printed with all their digits', async () => {
    const value = '{"id":1234567890123456789,"release":1.10,"commit":1234e56}'
    const stored = `{"key":"k","value":${value},"createdIndex":40,"modifiedIndex":41}`
    const raw = (type: string, text: string) => () => (response: ServerResponse) =>
      void response.writeHead(200, { 'content-type': type }).end(text)
    const json = (text: string) => raw('application/json', text)
    assert.equal((await run(['get', 'k'], json(stored))).stdout, `${value}\n`)
    assert.equal((await run(['get', 'k', '--json'], json(stored))).stdout, `${stored}\n`)
    assert.equal((await run(['list'], json(`{"items":[${stored}],"next":null}`))).stdout, `k  ${value}\n`)
    const result = json(`{"index":42,"term":3,"result":${value}}`)
    const proposed = await run(['propose', value], result)
    assert.deepEqual([proposed.requests[0]?.body, proposed.stdout], [value, `Applied at index 42, term 3: ${value}\n`])
    const bodyOf = async (typed: string) => (await run(['set', 'k', typed], always(200, written))).requests[0]?.body
    for (const typed of ['1.10', '1234e56', '12345678901234567890', '-0']) assert.equal(await bodyOf(typed), typed)
    for (const typed of ['1.2.3', '10.0.0.1', '007', '2026-12-24']) assert.equal(await bodyOf(typed), `"${typed}"`)
  })

  const stdin = (text: string | Buffer) => ({ stdin: Readable.from([Buffer.from(text)]) })

  it('`-` is standard input for a value, a command and a token', async () => {
    const large = JSON.stringify('ü'.repeat(200_000))
    const bodies = [
      await run(['set', 'k', '-'], always(200, written), stdin(large)),
      await run(['set', 'k', '-'], always(200, written), stdin('two\nlines\n')),
      await run(['propose', '-'], applied, stdin('{"a": 1}\n')),
    ].map(({ requests }) => Buffer.from(requests[0]?.body ?? '', 'latin1').toString())
    assert.deepEqual(bodies, [large, '"two\\nlines\\n"', '{"a":1}'])
    const { requests } = await run(['leader', '--token-file', '-'], always(200, leader), stdin('from-the-pipe\n'))
    assert.equal(requests[0]?.authorization, 'Bearer from-the-pipe')
  })

  it('--token-file takes the line that `token` has printed, and refuses a file with several tokens', async () => {
    const withFile = (text: string) => run(['leader', '--token-file', '-'], always(200, leader), stdin(text))
    for (const text of ['ada read token_one\n', '\ufeffada\tREAD  token_one\r\n'])
      assert.equal((await withFile(text)).requests[0]?.authorization, 'Bearer token_one')
    for (const text of ['ada read token_one\nbob read token_two\n', 'ada token_one', 'my secret words']) {
      const { requests, stderr } = await withFile(text)
      assert.deepEqual(requests, [])
      assert.match(stderr, /does not hold one token: .* NAME ROLE TOKEN/)
      assert.doesNotMatch(stderr, /token_one|secret/)
    }
  })

  it('--token-file names the cause for UTF-16, and for a variable', async () => {
    for (const [content, cause] of [
      [
        Buffer.from('\ufefftoken_one\r\n', 'utf16le'),
        /Standard input is not UTF-8 text: it is UTF-16\. Save it as UTF-8/,
      ],
      [`$\{SHOP_TOKEN}\n`, /Standard input has a variable/],
    ] as const) {
      const { requests, stderr } = await run(['leader', '--token-file', '-'], always(200, leader), stdin(content))
      assert.deepEqual(requests, [])
      assert.match(stderr, cause)
    }
  })

  it('a member whose name is written in another way is named, and nothing is changed', async () => {
    for (const [command, id] of [
      ['remove', 'N1'],
      ['demote', 'n-1'],
    ] as const) {
      const { exitCode, stderr, requests } = await run([command, id], always(200, { members: [member('n1')] }))
      assert.deepEqual(
        [exitCode, stderr, requests.length],
        [1, `raft-sidecar: ${id} is not a member, and nothing was changed: did you mean n1?\n`, 1],
      )
    }
  })

  it('conditions and idempotency keys are sent as headers', async () => {
    const set = await run(['set', 'k', '1', '--if-match', '41'], always(200, written))
    const create = await run(['set', 'k', '1', '--if-none-match'], always(200, written))
    const remove = await run(['delete', 'k', '--if-match', '41'], always(200, { key: 'k', existed: true }))
    const keyed = await run(['propose', '1', '--key', 'order-7'], applied)
    const headers = [set, create, remove, keyed].map(({ exitCode, requests }) => {
      const [{ headers } = assert.fail()] = requests
      return [exitCode, headers['if-match'], headers['if-none-match'], headers['idempotency-key']?.length]
    })
    assert.deepEqual(headers, [
      [0, '"41"', undefined, 21],
      [0, undefined, '*', 21],
      [0, '"41"', undefined, 21],
      [0, undefined, undefined, 7],
    ])
  })

  it('`status` and `why` exit with 0 while writes succeed', async () => {
    for (const name of ['status', 'why']) assert.equal((await run([name], always(200, statusOf()))).exitCode, 0)
  })

  it('`status --wait` waits until the node is ready', async () => {
    let asked = 0
    const { exitCode, requests } = await run(['status', '--wait', '30s'], ({ path }) => {
      if (path === '/v1/status') return { status: 200, body: statusOf() }
      const [status, text] = asked++ === 0 ? [503, '[-]leader failed: none\nnot ready\n'] : [200, 'ok\n']
      return (response) => void response.writeHead(status, { 'content-type': 'text/plain' }).end(text)
    })
    assert.equal(exitCode, 0)
    assert.deepEqual(
      requests.map(({ path }) => path.split('?')[0]),
      ['/readyz', '/readyz', '/v1/status', '/v1/status'],
    )
  })

  it('`status --wait` fails when a restarted application turns out to differ during its replay', async () => {
    for (const differs of [false, true]) {
      let hasReplayed = false
      const { exitCode } = await run(['status', '--wait', '0s'], ({ path }) => {
        if (path === '/v1/status') return { status: 200, body: statusOf({ application }) }
        if (path !== '/v1/barrier')
          return (response) => void response.writeHead(hasReplayed && differs ? 503 : 200).end()
        hasReplayed = true
        return { status: 200, body: { index: 42 } }
      })
      assert.deepEqual([exitCode, hasReplayed], [differs ? 1 : 0, true])
    }
  })

  it('`status --wait` shows no outdated report of a member that has just started, but one that lasts', async () => {
    const starting = [
      { application: { ...application, lagMs: null, blocked: 'No majority has answered' } },
      { listener: { ...listener, lagMs: null, deliveredIndex: 1 } },
    ]
    const shown = async (change: object, reports: number) => {
      const { exitCode, stdout } = await run(['status', '--wait', '30s'], ({ path }) => {
        if (path !== '/v1/status') return (response) => void response.end('ok\n')
        const members = [member('n1'), member('n2'), member('n3', { report: report(reports-- > 0 ? change : {}) })]
        return { status: 200, body: statusOf({ members }) }
      })
      assert.equal(exitCode, 0)
      return stdout
    }
    const lasting = starting.map((change) => shown(change, Number.POSITIVE_INFINITY))
    for (const change of starting) assert.doesNotMatch(await shown(change, 2), /WARNING/)
    for (const text of await Promise.all(lasting)) assert.match(text, /WARNING +The (application|listener) of n3/)
  })

  it('`status --wait` exits with 1 when the node is not ready in time, even if writes succeed', async () => {
    const { exitCode } = await run(['status', '--wait', '0s'], ({ path }) => {
      if (path === '/v1/status') return { status: 200, body: statusOf() }
      return (response) => void response.writeHead(503, { 'content-type': 'text/plain' }).end('not ready\n')
    })
    assert.equal(exitCode, 1)
  })

  it('`status --wait` says what it waits for, and stops when systemd has given up the service', async () => {
    let hasFailed = false
    const { exitCode, stderr } = await run(
      ['status', '--wait', '10m', '--instance', 'orders'],
      ({ path }) => {
        if (path === '/v1/status') return { status: 200, body: statusOf() }
        return (response) => void response.writeHead(503).end('[+]log ok\n[-]leader failed: none\nnot ready\n')
      },
      {
        stderr: (text) => {
          hasFailed = text.includes('leader failed: none')
        },
        hasFailed: () => hasFailed,
      },
    )
    assert.deepEqual([exitCode, stderr, hasFailed], [1, '', true])
  })

  it('`status --wait` never advises to run itself, but `status` does', async () => {
    const status = statusOf({ storeLagMs: null })
    const answer: Parameters<typeof run>[1] = ({ path }) => {
      if (path === '/v1/status') return { status: 200, body: status }
      return (response) => void response.writeHead(503).end(`[-]caught-up failed: ${status.diagnosis}\nnot ready\n`)
    }
    let told = ''
    const stderr = (text: string) => {
      told += text
    }
    const { stdout } = await run(['status', '--wait', '10m', '--instance', 'orders'], answer, {
      stderr,
      hasFailed: () => told !== '',
    })
    for (const text of [told, stdout]) {
      assert.match(text, /is catching up/)
      assert.doesNotMatch(text, /--wait/)
    }
    assert.match((await run(['status'], answer)).stdout, /status --wait/)
  })

  it('`status` prints a status screen', async () => {
    const { exitCode, stdout, requests } = await run(['status'], always(200, statusOf({ leader: null })))
    assert.deepEqual([exitCode, requests[0]?.path], [1, '/v1/status'])
    assert.match(stdout, /^Writes to cluster orders through n1 fail\.\n/)
    assert.match(stdout, /\nCRITICAL {2}No leader: an election is in progress\./)
  })

  it('`propose --bytes-file` sends a file or standard input unchanged', async () => {
    const file = await run(['propose', '--bytes-file', join(directory, 'command')], applied)
    const stdin = (async function* () {
      yield Buffer.from([0, 255])
      yield Buffer.from([10])
    })()
    const input = await run(['propose', '--bytes-file', '-'], applied, { stdin })
    for (const { exitCode, requests } of [file, input]) {
      assert.deepEqual(
        [exitCode, requests[0]?.contentType, requests[0]?.body],
        [0, 'application/octet-stream', '\0\xff\n'],
      )
    }
  })

  it('a command connects to a unix socket from --api or from the settings', async () => {
    const socketPath = join(directory, 'api.sock')
    assert.equal((await run(['leader'], always(200, leader), {}, socketPath)).exitCode, 0)
    const clientConfig = () => ({ api: 'http://127.0.0.1:1', apiToken: null })
    assert.equal(
      (await run(['leader', '--api', `unix:${socketPath}`], always(200, leader), { clientConfig }, socketPath))
        .exitCode,
      0,
    )
  })

  it('a command sends the token of the settings or of --token-file', async () => {
    const sidecar = await startFakeSidecar(always(200, leader))
    try {
      const clientConfig = () => ({ api: sidecar.url, apiToken: 'from-the-settings' })
      await runAt(sidecar.url, ['leader'], { clientConfig })
      await runAt(sidecar.url, ['leader', '--token-file', join(directory, 'token')], { clientConfig })
      await runAt(sidecar.url, ['leader', '--token-file', join(directory, 'token'), '--api', sidecar.url], {
        clientConfig: () => assert.fail('this command must not read the settings'),
      })
      const sent = sidecar.requests.map((request) => request.authorization)
      assert.deepEqual(sent, ['Bearer from-the-settings', 'Bearer from-the-file', 'Bearer from-the-file'])
    } finally {
      await sidecar.close()
    }
  })
})

describe('commands', () => {
  const timestamp = place.timestamp
  const text = '{"b": 1.10,\n\t"2":"\u009b2J", "1":12345678901234567890}'
  const commands = [
    { index: 42, term: 3, timestamp, key: 'k', text },
    { index: 44, term: 3, timestamp, bytes: 'AP8=', skipped: true },
  ]
  const sent = commands
    .map((command) => `id: ${command.index}\nevent: command\ndata: ${JSON.stringify(command)}\n\n`)
    .join('')
  // The first stream has two commands. The second request fails with `compacted`, which ends the watch.
  const answers: () => Answers = () => {
    let streams = 0
    return ({ path }) => {
      if (path === '/v1/status') return { status: 200, body: statusOf({ commitIndex: 41 }) }
      if (streams++ > 0) return { status: 410, body: { code: 'compacted', detail: 'Gone.', firstIndex: 100 } }
      return (response) => response.writeHead(200, { 'content-type': 'text/event-stream' }).end(sent)
    }
  }

  it('`commands` prints new commands, resumes after a lost connection, and ends when its position is compacted', async () => {
    const { exitCode, stdout, stderr, requests } = await run(['commands'], answers())
    const printed = String.raw`{"b": 1.10,\n\t"2":"\u009b2J", "1":12345678901234567890}`
    assert.equal(stdout, `42  3  ${timestamp}  ${printed}  key k\n44  3  ${timestamp}  (skipped) bytes AP8=\n`)
    assert.deepEqual(
      [exitCode, stderr],
      [1, 'raft-sidecar: Gone; use --after 99 to begin with the first command that this node still holds\n'],
    )
    assert.deepEqual(
      requests.map(({ path, query, headers }) => [path, query.after, headers['last-event-id']]),
      [
        ['/v1/status', undefined, undefined],
        ['/v1/commands', '41', undefined],
        ['/v1/commands', '41', '44'],
      ],
    )
  })

  it('`commands --after` begins after an index, and --json prints one line per command', async () => {
    const { stdout, requests } = await run(['commands', '--after', '0', '--json'], answers())
    assert.deepEqual([requests[0]?.query.after, requests[0]?.query.text], ['0', 'true'])
    const lines = stdout.split('\n')
    assert.ok(lines[0]?.endsWith(String.raw`"command":{"b": 1.10,  "2":"\u009b2J", "1":12345678901234567890}}`))
    assert.deepEqual(
      lines.slice(0, 2).map((line) => JSON.parse(line)),
      [
        { index: 42, term: 3, timestamp, key: 'k', traceparent: null, skipped: false, command: JSON.parse(text) },
        { index: 44, term: 3, timestamp, key: null, traceparent: null, skipped: true, bytes: 'AP8=' },
      ],
    )
    assert.equal(lines[2], '')
  })
})

it('`add` shows the progress of the new member until it is a voter', async () => {
  const joining = member('n4', { role: 'joining', leader: false })
  const views = [
    { ...joining, snapshotPercent: 40 },
    { ...joining, lag: 7 },
    { ...joining, role: 'voter' },
  ]
  const added = { ...membership, members: [{ id: 'n4', peerAddress: '10.0.0.4:4000', role: 'joining' }] }
  let polls = 0
  const { exitCode, stdout, requests } = await run(['add', '10.0.0.4:4000'], ({ method }) => {
    return { status: 200, body: method === 'POST' ? added : { members: [views[polls++]] } }
  })
  assert.deepEqual([exitCode, requests[0]?.body], [0, '{"peerAddress":"10.0.0.4:4000"}'])
  assert.deepEqual(stdout.split('\n').slice(0, 2), ['n4 is a member', 'Members after the change: n4 (joining)'])
  assert.deepEqual(stdout.split('\n').slice(3), [
    'n4 is catching up, lag: 40 % of the snapshot',
    'n4 is catching up, lag: 7',
    'n4 is a voter',
    '',
  ])
})

it('`watch` prints keys and their changes', async () => {
  const events = [
    ['set', item],
    ['synced', { index: 41 }],
    ['deleted', { key: 'k', modifiedIndex: 42 }],
  ] as const
  const sent = events.map(([name, data]) => `event: ${name}\ndata: ${JSON.stringify(data)}\n\n`).join('')
  let streams = 0
  const { stdout, requests } = await run(['watch', 'a/'], () => {
    if (streams++ > 0) return { status: 401, body: { code: 'unauthorized', detail: 'No.' } }
    return (response) => response.writeHead(200, { 'content-type': 'text/event-stream' }).end(sent)
  })
  assert.equal(requests[0]?.query.prefix, 'a/')
  assert.equal(stdout, 'set      k  {"a":[1]}\nsynced   at index 41: changes follow\ndeleted  k\n')
})

describe('--json', () => {
  const applied = { ...place, result: { ok: true } }
  const cases: readonly (readonly [readonly string[], unknown])[] = [
    [['status'], statusOf()],
    [['leader'], leader],
    [['propose', '1'], applied],
    [['propose', '1', '--wait', 'committed'], place],
    [['get', 'k'], item],
    [['set', 'k', '1'], written],
    [['delete', 'k'], { key: 'k', existed: true }],
    [['skip', '41'], skipped],
    [['remove', 'n3'], membership],
  ]
  for (const [args, body] of cases) {
    it(`\`${args.join(' ')} --json\` prints the answer of the API on one line`, async () => {
      const { exitCode, stdout, stderr } = await run([...args, '--json'], always(200, body))
      assert.deepEqual([exitCode, stdout, stderr], [0, `${JSON.stringify(body)}\n`, ''])
    })
  }

  it('`transfer --json` prints the leader, `members --json` an array, and `list --json` one line per item', async () => {
    const members = await run(['members', '--json'], always(200, { members: [member('n1')] }))
    assert.equal(members.stdout, `${JSON.stringify([member('n1')])}\n`)
    const transfer = await run(['transfer', '--json'], always(200, { leader }))
    assert.equal(transfer.stdout, `${JSON.stringify(leader)}\n`)
    const list = await run(['list', '--json'], always(200, { items: [item, item], next: null }))
    assert.equal(list.stdout, `${JSON.stringify(item)}\n`.repeat(2))
  })

  it('an error with --json is printed as JSON on standard error', async () => {
    const answers = problem(504, 'apply-pending', 'It waits.', { outcome: 'committed', index: 42, term: 3 })
    const { exitCode, stdout, stderr } = await run(['set', 'k', '1', '--json', ...quick], answers)
    assert.deepEqual([exitCode, stdout], [6, ''])
    assert.deepEqual(JSON.parse(stderr), {
      error: {
        code: 'apply-pending',
        message: 'It waits; it is committed at index 42, term 3, and will be applied',
        outcome: 'committed',
        index: 42,
        term: 3,
      },
    })
  })
})

describe('errors', () => {
  const notApplied = { outcome: 'not_applied' }
  const here = { outcome: 'committed', index: 42, term: 3 }
  const cases: readonly (readonly [readonly string[], Answers, number, string])[] = [
    [['leader'], problem(503, 'no-leader', 'No leader.'), 1, 'No leader is known: `raft-sidecar status` says why'],
    [['set', 'k', '1'], problem(507, 'storage-full', 'The disk is full.', notApplied), 1, 'The disk is full'],
    [
      ['set', 'k', '1'],
      problem(401, 'unauthorized', 'Send the header.', notApplied),
      1,
      'Send the header; give the token with --token-file or API_TOKEN',
    ],
    [
      ['set', 'k', '1', '--if-match', '3'],
      problem(412, 'condition-failed', 'Its version is 4.', { ...here, modifiedIndex: 4 }),
      7,
      'Its version is 4',
    ],
    [
      ['propose', '1'],
      problem(422, 'command-skipped', 'It was left out.', here),
      1,
      'It was left out; it is committed at index 42, term 3',
    ],
    [
      ['propose', '1'],
      problem(504, 'result-unknown', 'The result is unknown.', here),
      6,
      'The result is unknown; it is committed at index 42, term 3',
    ],
    [['skip', '3'], problem(409, 'not-skippable', 'It was not rejected.', notApplied), 1, 'It was not rejected'],
    [['transfer', 'n9'], problem(422, 'unknown-member', 'There is no n9.'), 1, 'There is no n9'],
    [
      ['propose', '1', ...quick],
      problem(504, 'commit-timeout', 'Not committed in 5 s.', { outcome: 'unknown' }),
      3,
      'Not committed in 5 s; the command may still be committed',
    ],
    [['get', 'k'], problem(404, 'key-not-found', 'No key.'), 4, 'The key "k" does not exist'],
    [['get', 'k', ...quick], problem(504, 'read-timeout', 'No majority answered.'), 1, 'No majority answered'],
    [['delete', 'k'], always(200, { key: 'k', existed: false }), 4, 'The key "k" does not exist'],
    [
      ['delete', '--prefix', 'a/'],
      problem(409, 'too-many-matches', 'Use longer prefixes.', { outcome: 'committed', index: 42, term: 3 }),
      1,
      'Use longer prefixes',
    ],
    [
      ['propose', '1', ...quick],
      problem(504, 'apply-pending', 'It waits.', { outcome: 'committed', index: 42, term: 3 }),
      6,
      'It waits; it is committed at index 42, term 3, and will be applied',
    ],
  ]
  for (const [args, answers, exitCode, line] of cases) {
    it(`\`${args.join(' ')}\` fails with exit code ${exitCode} and "${line}"`, async () => {
      const outcome = await run(args, answers)
      assert.deepEqual([outcome.exitCode, outcome.stderr], [exitCode, `raft-sidecar: ${line}\n`])
    })
  }

  it('every command gives exit code 5 when the sidecar is unreachable', async () => {
    const { url, close } = await startFakeSidecar(() => null)
    await close()
    for (const args of [
      ['status'],
      ['leader'],
      ['get', 'k'],
      ['set', 'k', '1'],
      ['watch'],
      ['commands', '--after', '0'],
    ]) {
      const { exitCode, stderr } = await runAt(url, args)
      assert.equal(exitCode, 5)
      assert.match(
        stderr,
        new RegExp(`^raft-sidecar: Cannot reach the sidecar at ${url}: .*ECONNREFUSED.*; is it running, .*\\n$`),
      )
    }
  })

  it('a lost connection gives exit code 3 for a proposal and 5 for a read', async () => {
    const proposal = await run(['propose', '1', ...quick], () => null)
    assert.equal(proposal.exitCode, 3)
    assert.match(proposal.stderr, /; the command may still be committed\n$/)
    const read = await run(['get', 'k', ...quick], () => null)
    assert.equal(read.exitCode, 5)
    assert.match(read.stderr, /answers nothing while its file system is frozen\n$/)
  })

  it('an invalid setting gives exit code 78', async () => {
    const clientConfig = () => {
      throw new FatalError(exitCodes.configuration, 'API_LISTEN="x" does not fit')
    }
    const { exitCode, stderr } = await runAt('', ['status'], { clientConfig })
    assert.deepEqual([exitCode, stderr], [78, 'raft-sidecar: API_LISTEN="x" does not fit\n'])
  })

  it('control characters in the answer of the sidecar do not reach the terminal', async () => {
    const { stderr } = await run(['set', 'k', '1'], problem(400, 'x', 'red \u001b[31m', notApplied))
    assert.equal(stderr, 'raft-sidecar: red \ufffd[31m\n')
  })
})

describe('--instance', () => {
  const settings = { apiToken: null, node: { cluster: 'orders', id: 'n1' } }

  it('never describes or changes another service that has the address of this one', async () => {
    const sidecar = await startFakeSidecar(always(200, { ...statusOf(), cluster: 'payments', id: 'n2' }))
    try {
      const clientConfig = () => ({ ...settings, api: sidecar.url })
      for (const args of [['status'], ['why'], ['set', 'k', '1'], ['remove', 'n3']]) {
        const { exitCode, stdout, stderr } = await runAt('', [...args, '--instance', 'orders'], { clientConfig })
        assert.deepEqual([exitCode, stdout], [5, ''])
        assert.equal(
          stderr,
          `raft-sidecar: The service orders does not run: n2 of payments answers at ${sidecar.url}. \`systemctl status raft-sidecar@orders\` says why. Each service needs its own API_LISTEN\n`,
        )
      }
      assert.deepEqual(new Set(sidecar.requests.map(({ path }) => path)), new Set(['/v1/status']))
    } finally {
      await sidecar.close()
    }
  })

  it('accepts any node when a drop-in, and not the file of the service, sets its name', async () => {
    const sidecar = await startFakeSidecar(always(200, { ...statusOf(), cluster: 'orders', id: 'n2' }))
    try {
      const node = { cluster: undefined, id: undefined }
      const clientConfig = () => ({ ...settings, api: sidecar.url, node })
      assert.equal((await runAt('', ['status', '--instance', 'orders'], { clientConfig })).exitCode, 0)
    } finally {
      await sidecar.close()
    }
  })

  it('names the service when it cannot be reached, or another one refuses its token', async () => {
    const advice = /; `systemctl status raft-sidecar@orders` says whether the service runs\n$/
    const sidecar = await startFakeSidecar(problem(401, 'unauthorized', 'Send the header.'))
    const clientConfig = () => ({ ...settings, api: sidecar.url })
    assert.match((await runAt('', ['status', '--instance', 'orders'], { clientConfig })).stderr, advice)
    await sidecar.close()
    const { exitCode, stderr } = await runAt('', ['status', '--instance', 'orders'], { clientConfig })
    assert.equal(exitCode, 5)
    assert.match(stderr, advice)
  })
})

describe('wrong command lines', () => {
  const cases: readonly (readonly [readonly string[], RegExp])[] = [
    [[], /^Usage: raft-sidecar/],
    [['sat'], /unknown command 'sat'/],
    [['get'], /missing required argument 'key'/],
    [['get', 'a', 'b'], /too many arguments/],
    [['get', 'a', '--timeout', '5'], /Give 100ms to 60s, such as 500ms or 5s\./],
    [['get', 'a', '--timeout', '90s'], /Give 100ms to 60s/],
    [['get', 'a', '--api', 'ftp://x'], /Give http:\/\/host:port or unix:\/path\./],
    [['get', 'a', '--api', 'http://x/path'], /Give http:\/\/host:port or unix:\/path\./],
    [
      ['get', 'a', '--api', 'https://x'],
      /The API has no TLS: give http:\/\/host:port\. Only the client libraries reach/,
    ],
    [['get', 'a', '--token-file', '/nowhere/token'], /^raft-sidecar: Cannot read \/nowhere\/token: ENOENT/],
    [['propose'], /^raft-sidecar: Give the command either as JSON or with --bytes-file\n$/],
    [['propose', '1', '--bytes-file', '-'], /^raft-sidecar: Give the command either as JSON or with --bytes-file\n$/],
    [
      ['propose', '{a:1}'],
      /^raft-sidecar: Not JSON: \{a:1\}; quote it for the shell, or send bytes with --bytes-file\n$/,
    ],
    [['propose', '1', '--wait', 'never'], /Allowed choices are applied, committed, delivered\./],
    [['propose', '--bytes-file', '/nowhere'], /^raft-sidecar: Cannot read \/nowhere: ENOENT/],
    [['propose', '--bytes-file', '/'], /^raft-sidecar: \/ is a directory: give a file\n$/],
    [['delete'], /Give either a key or --prefix\n$/],
    [['delete', '--prefix', 'a/', '--if-match', '3'], /--if-match needs a key/],
    [['set', 'k', '1', '--if-match', '3', '--if-none-match'], /Give either --if-match or --if-none-match\n$/],
    [['set', 'k', '1', '--if-match', 'x'], /Give the index of an entry, from 1 on\./],
    [['remove', ''], /^raft-sidecar: No member can have the id "": `raft-sidecar members --all` lists all of them\n$/],
    [['skip', '0'], /Give the index of an entry, from 1 on\./],
    [['commands', '--after', '-1'], /Give the index of an entry, or 0\./],
    [['propose', '1', '--key', 'a b'], /Give 1 to 255 visible ASCII characters\./],
    [['run', 'now'], /too many arguments/],
  ]
  for (const [args, complaint] of cases) {
    it(`\`${['raft-sidecar', ...args].join(' ')}\` gives exit code 2 and says what is wrong`, async () => {
      const { exitCode, stdout, stderr } = await runAt('http://127.0.0.1:1', args)
      assert.deepEqual([exitCode, stdout], [2, ''])
      assert.match(stderr, complaint)
      assert.ok(!/\n\s+at /.test(stderr), 'no stack')
    })
  }
})

describe('run', () => {
  it('`run` starts the node', async () => {
    let runs = 0
    const { exitCode } = await runAt('', ['run'], { run: async () => void runs++ })
    assert.deepEqual([exitCode, runs], [0, 1])
  })

  it('`run` ends with the exit code of its error', async () => {
    const failure = new FatalError(exitCodes.dataError, 'The log is damaged')
    const { exitCode, stderr } = await runAt('', ['run'], { run: () => Promise.reject(failure) })
    assert.deepEqual([exitCode, stderr], [65, 'raft-sidecar: The log is damaged\n'])
  })
})

describe('help and version', () => {
  it('`--help` lists the commands and the exit codes', async () => {
    const { exitCode, stdout, stderr } = await runAt('', ['--help'])
    assert.deepEqual([exitCode, stderr], [0, ''])
    for (const text of [
      'run',
      'status',
      'leader',
      'transfer',
      'members',
      'watch',
      'skip',
      'list',
      'propose',
      'get',
      'set',
      'delete',
      'snapshot',
      'restore',
      'log',
      'Exit codes:',
      'damaged',
      'unknown outcome',
    ]) {
      assert.ok(stdout.includes(text), text)
    }
  })

  it('`set --help` explains VALUE', async () => {
    assert.match(
      (await runAt('', ['set', '--help'])).stdout.replace(/\s+/g, ' '),
      /any other text is stored as a string/,
    )
  })

  it('`--version` prints the version', async () => {
    assert.equal((await runAt('', ['--version'])).stdout, '0.1.0\n')
  })
})
