// cluster.yaml as people write it, beside a deb that dpkg has built.

import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it, type TestContext } from 'node:test'
import { floorRelease } from '../../../../../src/cli/cluster/floor.ts'
import { readOutline } from '../../../../../src/cli/cluster/read-file.ts'
import { layoutOf, savedSettings } from '../../../../../src/cli/cluster/service.ts'
import { settingsText } from '../../../../../src/cli/cluster/steps/set-up.ts'
import { readSettingsFile } from '../../../../../src/server/config/settings-file.ts'
import { temporaryDirectory } from '../../../../tools/apps/temporary-directory.ts'

const skip = spawnSync('dpkg-deb', ['--version']).error !== undefined && 'needs dpkg-deb'

const usual = `name: orders
package: new.deb
afterBackup: copy.sh
settings:
  MAX_LOG_ENTRIES: 20000    # a comment
machines:
  n1: { ssh: admin@a, address: "10.0.0.1:4000", settings: { ZONE: 010 } }
  n2: { ssh: b, address: 10.0.0.2:4000, package: previous.deb }
  n3: { removed: true }
`

async function prepare(t: TestContext) {
  const directory = await temporaryDirectory(t)
  const write = (name: string, content: string | Buffer) => writeFileSync(join(directory, name), content)
  mkdirSync(join(directory, 'deb/DEBIAN'), { recursive: true })
  for (const [name, release] of Object.entries({ new: '0.100.0', previous: floorRelease, old: '0.9.0' })) {
    write(
      'deb/DEBIAN/control',
      `Package: raft-sidecar\nVersion: ${release}\nCluster-Version: 14\nArchitecture: arm64\n`,
    )
    write('deb/DEBIAN/md5sums', name)
    execFileSync('dpkg-deb', ['--nocheck', '-Zgzip', '--build', 'deb', `${name}.deb`], {
      cwd: directory,
      stdio: 'ignore',
    })
  }
  write('copy.sh', '\ufeff#!/bin/sh\r\ntrue\r\n')
  return (content: string | Buffer) => {
    write('cluster.yaml', content)
    return readOutline(join(directory, 'cluster.yaml'))
  }
}

