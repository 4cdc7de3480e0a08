// Files of settings, as people, editors and other programs write them. Each line takes effect or is named, and the
// settings after it are never lost.

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { FatalError } from '../../../src/server/base/errors.ts'
import { loadConfig } from '../../../src/server/config/config.ts'
import { readSettingsFile } from '../../../src/server/config/settings-file.ts'
import { needsLinux } from '../../tools/platform.ts'

const beginning = 'API_TOKEN=0123456789abcdef\nNODE_ID=n1\nMEMBERS=n1=127.0.0.1:4000\n'
let directory = ''
let path = ''

before(async () => {
  directory = await mkdtemp(join(tmpdir(), 'raft-sidecar-settings-'))
  path = join(directory, '.env')
})

after(async () => {
  await rm(directory, { recursive: true })
})

async function load(text: string | Buffer, env: Readonly<Record<string, string>> = {}) {
  await writeFile(path, text)
  return loadConfig(env, directory)
}

/** The message for a file that is refused, without the path of the directory. */
async function refusal(text: string | Buffer): Promise<string> {
  try {
    await load(text)
  } catch (error) {
    assert.ok(error instanceof FatalError, String(error))
    return error.message.replaceAll(`${directory}/`, '')
  }
  assert.fail('the settings were accepted')
}

describe('a line of .env sets the same as CLUSTER=shop, and the next line takes effect', () => {
  const lines = [
    'CLUSTER=shop',
    '  CLUSTER = shop\t',
    'export CLUSTER=shop',
    'export\tCLUSTER="shop"',
    'set CLUSTER=shop',
    'CLUSTER: shop',
    "CLUSTER='shop' # the name",
    "CLUSTER=shop # don't change",
    'CLUSTER=\\\n  shop',
    'CLUSTER=shop\n   ',
    'CLUSTER=shop\n; where the data is',
    'CLUSTER=shop\n[storage]',
    'CLUSTER=shop\npaths below',
    'CLUSTER=shop\nGREETING="hello',
    'CLUSTER=shop\nKEY="-----BEGIN KEY-----\nabc=\n-----END KEY-----"',
  ]
  for (const line of lines) {
    it(JSON.stringify(line), async () => {
      const { cluster, apiToken, dataDir } = await load(`${beginning}${line}\nDATA_DIR=orders\n`)
      assert.deepEqual([cluster, apiToken, dataDir], ['shop', '0123456789abcdef', join(directory, 'orders')])
    })
  }

  it('also in a file with a byte order mark and the line ends of Windows', async () => {
    const { cluster, apiToken } = await load(`\ufeff${beginning}CLUSTER=shop\n`.replaceAll('\n', '\r\n'))
    assert.deepEqual([cluster, apiToken], ['shop', '0123456789abcdef'])
  })
})

it('a value keeps a # that is not after a space', async () => {
  assert.equal((await load(`${beginning}API_TOKEN=0123456789#abcdef\n`)).apiToken, '0123456789#abcdef')
})

describe('the start fails with the line and the remedy', () => {
  const cases: readonly (readonly [lines: string, message: string])[] = [
    [
      'CLUSTER="shop',
      'Cannot read the settings: line 4 of .env needs one pair of quotes around the whole value of CLUSTER, and nothing after them',
    ],
    [
      'MEMBERS="n1=127.0.0.1:4000","n2=127.0.0.1:4010"',
      'Cannot read the settings: line 4 of .env needs one pair of quotes around the whole value of MEMBERS, and nothing after them',
    ],
    [
      'DATA_DIR="orders\nCLUSTER=shop\n"',
      'Cannot read the settings: line 4 of .env begins a value that includes the next setting: correct the quotes, or the backslash at the end',
    ],
    [
      'DATA_DIR=orders\\\nCLUSTER=shop',
      'Cannot read the settings: line 4 of .env begins a value that includes the next setting: correct the quotes, or the backslash at the end',
    ],
    [
      'API_TOKEN=#aB3xY9kL2mN8pQ5z',
      'Cannot read the settings: line 4 of .env gives API_TOKEN a value that begins with #: put it in quotes',
    ],
    [
      '- CLUSTER=shop',
      'Cannot read the settings: line 4 of .env does not set CLUSTER: write CLUSTER=VALUE, or # before a comment',
    ],
    [
      'CLUSTER=shop ; orders',
      'CLUSTER="shop ; orders" in line 4 of .env is invalid: give 1 to 64 letters, digits, dots, underscores or hyphens',
    ],
    ...['“orders”', 'orders ; where the data is'].map(
      (value) =>
        [
          `DATA_DIR=${value}`,
          `DATA_DIR="${value}" in line 4 of .env is invalid: give the path of a directory, without quotes or a comment`,
        ] as const,
    ),
    [
      'MEMBERS=n1=127.0.0.1:4000 n2=127.0.0.1:4010',
      'MEMBERS="n1=127.0.0.1:4000 n2=127.0.0.1:4010" in line 4 of .env does not separate n1 from the next member: write a comma between them, and no quotes',
    ],
  ]
  for (const [lines, message] of cases) {
    it(JSON.stringify(lines), async () => assert.equal(await refusal(`${beginning}${lines}\n`), message))
  }

  it('UTF-16', async () => {
    assert.equal(
      await refusal(Buffer.from(`\ufeff${beginning}`, 'utf16le')),
      '.env is not UTF-8 text: it is UTF-16. Save it as UTF-8',
    )
  })

  it('Latin-1 in a value, also after a # that begins no comment', async () => {
    assert.equal(
      await refusal(Buffer.from(`${beginning}DATA_DIR=zürich\n`, 'latin1')),
      '.env is not UTF-8 text: line 4 has a byte of another encoding, such as Latin-1. Save it as UTF-8',
    )
    for (const value of ['a#ü', '"a #ü"', '"a\n#ü"'])
      assert.equal(
        await refusal(Buffer.from(`${beginning}DATA_DIR=${value}\n`, 'latin1')),
        'DATA_DIR in line 4 of .env is not UTF-8 text: save the file that sets it as UTF-8',
      )
  })
})

