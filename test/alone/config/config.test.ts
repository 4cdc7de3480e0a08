// Each invalid environment variable gives its exact error message, and .env.example matches the schema.

import assert from 'node:assert/strict'
import { fstatSync } from 'node:fs'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { networkInterfaces, tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { parseEnv } from 'node:util'
import { exitCodes, FatalError } from '../../../src/server/base/errors.ts'
import {
  allowsInsecurePeers,
  loadClientConfig,
  loadConfig,
  loadInstanceConfig,
  loadInstanceDirectoryConfig,
} from '../../../src/server/config/config.ts'
import { settings } from '../../../src/server/config/settings.ts'

type Variables = Readonly<Record<string, string | undefined>>

const hasIPv6 = JSON.stringify(networkInterfaces()).includes('"::1"')
const peerSecret = `peer_${'p'.repeat(43)}`
const newPeerSecret = `peer_${'q'.repeat(43)}`
const good: Variables = {
  NODE_ID: 'n1',
  MEMBERS: 'n1=10.0.0.1:4000,n2=10.0.0.2:4000,n3=[fd00::3]:4000',
  PEER_SECRET: peerSecret,
}
const token = '0123456789abcdef'
const secret = `whsec_${Buffer.alloc(24, 'a').toString('base64')}`
const longSecret = `whsec_${Buffer.alloc(64, 'b').toString('base64')}`
let workingDirectory = ''

before(async () => {
  workingDirectory = await mkdtemp(join(tmpdir(), 'raft-sidecar-config-'))
})

after(async () => {
  await rm(workingDirectory, { recursive: true })
})

function load(variables: Variables) {
  return loadConfig({ ...good, ...variables }, workingDirectory)
}

function refusal(attempt: () => unknown): string {
  try {
    attempt()
  } catch (error) {
    assert.ok(error instanceof FatalError, `not a FatalError: ${error}`)
    assert.equal(error.exitCode, exitCodes.configuration)
    assert.ok(!error.message.includes('\n'), 'the message must be one line')
    return error.message
  }
  assert.fail('the configuration was accepted')
}

async function inDirectory<T>(run: (directory: string) => Promise<T> | T): Promise<T> {
  const directory = await mkdtemp(join(tmpdir(), 'raft-sidecar-config-'))
  try {
    return await run(directory)
  } finally {
    await rm(directory, { recursive: true })
  }
}

describe('an invalid variable gives one line with its name, its value and the fix', () => {
  const cases: readonly (readonly [Variables, string])[] = [
    [
      { NODE_ID: undefined },
      'NODE_ID is not set: give the id of this node: 1 to 64 letters, digits, dots, underscores or hyphens',
    ],
    [
      { NODE_ID: '' },
      'NODE_ID is not set: give the id of this node: 1 to 64 letters, digits, dots, underscores or hyphens',
    ],
    [
      { NODE_ID: 'n 1' },
      'NODE_ID="n 1" is invalid: give the id of this node: 1 to 64 letters, digits, dots, underscores or hyphens',
    ],
    [{ CLUSTER: 'a/b' }, 'CLUSTER="a/b" is invalid: give 1 to 64 letters, digits, dots, underscores or hyphens'],
    [
      { JOIN: '10.0.0.1:4000' },
      'JOIN="10.0.0.1:4000" is set together with MEMBERS: remove JOIN on founding members, and MEMBERS on other nodes',
    ],
    [
      { MEMBERS: undefined, PEER_LISTEN: '10.0.0.4:4000', JOIN: '10.0.0.1' },
      'JOIN="10.0.0.1" is invalid: give addresses of nodes in the cluster to join, such as 10.0.0.1:4000,10.0.0.2:4000',
    ],
    [{ MEMBERS: 'n1' }, 'MEMBERS="n1" holds "n1": write each member as id=host:port'],
    [{ MEMBERS: 'n1=10.0.0.1:4000,' }, 'MEMBERS="n1=10.0.0.1:4000," holds "": write each member as id=host:port'],
    [
      { MEMBERS: 'n1=10.0.0.1' },
      'MEMBERS="n1=10.0.0.1" has no valid address for n1: write host:port, with IPv6 in brackets',
    ],
    [
      { MEMBERS: 'n1=fd00::1:4000' },
      'MEMBERS="n1=fd00::1:4000" has no valid address for n1: write host:port, with IPv6 in brackets',
    ],
    [{ MEMBERS: 'n1=h:0' }, 'MEMBERS="n1=h:0" has no valid address for n1: write host:port, with IPv6 in brackets'],
    [
      { MEMBERS: 'n1=0.0.0.0:1' },
      'MEMBERS="n1=0.0.0.0:1" gives n1 the address 0.0.0.0, which no other node can dial: write its own one, and set PEER_LISTEN',
    ],
    [{ MEMBERS: 'n1=a:1,n1=b:1' }, 'MEMBERS="n1=a:1,n1=b:1" names n1 twice: give each member its own id'],
    [{ MEMBERS: 'n1=a:1,n2=a:1' }, 'MEMBERS="n1=a:1,n2=a:1" gives a:1 to two members: give each its own address'],
    [{ MEMBERS: 'n2=a:1' }, 'MEMBERS="n2=a:1" does not name this node: add n1, or correct NODE_ID'],
    [
      { MEMBERS: [1, 2, 3, 4, 5, 6, 7, 8].map((n) => `n${n}=h${n}:1`).join() },
      'MEMBERS="n1=h1:1,n2=h2:1,n3=h3:1,n4=h4:1,n5=h5:1,n6=h6:1,n7=h7:1,n8=h8:1" names 8 members: give at most 7',
    ],
    [
      { MEMBERS: undefined },
      'PEER_LISTEN is not set, and neither is MEMBERS: give an address such as 0.0.0.0:4000 or [::]:4000',
    ],
    [{ PEER_LISTEN: '4000' }, 'PEER_LISTEN="4000" is invalid: give an address such as 0.0.0.0:4000 or [::]:4000'],
    [
      { PEER_LISTEN: '10.0.0.256:4000' },
      'PEER_LISTEN="10.0.0.256:4000" is invalid: give an address such as 0.0.0.0:4000 or [::]:4000',
    ],
    [{ PEER_LISTEN: 'h:65536' }, 'PEER_LISTEN="h:65536" is invalid: give an address such as 0.0.0.0:4000 or [::]:4000'],
    [
      { API_LISTEN: 'unix:relative' },
      'API_LISTEN="unix:relative" is invalid: give an address such as 127.0.0.1:4001, or unix:/path/of/socket',
    ],
    [
      { PEER_LISTEN: '127.0.0.1:4001' },
      'API_LISTEN="127.0.0.1:4001" is also the address for peers: use another port in MEMBERS or PEER_LISTEN',
    ],
    [
      { API_LISTEN: '0.0.0.0:4001' },
      'API_LISTEN="0.0.0.0:4001" is open to other machines: set API_TOKENS_FILE or API_TOKEN, or listen on 127.0.0.1',
    ],
    [
      { API_LISTEN: '[fd00::1]:4001' },
      'API_LISTEN="[fd00::1]:4001" is open to other machines: set API_TOKENS_FILE or API_TOKEN, or listen on 127.0.0.1',
    ],
    [
      { API_TOKEN: 'short' },
      'API_TOKEN (value not shown) is invalid: give 16 to 512 visible ASCII characters without spaces',
    ],
    [{ SNAPSHOT_THRESHOLD: '0' }, 'SNAPSHOT_THRESHOLD="0" is invalid: give a whole number from 1 to 1000000000'],
    [{ MAX_LOG_ENTRIES: '-1' }, 'MAX_LOG_ENTRIES="-1" is invalid: give a whole number from 0 to 1000000000'],
    [{ SNAPSHOT_SEND_RATE: '1KiB' }, 'SNAPSHOT_SEND_RATE="1KiB" is invalid: give a size from 64KiB to 64GiB'],
    [{ DISK_RESERVE_BYTES: 'some' }, 'DISK_RESERVE_BYTES="some" is invalid: give a size such as 64MiB, or 0 for none'],
    [{ STATUS_LISTEN: 'all' }, 'STATUS_LISTEN="all" is invalid: give an address such as 0.0.0.0:4002'],
    [
      { APP_URL: 'ftp://h/x' },
      'APP_URL="ftp://h/x" is invalid: give a URL such as http://127.0.0.1:8080/raft, without a password or a query',
    ],
    [
      { APP_URL: 'http://h/x ; y' },
      'APP_URL="http://h/x ; y" is invalid: give a URL such as http://127.0.0.1:8080/raft, without a password or a query',
    ],
    [
      { API_LISTEN: 'unix:/run/api.sock # y' },
      'API_LISTEN="unix:/run/api.sock # y" is invalid: give an address such as 127.0.0.1:4001, or unix:/path/of/socket',
    ],
    [
      { APP_URL: 'http://me:secret@h/x' },
      'APP_URL="http://***@h/x" is invalid: give a URL such as http://127.0.0.1:8080/raft, without a password or a query',
    ],
    ...[
      'plain',
      'whsec_',
      `whsec_${'A'.repeat(28)}`,
      `whsec_${'A'.repeat(92)}`,
      'whsec_AAAA',
      `${secret} ${secret} ${secret}`,
    ].map(
      (APP_SECRET) =>
        [
          { APP_SECRET },
          'APP_SECRET (value not shown) is invalid: give whsec_ and the base64 of 24 to 64 bytes, or two of them, separated by a space, while one replaces the other',
        ] as const,
    ),
    ...['healthz', 'http://127.0.0.1/healthz', '//elsewhere/healthz', '/a b', '/a#b'].map(
      (APP_HEALTH) =>
        [
          { APP_URL: 'http://127.0.0.1:8080', APP_HEALTH },
          `APP_HEALTH="${APP_HEALTH}" is invalid: give a path on the host of APP_URL or APP_WEBHOOK_URL, such as /healthz`,
        ] as const,
    ),
    [
      { APP_HEALTH: '/healthz' },
      'APP_HEALTH="/healthz" needs an application: set APP_URL or APP_WEBHOOK_URL, or remove APP_HEALTH',
    ],
    [
      { ADVERTISE_APP_URL: 'h:8080\nx' },
      'ADVERTISE_APP_URL="h:8080\\nx" is invalid: give a URL such as http://10.0.0.1:8080, without a password or a query',
    ],
    [
      { ELECTION_TIMEOUT_MIN_MS: '1s' },
      'ELECTION_TIMEOUT_MIN_MS="1s" is invalid: give a whole number of ms from 20 to 600000',
    ],
    [
      { ELECTION_TIMEOUT_MAX_MS: '1000' },
      'ELECTION_TIMEOUT_MAX_MS="1000" is not above ELECTION_TIMEOUT_MIN_MS=1000: give about twice as much',
    ],
    [
      { HEARTBEAT_INTERVAL_MS: '501' },
      'HEARTBEAT_INTERVAL_MS="501" is over half of ELECTION_TIMEOUT_MIN_MS=1000, so that one late heartbeat would start an election: give at most 500',
    ],
    [{ LEASE_READS: 'maybe' }, 'LEASE_READS="maybe" is invalid: give one of true, false'],
    [{ MAX_CLOCK_DRIFT_PPM: '0' }, 'MAX_CLOCK_DRIFT_PPM="0" is invalid: give a whole number from 1 to 200000'],
    [{ RPC_TIMEOUT_MS: '0' }, 'RPC_TIMEOUT_MS="0" is invalid: give a whole number of ms from 10 to 600000'],
    [{ SEGMENT_BYTES: '16MB' }, 'SEGMENT_BYTES="16MB" is invalid: give a size such as 65536, 64KiB, 16MiB or 1GiB'],
    [{ SEGMENT_BYTES: '4KiB' }, 'SEGMENT_BYTES="4KiB" is invalid: give a size from 64KiB to 1GiB'],
    [{ SEGMENT_BYTES: '1MiB' }, 'MAX_COMMAND_BYTES="1MiB" is over half of SEGMENT_BYTES=1MiB: give at most 512KiB'],
    [{ MAX_COMMAND_BYTES: '1GiB' }, 'MAX_COMMAND_BYTES="1GiB" is invalid: give a size from 128 to 16MiB'],
    [
      { MAX_PENDING_BYTES: '512KiB' },
      'MAX_PENDING_BYTES="512KiB" is smaller than one command of MAX_COMMAND_BYTES=1MiB: give at least that',
    ],
    [{ MAX_PENDING_PROPOSALS: '-1' }, 'MAX_PENDING_PROPOSALS="-1" is invalid: give a whole number from 1 to 1000000'],
    [{ APPLY_BATCH_COMMANDS: '1.5' }, 'APPLY_BATCH_COMMANDS="1.5" is invalid: give a whole number from 1 to 100000'],
    [{ APPLY_BATCH_BYTES: '1GiB' }, 'APPLY_BATCH_BYTES="1GiB" is invalid: give a size from 1KiB to 64MiB'],
    [{ MAX_INFLIGHT_APPENDS: '257' }, 'MAX_INFLIGHT_APPENDS="257" is invalid: give a whole number from 1 to 256'],
    [{ APP_TIMEOUT_MS: 'never' }, 'APP_TIMEOUT_MS="never" is invalid: give a whole number of ms from 10 to 3600000'],
    [
      { LOG_LEVEL: 'verbose' },
      'LOG_LEVEL="verbose" is invalid: give one of trace, debug, info, warn, error, fatal, silent',
    ],
    [
      { NOTIFY_SOCKET: '/run/systemd/notify', WATCHDOG_USEC: '2000000' },
      'WATCHDOG_USEC="2000000" is invalid: set WatchdogSec= to 10s or more, or remove it',
    ],
    [
      { PEER_SECRET: undefined },
      'PEER_LISTEN="10.0.0.1:4000" is open to other machines: run `raft-sidecar secret > peer.secret`, copy the file to every node, and set PEER_SECRET_FILE to its path',
    ],
    ...['too short', `${peerSecret}x`, `${peerSecret} ${newPeerSecret} ${peerSecret}`].map(
      (value) =>
        [
          { PEER_SECRET: value },
          'PEER_SECRET (value not shown) is invalid: give what `raft-sidecar secret` prints, or two of these while the first one replaces the second',
        ] as const,
    ),
    [
      { PEER_SECRET: undefined, TLS_CERT: 'n1.pem', TLS_CA: 'ca.pem' },
      'TLS_KEY is not set: TLS_CERT, TLS_KEY and TLS_CA are needed together',
    ],
  ]
  for (const [variables, line] of cases) {
    it(line, () => {
      assert.equal(
        refusal(() => load(variables)),
        line,
      )
    })
  }

  it('no number may be infinite', () => {
    const numbers = Object.entries<object>(settings.properties).filter(([, each]) => 'maximum' in each)
    assert.ok(numbers.length > 10)
    for (const [name] of numbers)
      for (const value of ['Infinity', '-Infinity', '1e999'])
        assert.match(
          refusal(() => load({ [name]: value })),
          new RegExp(`^${name}="-?Infinity" is invalid: give a whole number `),
        )
  })

  it('several invalid variables are reported in one line', () => {
    assert.equal(
      refusal(() => load({ LOG_LEVEL: 'x', LEASE_READS: 'y' })),
      'LEASE_READS="y" is invalid: give one of true, false; LOG_LEVEL="x" is invalid: give one of trace, debug, info, warn, error, fatal, silent',
    )
  })

  it('a long value is truncated', () => {
    assert.match(
      refusal(() => load({ CLUSTER: 'x'.repeat(5000) })),
      /^CLUSTER="x{120}…" is invalid/,
    )
  })
})

describe('credentials for peers', () => {
  const open = { PEER_SECRET: undefined }

  it('are not needed on loopback, or with PEER_INSECURE', () => {
    const members = 'n1=127.0.0.1:4000,n2=127.0.0.1:4010'
    assert.equal(load({ ...open, MEMBERS: members }).peerCredentials, null)
    for (const host of ['[::1]', '[0:0:0:0:0:0:0:1]', 'localhost', 'LOCALHOST', 'localhost.', 'ip6-localhost'])
      assert.equal(load({ ...open, PEER_LISTEN: `${host}:4000` }).peerCredentials, null)
    const config = load({ ...open, PEER_INSECURE: 'true' })
    assert.deepEqual([config.peerCredentials, config.peerInsecure], [null, true])
  })

  it('are bypassed by PEER_INSECURE, unless the node is on loopback and has none', () => {
    const local = { PEER_LISTEN: '127.0.0.1:4000' }
    for (const given of [{}, open, local]) assert.ok(allowsInsecurePeers(load({ ...given, PEER_INSECURE: 'true' })))
    for (const given of [{}, { ...open, ...local }, { ...open, ...local, PEER_INSECURE: 'true' }])
      assert.ok(!allowsInsecurePeers(load(given)))
  })

  it('are secrets that can be replaced in their file', () =>
    inDirectory(async (directory) => {
      const file = join(directory, 'PEER_SECRET')
      await writeFile(file, `${newPeerSecret}\n${peerSecret}\n`)
      const expected = { kind: 'secret', secrets: [newPeerSecret, peerSecret], file }
      assert.deepEqual(load({ ...open, PEER_SECRET_FILE: file }).peerCredentials, expected)
      assert.deepEqual(load({ ...open, CREDENTIALS_DIRECTORY: directory }).peerCredentials, expected)
    }))

  it('are the certificates that systemd has loaded, unless a setting names another file', () =>
    inDirectory(async (directory) => {
      for (const name of ['TLS_CERT', 'TLS_KEY', 'TLS_CA']) await writeFile(join(directory, name), '')
      assert.deepEqual(load({ ...open, CREDENTIALS_DIRECTORY: directory, TLS_CA: '/ca.pem' }).peerCredentials, {
        kind: 'certificate',
        certificateFile: join(directory, 'TLS_CERT'),
        keyFile: join(directory, 'TLS_KEY'),
        authorityFile: '/ca.pem',
      })
    }))

  it('can be a secret and certificates together, with a warning', () => {
    const { peerCredentials, warnings } = load({ TLS_CERT: 'n1.pem', TLS_KEY: 'n1.key', TLS_CA: 'ca.pem' })
    assert.equal(peerCredentials?.kind, 'both')
    assert.match(warnings.join(), /remove one of the two/)
  })

  it('are the paths of a certificate, its key and its authority', () => {
    const config = load({ ...open, TLS_CERT: 'n1.pem', TLS_KEY: '/etc/n1.key', TLS_CA: 'ca.pem' })
    assert.deepEqual(config.peerCredentials, {
      kind: 'certificate',
      certificateFile: join(workingDirectory, 'n1.pem'),
      keyFile: '/etc/n1.key',
      authorityFile: join(workingDirectory, 'ca.pem'),
    })
  })
})

describe('the defaults', () => {
  it('are those of the contract', () => {
    assert.deepEqual(load({}), {
      nodeId: 'n1',
      cluster: 'default',
      members: [
        { id: 'n1', peerAddress: '10.0.0.1:4000', role: 'voter' },
        { id: 'n2', peerAddress: '10.0.0.2:4000', role: 'voter' },
        { id: 'n3', peerAddress: '[fd00::3]:4000', role: 'voter' },
      ],
      join: null,
      zone: null,
      leaveOnStop: false,
      peerAddress: '10.0.0.1:4000',
      peerListen: { host: '10.0.0.1', port: 4000 },
      peerCredentials: { kind: 'secret', secrets: [peerSecret], file: null },
      peerInsecure: false,
      dataDir: join(workingDirectory, 'data'),
      apiListen: { kind: 'tcp', host: '127.0.0.1', port: 4001 },
      apiToken: null,
      apiTokensFile: null,
      statusListen: null,
      appUrl: null,
      givesUpHooks: false,
      appWebhookUrl: null,
      appSecrets: [],
      appHeaders: {},
      appHealth: null,
      appWebhookProbe: 'auto',
      advertiseAppUrl: null,
      electionTimeoutMinMs: 1000,
      electionTimeoutMaxMs: 2000,
      heartbeatIntervalMs: 300,
      leaderPriority: 1,
      leaseReads: false,
      maxClockDriftPpm: 100_000,
      rpcTimeoutMs: 5000,
      bootWaitMs: 30_000,
      segmentBytes: 16 * 1024 * 1024,
      snapshotThreshold: 5000,
      maxLogEntries: 10_000,
      snapshotSendBytesPerSecond: 64 * 1024 * 1024,
      compareApplications: true,
      compareStoresMs: 300_000,
      diskReserveBytes: 64 * 1024 * 1024,
      pastLogBytes: 1024 ** 3,
      maxCommandBytes: 1024 * 1024,
      maxPendingProposals: 20_000,
      maxPendingBytes: 64 * 1024 * 1024,
      maxStoreBytes: 2 ** 30,
      maxIdempotencyKeys: 250_000,
      applyBatchCommands: 1000,
      applyBatchBytes: 1024 * 1024,
      maxInflightAppends: 2,
      appTimeoutMs: 30_000,
      stopGraceMs: 28_000,
      logLevel: 'info',
      shared: {
        ELECTION_TIMEOUT_MIN_MS: '1000',
        ELECTION_TIMEOUT_MAX_MS: '2000',
        HEARTBEAT_INTERVAL_MS: '300',
        LEASE_READS: 'false',
        MAX_CLOCK_DRIFT_PPM: '100000',
        MAX_COMMAND_BYTES: '1MiB',
        MAX_IDEMPOTENCY_KEYS: '250000',
        MAX_STORE_BYTES: '1GiB',
        COMPARE_APPLICATIONS: 'true',
      },
      serviceManager: { notifySocket: null, watchdogMs: null, logsToJournal: false },
      warnings: [],
      places: {},
    })
  })

  it('count as equal on two members when one of them writes a size in another unit', () => {
    assert.deepEqual(load({ MAX_COMMAND_BYTES: '1048576' }).shared, load({}).shared)
  })

  it('are in .env.example, which has exactly the variables of the schema', async () => {
    const example = parseEnv(await readFile(new URL('../../../.env.example', import.meta.url), 'utf8'))
    const expected = Object.entries<object>(settings.properties).map(([name, property]) => [
      name,
      'default' in property ? String(property.default) : '',
    ])
    assert.deepEqual(
      { ...example },
      {
        ...Object.fromEntries(expected),
        API_TOKEN_FILE: '',
        APP_SECRET_FILE: '',
        APP_HEADERS_FILE: '',
        PEER_SECRET_FILE: '',
      },
    )
  })

  it('apply when .env.example is copied without changes', async () => {
    const example = await readFile(new URL('../../../.env.example', import.meta.url), 'utf8')
    await inDirectory(async (directory) => {
      await writeFile(join(directory, '.env'), example)
      assert.deepEqual({ ...loadConfig({ ...good, DATA_DIR: '/d' }, directory), places: {} }, load({ DATA_DIR: '/d' }))
    })
  })

  it('are frozen at every level', () => {
    const config = load({})
    assert.ok(Object.isFrozen(config) && Object.isFrozen(config.apiListen) && Object.isFrozen(config.members?.[0]))
  })
})

describe('the configuration accepts', () => {
  it('lease reads', () => {
    assert.deepEqual(
      ['true', 'false'].map((value) => load({ LEASE_READS: value }).leaseReads),
      [true, false],
    )
  })

  it('a data directory from systemd, unless one is set', () => {
    assert.equal(load({ STATE_DIRECTORY: '/var/lib/raft-sidecar/n1' }).dataDir, '/var/lib/raft-sidecar/n1')
    assert.equal(load({ STATE_DIRECTORY: '/var/lib/x', DATA_DIR: '/srv/raft' }).dataDir, '/srv/raft')
    assert.equal(load({ DATA_DIR: 'here' }).dataDir, join(workingDirectory, 'here'))
  })

  it('a later start without MEMBERS, when PEER_LISTEN is set', () => {
    const config = load({ MEMBERS: undefined, PEER_LISTEN: '[::]:4000' })
    assert.equal(config.members, null)
    assert.deepEqual(config.peerListen, { host: '::', port: 4000 })
  })

  it('an API on a unix socket, or on a public address with a token', () => {
    assert.deepEqual(load({ API_LISTEN: 'unix:/run/raft.sock' }).apiListen, { kind: 'unix', path: '/run/raft.sock' })
    const open = load({ API_LISTEN: '0.0.0.0:4001', API_TOKEN: token })
    assert.equal(open.apiToken, token)
    assert.deepEqual(open.apiListen, { kind: 'tcp', host: '0.0.0.0', port: 4001 })
    assert.deepEqual(load({ API_LISTEN: '[::1]:0' }).apiListen, { kind: 'tcp', host: '::1', port: 0 })
  })

  it('a URL with and without a trailing slash', () => {
    assert.equal(load({ APP_URL: 'http://127.0.0.1:8080/raft/' }).appUrl, 'http://127.0.0.1:8080/raft')
    assert.equal(load({ APP_URL: 'http://127.0.0.1:8080' }).appUrl, 'http://127.0.0.1:8080')
  })

  it('one secret for the application, or two during a rotation', () => {
    assert.deepEqual(load({ APP_SECRET: secret }).appSecrets, [secret])
    for (const between of [' ', ',', ', '])
      assert.deepEqual(load({ APP_SECRET: `${longSecret}${between}${secret}` }).appSecrets, [longSecret, secret])
    for (const bytes of [24, 25, 26, 27, 62, 63, 64]) {
      const each = `whsec_${Buffer.alloc(bytes, 'c').toString('base64')}`
      assert.deepEqual(load({ APP_SECRET: each }).appSecrets, [each])
    }
    for (const bytes of [18, 23, 65, 66, 67]) {
      const each = `whsec_${Buffer.alloc(bytes, 'c').toString('base64')}`
      assert.match(
        refusal(() => load({ APP_SECRET: each })),
        /^APP_SECRET \(value not shown\) is invalid/,
      )
    }
  })

  it('the nodes of a cluster to join, and the address that others dial', () => {
    const joining = load({
      MEMBERS: undefined,
      PEER_LISTEN: '10.0.0.4:4000',
      JOIN: '10.0.0.1:4000, raft.internal:4001',
    })
    assert.deepEqual(joining.join, [
      { host: '10.0.0.1', port: 4000 },
      { host: 'raft.internal', port: 4001 },
    ])
    assert.equal(joining.peerAddress, '10.0.0.4:4000')
    assert.equal(load({ MEMBERS: undefined, PEER_LISTEN: '[::]:4000' }).peerAddress, null)
    assert.equal(load({ PEER_LISTEN: '0.0.0.0:4000' }).peerAddress, '10.0.0.1:4000')
  })

  it('a URL with a space at the end, as `docker run --env-file` passes it on', () => {
    assert.equal(load({ APP_URL: 'http://127.0.0.1:8080/raft ' }).appUrl, 'http://127.0.0.1:8080/raft')
  })

  it('a health check path of the application', () => {
    const APP_URL = 'http://127.0.0.1:8080/raft'
    assert.equal(load({ APP_URL }).appHealth, null)
    for (const APP_HEALTH of ['/', '/healthz', '/health/ready?deep=1'])
      assert.equal(load({ APP_URL, APP_HEALTH }).appHealth, APP_HEALTH)
  })

  it('a watchdog for this process, but not for another one', () => {
    const watched = { NOTIFY_SOCKET: '@notify', WATCHDOG_USEC: '30000000' }
    const expected = { notifySocket: '@notify', watchdogMs: 30_000, logsToJournal: false }
    assert.deepEqual(load(watched).serviceManager, expected)
    assert.equal(load({ ...watched, WATCHDOG_PID: '1' }).serviceManager.watchdogMs, null)
    // A year. A timer with that time would fire immediately.
    assert.equal(load({ ...watched, WATCHDOG_USEC: '31536000000000' }).serviceManager.watchdogMs, 2 ** 31 - 1)
    assert.equal(load({ ...watched, WATCHDOG_PID: String(process.pid) }).serviceManager.watchdogMs, 30_000)
  })

  it('the journal, when it is standard output', () => {
    const { dev, ino } = fstatSync(1)
    assert.equal(load({ JOURNAL_STREAM: `${dev}:${ino}` }).serviceManager.logsToJournal, true)
    // A child whose output goes elsewhere inherits the variable.
    assert.equal(load({ JOURNAL_STREAM: `${dev}:${ino + 1}` }).serviceManager.logsToJournal, false)
  })

  it('the settings of a systemd service, with its token and its data directory', async () => {
    await inDirectory(async (directory) => {
      await writeFile(
        join(directory, 'orders.env'),
        'NODE_ID=n1\nMEMBERS=n1=10.0.0.1:4000\nAPI_LISTEN=127.0.0.1:4011\n',
      )
      await writeFile(join(directory, 'orders.token'), 'a-token-of-the-api\n')
      // A drop-in may set what the file does not.
      const node = { cluster: undefined, id: 'n1' }
      const client = { api: 'http://127.0.0.1:4011', apiToken: 'a-token-of-the-api', node }
      assert.deepEqual(loadInstanceConfig('orders', directory), client)
      const secretFile = join(directory, 'orders.secret')
      await writeFile(secretFile, `${peerSecret}\n`)
      const { nodeId, dataDir, peerCredentials } = loadInstanceDirectoryConfig('orders', directory)
      assert.deepEqual([nodeId, dataDir], ['n1', '/var/lib/private/raft-sidecar/orders'])
      assert.deepEqual(peerCredentials, { kind: 'secret', secrets: [peerSecret], file: secretFile })
      const certificateFile = join(directory, 'orders.crt')
      await writeFile(certificateFile, '')
      assert.deepEqual(loadInstanceDirectoryConfig('orders', directory).peerCredentials, {
        kind: 'certificate',
        certificateFile,
        keyFile: join(directory, 'orders.key'),
        authorityFile: join(directory, 'orders.ca'),
      })
      assert.throws(() => loadInstanceConfig('absent', directory), /Cannot read the settings of instance absent/)
    })
  })

  it('a .env file, which the environment overrides', async () => {
    await inDirectory(async (directory) => {
      await writeFile(join(directory, '.env'), 'CLUSTER=orders\nLOG_LEVEL=debug\nNOTIFY_SOCKET=/not/from/here\n')
      const config = loadConfig({ ...good, LOG_LEVEL: 'warn' }, directory)
      assert.deepEqual([config.cluster, config.logLevel, config.serviceManager.notifySocket], ['orders', 'warn', null])
    })
  })
})

describe('a secret', () => {
  it('comes from a file, from a credential, or from the variable', async () => {
    await inDirectory(async (directory) => {
      await writeFile(join(directory, 'token'), `${token}\n`)
      await writeFile(join(directory, 'API_TOKEN'), `${token}-credential`)
      assert.equal(load({ API_TOKEN_FILE: join(directory, 'token') }).apiToken, token)
      assert.equal(load({ CREDENTIALS_DIRECTORY: directory }).apiToken, `${token}-credential`)
      assert.equal(load({ CREDENTIALS_DIRECTORY: directory, API_TOKEN: token }).apiToken, token)
      assert.equal(load({ CREDENTIALS_DIRECTORY: join(directory, 'none') }).apiToken, null)
      await writeFile(join(directory, 'APP_SECRET'), `${secret} ${longSecret}\n`)
      assert.deepEqual(load({ CREDENTIALS_DIRECTORY: directory }).appSecrets, [secret, longSecret])
      assert.deepEqual(load({ APP_SECRET_FILE: join(directory, 'APP_SECRET') }).appSecrets, [secret, longSecret])
    })
  })

  it('is refused when it is given twice, or its file is missing, empty or too large', async () => {
    await inDirectory(async (directory) => {
      const path = (name: string) => join(directory, name)
      await writeFile(path('empty'), '\n')
      await writeFile(path('large'), 'x'.repeat(70_000))
      const hint = 'give the path of a file that holds the secret and that this user may read'
      const line = (name: string) => refusal(() => loadConfig({ ...good, API_TOKEN_FILE: name }, directory))
      assert.equal(line('absent'), `API_TOKEN_FILE="absent" cannot be read (ENOENT): ${hint}`)
      assert.equal(line('empty'), `API_TOKEN_FILE="empty" is empty: ${hint}`)
      assert.equal(line('large'), `API_TOKEN_FILE="large" is larger than 64 KiB: ${hint}`)
      assert.equal(
        refusal(() => load({ API_TOKEN: token, API_TOKEN_FILE: 'f' })),
        'API_TOKEN_FILE="f" is set together with API_TOKEN: keep one of them',
      )
    })
  })

  it('is not printed when it is invalid, whatever its source', async () => {
    await inDirectory(async (directory) => {
      await writeFile(join(directory, 'API_TOKEN'), 'has spaces in its middle')
      const line = refusal(() => load({ CREDENTIALS_DIRECTORY: directory }))
      assert.match(line, /^API_TOKEN \(value not shown\) in \S+\/API_TOKEN is invalid/)
      assert.ok(!line.includes('spaces in its'))
    })
  })
})

describe('the settings of the command line', () => {
  const cases: readonly (readonly [Variables, string])[] = [
    [{}, 'http://127.0.0.1:4001'],
    [{ API_LISTEN: '0.0.0.0:5000' }, 'http://127.0.0.1:5000'],
    [{ API_LISTEN: '[::]:5000' }, `http://${hasIPv6 ? '[::1]' : '127.0.0.1'}:5000`],
    [{ API_LISTEN: 'unix:/run/raft.sock' }, 'unix:/run/raft.sock'],
  ]
  for (const [variables, api] of cases) {
    it(`${JSON.stringify(variables)} call ${api}`, () => {
      assert.deepEqual(loadClientConfig(variables, workingDirectory), { api, apiToken: null })
    })
  }

  it('do not need NODE_ID, and read the same secrets', () => {
    assert.equal(loadClientConfig({ API_TOKEN: token }, workingDirectory).apiToken, token)
    assert.match(
      refusal(() => loadClientConfig({ API_LISTEN: 'nowhere' }, workingDirectory)),
      /^API_LISTEN="nowhere" is invalid/,
    )
  })
})
