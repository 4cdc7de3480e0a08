// Settings and secret files as people, Windows and shells write them.

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, test } from 'node:test'
import { loadClientConfig, loadConfig } from '../../../src/server/config/config.ts'
import { settings } from '../../../src/server/config/settings.ts'

const directory = mkdtempSync(join(tmpdir(), 'raft-sidecar-forms-'))
after(() => rmSync(directory, { recursive: true }))

const least = { NODE_ID: 'n1', MEMBERS: 'n1=127.0.0.1:4000' }
const load = (variables: Record<string, string>) => loadConfig({ ...least, ...variables }, directory)
const appSecret = (letter: string) => `whsec_${letter.repeat(32)}`
const secrets = { API_TOKEN: '0123456789abcdef', APP_SECRET: appSecret('a'), PEER_SECRET: `peer_${'p'.repeat(43)}` }

function withFile(name: string, content: string | Buffer) {
  writeFileSync(join(directory, 'secret'), content)
  return load({ [`${name}_FILE`]: 'secret' })
}

test('a secret file may have spaces, empty lines, CRLF and a byte order mark', () => {
  for (const [name, secret] of Object.entries(secrets)) {
    const clean = withFile(name, secret)
    for (const content of [`${secret} \r\n`, `${secret}\n\n`, `\n\t${secret}`, `\ufeff${secret}\r\n`])
      assert.deepEqual(withFile(name, content), clean, `${name} ${JSON.stringify(content)}`)
    assert.throws(
      () => withFile(name, Buffer.from(`\ufeff${secret}\r\n`, 'utf16le')),
      /secret is not UTF-8 text: it is UTF-16/,
    )
    assert.throws(() => withFile(name, ' \r\n'), /is empty/)
  }
})

test('two secrets of the application may be on two lines', () => {
  const both = [appSecret('a'), appSecret('b')]
  assert.deepEqual(withFile('APP_SECRET', `${both.join('\r\n')}\r\n`).appSecrets, both)
})

test('every value may have spaces and a line end around it', () => {
  const defaults = Object.entries(settings.properties).flatMap(([name, property]) =>
    'default' in property ? [[name, String(property.default)]] : [],
  )
  const paths = { DATA_DIR: 'here', TLS_CERT: 'c', TLS_KEY: 'k', TLS_CA: 'a', API_TOKENS_FILE: 't' }
  const others = { ZONE: 'a', STATUS_LISTEN: '127.0.0.1:4002', APP_URL: 'http://127.0.0.1:1', APP_HEALTH: '/up' }
  const clean: Record<string, string> = { ...Object.fromEntries(defaults), ...least, ...secrets, ...paths, ...others }
  for (const end of [' ', '\r', '\n']) {
    const written = Object.entries(clean).map(([name, value]) => [name, ` ${value}${end}`])
    assert.deepEqual(load(Object.fromEntries(written)), load(clean))
  }
  assert.deepEqual(load({ ZONE: '\r', DATA_DIR: ' ' }), load({}))
})

test('words and units may have any letter case, and their usual synonyms', () => {
  const all = (word: string) =>
    load({ LEAVE_ON_STOP: word, PEER_INSECURE: word, LEASE_READS: word, COMPARE_APPLICATIONS: word })
  for (const word of ['True', 'TRUE', '1', 'yes', 'On']) assert.deepEqual(all(word), all('true'))
  for (const word of ['False', '0', 'NO', 'off']) assert.deepEqual(all(word), all('false'))
  for (const LOG_LEVEL of ['WARN', 'Warning']) assert.equal(load({ LOG_LEVEL }).logLevel, 'warn')
  assert.throws(() => load({ LOG_LEVEL: 'Off' }), /LOG_LEVEL="Off" is invalid/)
  for (const size of ['32 MiB', '32mib', '32Mi']) {
    const { maxStoreBytes, snapshotSendBytesPerSecond } = load({ MAX_STORE_BYTES: size, SNAPSHOT_SEND_RATE: size })
    assert.deepEqual([maxStoreBytes, snapshotSendBytesPerSecond], [2 ** 25, 2 ** 25])
  }
  for (const size of ['32M', '32 MB']) assert.throws(() => load({ MAX_STORE_BYTES: size }), /is invalid: give a size/)
  assert.equal(load({ CLUSTER: 'On', ZONE: '1gi' }).cluster, 'On')
})

