// Ten years of one real cluster, with jumps of the wall clock: its clients, its backups and its certificates.
// The monotonic clocks do not jump. Go ignores libfaketime, so its client stays in the present.

import assert from 'node:assert/strict'
import { execFile, spawnSync } from 'node:child_process'
import { mkdir, readdir, readFile, rename, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { promisify } from 'node:util'
import { ClusterProcesses, patientElections } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { judgeStop } from '../../../../src/cli/commands/safe-to-stop.ts'
import { command } from '../../../tools/cluster/command.ts'
import { go, type Language, pythons, typescript } from '../../../tools/languages/languages.ts'
import { Driver } from '../../../tools/languages/protocol.ts'
import { findFaketime, needs } from '../../faults/site/needs.ts'
import { issueCertificates as issuingScript } from '../../systemd/manual.ts'

const dayMs = 24 * 60 * 60 * 1000
const ids = ['n1', 'n2', 'n3']
const languages = [typescript, ...pythons, go].filter((language) => !language.whyNot())
const skip = needs.faketime() || (spawnSync('openssl', ['version']).error !== undefined && 'needs openssl')

let cluster: ClusterProcesses
let clock: Readonly<Record<string, string>>
let applications: readonly Application[]
const drivers: Driver[] = []

describe(`a cluster over ten years, with ${languages.map(({ name }) => name).join(', ')}`, { skip }, () => {
  before(async () => {
    cluster = await ClusterProcesses.prepare({ size: 3, env: () => patientElections })
    clock = {
      LD_PRELOAD: findFaketime() ?? '',
      FAKETIME_TIMESTAMP_FILE: pathOf('clock'),
      FAKETIME_CACHE_DURATION: '1',
      FAKETIME_DONT_FAKE_MONOTONIC: '1',
      FAKETIME_DISABLE_SHM: '1',
      NO_FAKE_STAT: '1',
    }
    await writeFile(pathOf('clock'), '+0d')
    await issueCertificates()
    for (const sidecar of cluster.sidecars) {
      const { id, env } = sidecar
      const files = { TLS_CERT: pathOf(`${id}.crt`), TLS_KEY: pathOf(`${id}.key`), TLS_CA: pathOf('ca.crt') }
      sidecar.env = { ...env, ...clock, ...files }
      cluster.start(id)
    }
    applications = await Promise.all(languages.map(startApplication))
  })
  after(async () => {
    for (const driver of drivers) driver.signal('SIGKILL')
    await cluster.close()
  })

  it('keeps workers, locks and keys, and ends delays beyond 2^31 ms on time', async () => {
    const held = await Promise.all(
      applications.map(async ({ name, driver }) => {
        await driver.call('setKey', { key: `${name}/session`, value: 1, session: true })
        await driver.call('add', { queue: name, data: 0, options: { id: 'delayed', delay: 40 * dayMs } })
        const lock = driver.begin('lock', { name, again: false })
        return { name, driver, lock, holder: await lock.next() }
      }),
    )
    await jumpTo(26)
    await assertClientsWork('day-26')
    await jumpTo(60)
    for (const application of applications) await finishJob(application, 'delayed')
    await assertClientsWork('day-60')
    for (const { name, driver, lock, holder } of held) {
      const conditions = [{ lock: name, fencingToken: holder.given.fencingToken }]
      const { succeeded } = await driver.call('transaction', { conditions, changes: [{ set: name, value: 1 }] })
      assert.equal(succeeded, true, name)
      assert.equal((await driver.call('getKey', { key: `${name}/session` })).value, 1)
      holder.end('return', { value: 'held' })
      assert.equal(await lock.value(), 'held')
    }
  })

  it('warns of an old backup until the next one, and keeps the newest', async () => {
    await mkdir(pathOf('backups'))
    await backUp()
    await jumpTo(90.5)
    await allShow('backup-', /^The newest good backup is 30 days old/)
    const [, second] = await backUp()
    await allShow('backup-', /^$/)
    await jumpTo(769)
    await allShow('backup-', /^The newest good backup is 678 days old/)
    const kept = await backUp()
    assert.deepEqual([kept.length, kept[0]], [2, second])
    await allShow('backup-', /^$/)
  })

  it('announces the expiry of its certificates 30 days ahead', async () => {
    await allShow('certificate-', /^$/)
    assert.equal(await expiryDay('node'), 800)
    await jumpTo(771)
    await allShow('certificate-', /^The certificate of n1 expires on .* n2 and n3\.$/)
    await stopIsJudged('majority-remains')
  })

  it('keeps its authority and its keys when a renewal lacks the key of the authority', async () => {
    const files = () => Promise.all(['ca.crt', 'n1.crt', 'n1.key'].map((name) => readFile(pathOf(name), 'utf8')))
    const earlier = await files()
    await rename(pathOf('ca.key'), pathOf('safe'))
    await assert.rejects(issueCertificates(), /Put ca.key into this directory first/)
    await rename(pathOf('safe'), pathOf('ca.key'))
    assert.deepEqual(await files(), earlier)
  })

  it('refuses a stop after the expiry, and lets a restarted node in only after the renewal', async () => {
    await jumpTo(801)
    await allShow('certificate-', /^The certificate of n1 expired on .* n2 and n3\.$/)
    await stopIsJudged('certificate-expired')
    await restart('n3')
    await shows('n3', 'no-leader', /n1 and n2 refuse the connections of n3/)
    await shows('n1', 'member-refused', /n3 .* has expired: follow "Renew expired certificates"/)
    await issueCertificates()
    await allShow('certificate-', /^$/)
    await stopIsJudged('majority-remains')
    assert.deepEqual([await expiryDay('node'), await expiryDay('authority')], [1601, 3650])
    await assertClientsWork('day-801')
  })

  it('renews an expired authority with a restart of each node', async () => {
    await jumpTo(3651)
    await allShow('certificate-', /^The certificate authority of n1 expired on .* n2 and n3\.$/)
    await issueCertificates()
    for (const id of ids) await restart(id)
    await allShow('certificate-', /^$/)
    await stopIsJudged('majority-remains')
    await assertClientsWork('day-3651')
    assert.deepEqual(cluster.surprises, [])
    for (const output of [...drivers.map(({ output }) => output), ...cluster.sidecars.map(({ log }) => log.join(''))])
      assert.doesNotMatch(output, /TimeoutOverflowWarning|OverflowError/)
  })
})

function pathOf(name: string): string {
  return join(cluster.directory, name)
}

async function jumpTo(day: number): Promise<void> {
  await writeFile(pathOf('clock.new'), `+${day * 24}h`)
  await rename(pathOf('clock.new'), pathOf('clock'))
  for (const { id, apiUrl } of cluster.sidecars) {
    await until(`day ${day} on ${id}, and its agreement with the other clocks`, async () => {
      const response = await fetch(`${apiUrl}/v1/status`)
      const isAgreed = !(await response.text()).includes('clock-wrong')
      return isAgreed && Date.parse(response.headers.get('date') ?? '') > Date.now() + (day - 1) * dayMs
    })
  }
}

/**
 * Runs the manual's script. The nodes read the files where it writes them. Only openssl gets the false clock: below
 * a shell with libfaketime 0.9.10, a program does not start if a killed process with its pid left files in /dev/shm.
 */
async function issueCertificates(): Promise<void> {
  const { LD_PRELOAD: faketime, ...settings } = clock
  const env = { PATH: process.env.PATH, ...settings, faketime }
  const script = `openssl() { LD_PRELOAD=$faketime command openssl "$@"; }\n. "$0"`
  await promisify(execFile)('bash', ['-ec', script, issuingScript, ...ids], { cwd: cluster.directory, env })
}

async function restart(id: string): Promise<void> {
  await cluster.kill(id)
  cluster.start(id)
}

/** Waits until the problems whose names have this prefix read as expected. */
async function shows(id: string, prefix: string, expected: RegExp): Promise<void> {
  let text: string | undefined
  await until(async () => {
    const status = await cluster.status(id)
    text = status?.problems.flatMap(({ name, what }) => (name.startsWith(prefix) ? [what] : [])).join(' ')
    return text !== undefined && expected.test(text)
  }).catch(() => assert.fail(`${id} shows "${text}" instead of ${expected}`))
}

async function allShow(prefix: string, expected: RegExp): Promise<void> {
  for (const id of ids) await shows(id, prefix, expected)
}

async function stopIsJudged(reason: string): Promise<void> {
  await until(`a stop of n1 to be judged as ${reason}`, async () => {
    const status = await cluster.status('n1')
    return status !== null && judgeStop(status).reason === reason
  })
}

async function expiryDay(kind: string): Promise<number> {
  const metrics = await (await fetch(`${cluster.get('n1').apiUrl}/metrics`)).text()
  const [, seconds] = new RegExp(`certificate_expiry_timestamp_seconds{kind="${kind}".* (\\d+)`).exec(metrics) ?? []
  return Math.round((Number(seconds) * 1000 - Date.now()) / dayMs)
}

/** Returns the backups that are kept, the oldest first. */
async function backUp(): Promise<readonly string[]> {
  const { exitCode, error } = await command(cluster.get('n2'), 'snapshot', '--keep', '2', pathOf('backups'))
  assert.equal(exitCode, 0, error)
  return (await readdir(pathOf('backups'))).filter((name) => name.endsWith('.snapshot')).sort()
}

type Application = Awaited<ReturnType<typeof startApplication>>

/** Its worker and its watch run through all the years. */
async function startApplication(language: Language) {
  const name = language.name.replace(' ', '-')
  const driver = new Driver(await language.prepare(cluster.directory), {
    ...language.env,
    ...(language !== go && clock),
  })
  drivers.push(driver)
  await cluster.serve()
  await driver.call('connect', { url: cluster.get('n1').apiUrl })
  const watch = driver.begin('watchKeys', { prefix: `${name}/` })
  return { name, driver, watch, worker: driver.begin('work', { queue: name }) }
}

async function finishJob({ name, driver, worker }: Application, id: string): Promise<void> {
  const attempt = await worker.next()
  assert.equal(attempt.given.id, id, name)
  attempt.end('return', { value: id })
  assert.equal(await driver.call('result', { queue: name, id }), id)
}

async function assertClientsWork(id: string): Promise<void> {
  for (const application of applications) {
    const { name, driver, watch } = application
    await driver.call('add', { queue: name, data: 0, options: { id, keep: dayMs } })
    await finishJob(application, id)
    await driver.call('setKey', { key: `${name}/day`, value: id })
    await driver.until(`the watch of ${name} to see ${id}`, () => watch.items.some(({ value }) => value === id))
  }
}