it('a comment may be in another encoding than the values', async () => {
  const { dataDir } = await load(
    Buffer.concat([Buffer.from(`\ufeff${beginning}DATA_DIR=zürich`), Buffer.from(' # Jörg\n; Jörg\n', 'latin1')]),
  )
  assert.equal(dataDir, join(directory, 'zürich'))
})

describe('a warning names', () => {
  it('lines that set nothing', async () => {
    const { warnings } = await load(`${beginning}\n[storage]\n# a comment\n`)
    assert.deepEqual(warnings, [`Line 5 of ${path} is ignored, because it is not NAME=VALUE`])
  })

  it('the setting that a misspelt name resembles, in a file and in the environment', async () => {
    const names = {
      DATADIR: 'DATA_DIR',
      api_token_file: 'API_TOKEN_FILE',
      APP_TIMOUT_MS: 'APP_TIMEOUT_MS',
      CLUSTRE: 'CLUSTER',
    }
    const env = { LOG_LEVLE: 'debug', APP_TIMEOUT: '5000' }
    const file = Object.keys(names).map((name) => `${name}=x\n`)
    const { warnings } = await load(beginning.replace(/^API_TOKEN.*\n/, '') + file.join(''), env)
    const expected = { ...names, LOG_LEVLE: 'LOG_LEVEL', APP_TIMEOUT: 'APP_TIMEOUT_MS' }
    assert.deepEqual(
      warnings,
      Object.entries(expected).map(([name, meant]) => `${name} is not a setting: did you mean ${meant}?`),
    )
  })

  it('no variable of another program, and none whose setting is also set', async () => {
    const others = {
      API_URL: 'x',
      APP_TOKEN: 'x',
      NODE_ENV: 'x',
      DATABASE_URL: 'x',
      PORT: '1',
      cluster: 'x',
      PATH: '/bin',
    }
    assert.deepEqual((await load(`${beginning}CLUSTER=shop\n`, others)).warnings, [])
  })

  it('the misspelt name also when the start fails', async () => {
    assert.match(
      await refusal(beginning.replace('NODE_ID', 'NODEID')),
      /^NODE_ID is not set: .*; NODEID is not a setting: did you mean NODE_ID\?$/,
    )
  })
})

describe('the settings of a service', () => {
  /** systemd prints with this program what it reads from such files. */
  const systemd = '/usr/lib/systemd/user-environment-generators/30-systemd-environment-d-generator'
  const missing = needsLinux('the systemd') || (spawnSync(systemd).error !== undefined && 'systemd is not installed')

  it('have the values that systemd passes on', { skip: missing }, async () => {
    const text = `API_TOKEN=a#b\\c\\\\d
CLUSTER = "sh\\op\\"s"
DATA_DIR='/srv/a\\b'
MEMBERS=n1=a:1,\\
  n2=b:1
# a comment
; another one
JOIN=it's
PEER_LISTEN=a ; b # c\t
LOG_LEVEL="in\\
fo"
`
    await mkdir(join(directory, 'environment.d'))
    await writeFile(join(directory, 'environment.d', 'all.conf'), text)
    const names = ['API_TOKEN', 'CLUSTER', 'DATA_DIR', 'MEMBERS', 'JOIN', 'PEER_LISTEN', 'LOG_LEVEL']
    // The program quotes the values for a shell.
    const script = `eval "$(${systemd} | sed 's/^/export /')"; for name in ${names.join(' ')}; do printf '%s=%s\\0' $name "$(printenv $name)"; done`
    const { stdout } = spawnSync('sh', ['-c', script], { env: { PATH: process.env.PATH, XDG_CONFIG_HOME: directory } })
    const { variables } = readSettingsFile(join(directory, 'environment.d', 'all.conf'), 'systemd')
    assert.deepEqual(
      stdout.toString().split('\0').slice(0, -1),
      names.map((name) => `${name}=${variables[name]}`),
    )
  })

  it('include the lines that systemd drops', async () => {
    const file = join(directory, 'orders.env')
    await writeFile(file, `\ufeffCLUSTER=orders\nexport LOG_LEVEL=debug\nAPI_TOKEN=0123456789abcdef\n`)
    const passed = { NODE_ID: 'n1', MEMBERS: 'n1=127.0.0.1:4000', API_TOKEN: 'from-another-file', SETTINGS_FILE: file }
    const { cluster, logLevel, apiToken } = loadConfig(passed, join(directory, 'state'))
    assert.deepEqual([cluster, logLevel, apiToken], ['orders', 'debug', 'from-another-file'])
  })

  it('may be readable only for systemd', async () => {
    const passed = { NODE_ID: 'n1', MEMBERS: 'n1=127.0.0.1:4000', SETTINGS_FILE: join(directory, 'absent.env') }
    assert.equal(loadConfig(passed, join(directory, 'state')).nodeId, 'n1')
  })
})