test('a path that no shell has expanded is refused, but not by a command that does not need it', () => {
  for (const name of ['DATA_DIR', 'TLS_CA', 'API_TOKENS_FILE', 'PEER_SECRET_FILE'])
    for (const path of ['~/raft', '$HOME/raft', `/srv/$\{USER}`, '%APPDATA%\\raft'])
      assert.throws(() => load({ [name]: path }), new RegExp(`${name} has a ~ or a variable`))
  assert.equal(loadClientConfig({ DATA_DIR: '~/raft' }, directory).apiToken, null)
})

test('a secret that no shell has expanded is refused, in a variable and in a file', () => {
  const placeholders = [
    `$\{SHOP_SIDECAR_TOKEN}`,
    `shop-$\{sidecar_token:-none}`,
    '$SHOP_SIDECAR_TOKEN',
    '%SHOP_SIDECAR_TOKEN%',
    '$(cat /run/shop/token)',
    '{{shop_sidecar_token}}',
  ]
  for (const placeholder of placeholders) {
    const all = { API_TOKEN: '', PEER_SECRET: '', APP_SECRET: '', APP_HEADERS: 'Authorization: Bearer ' }
    for (const [name, before] of Object.entries(all)) {
      const refusal = { message: new RegExp(`^${name} (?:in \\S+ )?has a variable, .*: write the secret itself$`) }
      assert.throws(() => load({ [name]: before + placeholder }), refusal)
      assert.throws(() => withFile(name, before + placeholder), refusal)
    }
    assert.throws(() => load({ APP_WEBHOOK_URL: `http://127.0.0.1/?key=${placeholder}` }), /URL has a variable/)
    assert.throws(() => loadClientConfig({ API_TOKEN: placeholder }, directory), /API_TOKEN has a variable/)
  }
})

test('a sample such as <your-token> is not a token', () => {
  assert.throws(() => load({ API_TOKEN: '<your-api-token-here>' }), /API_TOKEN has a variable/)
})

test('a random password may hold the signs of a variable, and so may a comment among headers', () => {
  for (const API_TOKEN of ['x7$AB9%QR%k{2}$(z)w', '$Ab9x7QRk2zw01234', '$2b$10$N9QO8ULOICKGX2Z'])
    assert.equal(load({ API_TOKEN }).apiToken, API_TOKEN)
  assert.deepEqual(withFile('APP_HEADERS', '# from $SHOP_KEY\nKey: a').appHeaders, { key: 'a' })
})

test('a variable is refused if a shell has read it from a file in Latin-1', () => {
  const script = `DATA_DIR=$(printf 'z\\374rich') "$0" -p process.env.DATA_DIR`
  const DATA_DIR = execFileSync('sh', ['-c', script, process.execPath], { encoding: 'utf8' })
  assert.throws(() => load({ DATA_DIR }), /DATA_DIR is not UTF-8 text: save the file that sets it as UTF-8/)
})

test('a node does not start empty beside data whose directory was named from a file in Latin-1', () => {
  mkdirSync(join(directory, 'k\ufffdln'))
  assert.throws(() => load({ DATA_DIR: 'köln' }), /DATA_DIR does not exist, but k\ufffdln does.*rename that directory/)
  renameSync(join(directory, 'k\ufffdln'), join(directory, 'köln'))
  assert.equal(load({ DATA_DIR: 'köln' }).dataDir, join(directory, 'köln'))
})

test('a node keeps the data that it has under an odd name', () => {
  for (const DATA_DIR of ['old\r', 'old ', '~old', '$OLD']) {
    mkdirSync(join(directory, DATA_DIR))
    assert.equal(load({ DATA_DIR }).dataDir, join(directory, DATA_DIR))
  }
})

test('a number with a point before its thousands gets a warning', () => {
  assert.match(load({ MAX_LOG_ENTRIES: '10.000' }).warnings.join(), /MAX_LOG_ENTRIES=10\.000 counts as 10:/)
  assert.deepEqual(load({ MAX_LOG_ENTRIES: '10000', CLUSTER: '1.000' }).warnings, [])
})