describe('cluster.yaml', { skip }, () => {
  it('gives the same machines however an editor has saved it', async (t) => {
    const read = await prepare(t)
    const file = await (await read(usual)).readRest()
    const MEMBERS = 'n1=10.0.0.1:4000,n2=10.0.0.2:4000'
    const settings = { NODE_ID: 'n1', CLUSTER: 'orders', MEMBERS, MAX_LOG_ENTRIES: '20000', ZONE: '010' }
    assert.deepEqual(file.machines[0]?.settings, settings)
    assert.equal(file.afterBackup, '#!/bin/sh\ntrue')
    assert.deepEqual(
      file.machines.map(({ package: deb }) => `${deb.release} ${deb.architecture} ${deb.clusterVersion}`),
      ['0.100.0 arm64 14', `${floorRelease} arm64 14`],
    )
    const windows = `\ufeff${usual.replaceAll('\n', ' \r\n')}`
    for (const form of [windows, usual.replace('a comment', 'a\u00a0comment'), `---\n${usual.trim()}`])
      assert.deepEqual(await (await read(form)).readRest(), file)
  })

  it('is refused with more than seven machines', async (t) => {
    const read = await prepare(t)
    const more = [4, 5, 6, 7, 8].map((n) => `  n${n}: { ssh: host${n}, address: 10.0.0.${n}:4000 }\n`).join('')
    assert.equal((await (await read(usual + more)).readRest()).machines.length, 7)
    const eight = await read(`${usual}${more}  n9: { ssh: host9, address: 10.0.0.9:4000 }\n`)
    await assert.rejects(eight.readRest(), /names 8 members: give at most 7/)
  })

  it('is refused in another encoding than UTF-8', async (t) => {
    const read = await prepare(t)
    await assert.rejects(read(Buffer.from(`\ufeff${usual}`, 'utf16le')), /it is UTF-16\. Save it as UTF-8/)
    await assert.rejects(read(Buffer.from(usual.replace('copy', 'cöpy'), 'latin1')), /not UTF-8 text: line 3 has/)
  })

  it('is refused with the cause of each mistake', async (t) => {
    const read = await prepare(t)
    const setting = 'MAX_LOG_ENTRIES: 20000'
    for (const [right, wrong, cause] of [
      ['afterBackup', 'afterbackup', /unknown key "afterbackup"/],
      ['package: new', 'package:\u00a0new', /line 2 has a no-break space/],
      ['  n3', '\u00a0\u00a0n3', /line 9 has a no-break space/],
      [setting, `APP_WEBHOOK_URL: http://a/?key=$\{KEY}`, /line \d has a variable/],
      [setting, 'ZONE: {{ zone }}', /line \d has a variable/],
      ['ssh: b', 'ssh: "$LOGIN"', /machines.n2.ssh has a variable/],
      ['ssh: b', 'host: b', /machines.n2 has the unknown key "host"/],
      ['ssh: b', 'ssh: -oProxyCommand=x', /give machines.n2.ssh as HOST/],
      ['ssh: b', 'ssh: b:22', /ssh:\/\/USER@HOST:PORT/],
      ['10.0.0.2:4000', '10.0.0.2', /machines.n2.address with a port/],
      ['10.0.0.2', '10.0.0.1', /to two members/],
      ['n2:', 'n1:', /duplicate/],
      ['orders', 'a;b', /the name "a;b"/],
      ['removed: true', 'removed: maybe', /machines.n3.removed must be one of/],
      [setting, 'MAX_LOG_ENTRIES: many', /for n1, MAX_LOG_ENTRIES="many" is invalid/],
      [setting, 'MAX_LOG_ENTRIS: 20000', /Did you mean MAX_LOG_ENTRIES/],
      [setting, 'MAX_LOG_ENTRIES=20000', /write settings as lines of `key: value`/],
      [setting, 'HEARTBEAT_INTERVAL_MS: 900', /over half of ELECTION_TIMEOUT_MIN_MS/],
      [setting, 'TZ: "a\\nPEER_INSECURE=true"', /one line of text/],
      [setting, 'API_TOKEN: 0123456789abcdef', /remove the setting API_TOKEN\. The command/],
      [setting, 'TLS_CA: ca.crt', /TLS_CERT, TLS_KEY and TLS_CA are needed together/],
      ['new.deb', 'old.deb', /old.deb is release 0.9.0. Name a `package` of [\d.]+ or later/],
      ['previous.deb', 'old.deb', /old.deb is release 0.9.0. Name a `package` of [\d.]+ or later/],
      ['new.deb', 'copy.sh', /it is not a deb/],
      ['copy.sh', 'other.sh', /other.sh does not exist/],
    ] as const) {
      const reading = read(usual.replace(right, wrong)).then((outline) => outline.readRest())
      await assert.rejects(reading, { exitCode: 78, message: cause })
    }
  })

  it('takes an application away only for "", and gives other blank settings their default', async (t) => {
    const read = await prepare(t)
    const settingsWith = async (line: string) =>
      (await (await read(usual.replace('MAX_LOG_ENTRIES: 20000', line))).readRest()).machines[0]?.settings ?? {}
    for (const name of ['APP_URL', 'APP_WEBHOOK_URL']) {
      for (const blank of ['', '   ', '" "']) assert.equal((await settingsWith(`${name}: ${blank}`))[name], undefined)
      for (const empty of ['""', "''"]) assert.equal((await settingsWith(`${name}: ${empty}`))[name], '')
    }
    assert.equal((await settingsWith('MAX_LOG_ENTRIES:')).MAX_LOG_ENTRIES, '')
    assert.equal((await settingsWith('TZ: null')).TZ, 'null')
  })

  it('gives each value the form that a machine reports, so that another spelling restarts no node', async (t) => {
    const written = { MAX_STORE_BYTES: '300 mi', LOG_LEVEL: 'Warning', LEAVE_ON_STOP: 'no', TZ: 'UTC' }
    const plain = { MAX_STORE_BYTES: '300MiB', LOG_LEVEL: 'warn', LEAVE_ON_STOP: 'false', TZ: 'UTC' }
    const lines = Object.entries(written).map(([name, value]) => `${name}: ${value}`)
    const read = await prepare(t)
    const { machines } = await (await read(usual.replace('MAX_LOG_ENTRIES: 20000', lines.join('\n  ')))).readRest()
    assert.deepEqual(machines[1]?.settings, { ...machines[1]?.settings, ...plain })
    const env = join(await temporaryDirectory(t), 'orders.env')
    writeFileSync(env, `${settingsText(written)}\nAPP_URL=" "`)
    assert.deepEqual(savedSettings({ ...layoutOf('orders'), env }), plain)
  })

  it('merges an anchor with <<, and keys beside it win', async (t) => {
    const read = await prepare(t)
    const merging = usual
      .replace('settings: { ZONE: 010 }', 'settings: &common { ZONE: 010, TZ: UTC }')
      .replace('package: previous.deb', 'settings: { <<: *common, ZONE: b }')
    const { ZONE, TZ } = (await (await read(merging)).readRest()).machines[1]?.settings ?? {}
    assert.deepEqual([ZONE, TZ], ['b', 'UTC'])
  })

  it('names its machines for `status` although a setting is wrong, and the deb is missing', async (t) => {
    const { machines } = await (await prepare(t))(usual.replace('20000', 'many').replace('new.deb', 'missing.deb'))
    assert.deepEqual(
      machines.map(({ ssh }) => ssh),
      ['admin@a', 'b', null],
    )
  })
})

it('a node reads each value as the file has it', async (t) => {
  const path = join(await temporaryDirectory(t), 'orders.env')
  const settings = { ZONE: 'a', APP_WEBHOOK_URL: 'http://a/?$b&c=%41', NODE_OPTIONS: `--title="a b" '#' \`id\` \\` }
  writeFileSync(path, settingsText(settings))
  assert.deepEqual(readSettingsFile(path, 'systemd').variables, settings)
})
