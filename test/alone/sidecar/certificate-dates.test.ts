// Which certificates of a node are due, and what the status and `--safe-to-stop` make of them.

import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { judgeStop } from '../../../src/cli/commands/safe-to-stop.ts'
import { CertificateDates } from '../../../src/server/sidecar/certificate-dates.ts'
import { CredentialFiles, readCredentials } from '../../../src/server/sidecar/peer-credentials.ts'
import type { DueCertificate } from '../../../src/server/status/certificate.ts'
import { certificateMetrics } from '../../../src/server/telemetry/certificate-metrics.ts'
import { member, report, statusOf } from '../../tools/statuses.ts'

const dayMs = 24 * 60 * 60 * 1000

/** `renewed` has the name and the key of `root`, and `namesake` only its name. */
const issue = `
  for key in root namesake middle node; do openssl ecparam -genkey -noout -name prime256v1 -out $key.key; done
  echo basicConstraints=CA:true > middle.ext && echo subjectAltName=DNS:node > node.ext
  root() { openssl req -x509 -subj /CN=root -key $2.key -days $3 -out $1; }
  sign() { openssl req -new -subj /CN=$2 -key $2.key | openssl x509 -req -extfile $2.ext -days $3 -CA $4 -CAkey $4.key -CAcreateserial -out $1; }
  root root root 1000; root renewed root 5000; root namesake namesake 5000; root former namesake 10
  sign middle middle 400 root; sign below node 800 middle
  sign usual node 800 root; sign long node 3000 root; sign daily node 1 root`

const skip = spawnSync('openssl', ['version']).error !== undefined && 'openssl is not installed'

describe('the dates of certificates', { skip }, () => {
  let cwd = ''
  before(() => {
    cwd = mkdtempSync(join(tmpdir(), 'raft-sidecar-dates-'))
    execFileSync('sh', ['-ec', issue], { cwd, stdio: 'pipe' })
  })
  after(() => rmSync(cwd, { recursive: true }))

  function datesOf(presented: string, trusted: string): CertificateDates {
    const read = (names: string) => names.replace(/(\w+) ?/g, (_, name) => readFileSync(join(cwd, name), 'utf8'))
    const files = { certificate: read(presented), key: '', authority: read(trusted) }
    return CertificateDates.of({ kind: 'certificate', ...files }) ?? assert.fail()
  }

  for (const [presented, trusted, day, expected] of [
    ['usual', 'root', -1, 'node not-yet-valid, authority not-yet-valid'],
    ['usual', 'root', 769, ''],
    ['usual', 'root', 771, 'node expiring'],
    ['usual', 'root', 801, 'node expired'],
    ['daily', 'root', 0.85, ''],
    ['daily', 'root', 0.95, 'node expiring'],
    ['below middle', 'root', 371, 'intermediate expiring'],
    ['below', 'root middle', 401, 'intermediate expired'],
    ['long', 'root', 971, 'authority expiring'],
    ['long', 'namesake root', 1001, 'authority expired'],
    ['long', 'root renewed', 1001, ''],
    ['long root', 'renewed', 1001, ''],
    ['long', 'former root', 11, ''],
    ['long', 'former', 11, 'authority expired'],
  ] as const) {
    it(`"${presented}" with the authorities "${trusted}" gives "${expected}" on day ${day}`, () => {
      const due = datesOf(presented, trusted).due(Date.now() + day * dayMs)
      assert.equal(due.map(({ kind, state }) => `${kind} ${state}`).join(', '), expected)
    })
  }

  it('each certificate has one series, also when both files hold it', () => {
    const text = certificateMetrics(datesOf('below middle root', 'former root').all(Date.now()))
    const days = [...text.matchAll(/expiry_timestamp_seconds\{kind="(\w+)".* (\d+)$/gm)].map(
      ([, kind, seconds]) => `${kind} ${Math.round((Number(seconds) * 1000 - Date.now()) / dayMs)}`,
    )
    assert.deepEqual(days, ['node 800', 'intermediate 400', 'authority 1000', 'other 10'])
  })

  it('an invalid file does not replace a valid certificate, and the dates are those in use', async (t) => {
    const common = { kind: 'certificate', keyFile: join(cwd, 'node.key'), authorityFile: join(cwd, 'root') } as const
    const used = await readCredentials({ ...common, certificateFile: join(cwd, 'usual') }, 'node')
    const lines: string[] = []
    const log = (_fields: object, line: string) => void lines.push(line)
    const source = { ...common, certificateFile: join(cwd, 'daily') }
    const files = new CredentialFiles(source, 'node', used, { info: log, warn: log } as never)
    const laterMs = Date.now() + 2 * dayMs
    const now = t.mock.method(Date, 'now', () => laterMs)
    await files.renew(() => {})
    await files.renew(() => {})
    assert.match(
      lines.join('\n'),
      /^The previous credentials stay in use: the new node certificate is not valid after \S+$/,
    )
    assert.deepEqual(files.dates?.due(laterMs), [])
    now.mock.restore()
    await files.renew(() => {})
    assert.equal(files.dates?.due(laterMs)[0]?.state, 'expired')
  })
})

describe('a cluster with due certificates', () => {
  /** The first member is this node. */
  function membersWith(...states: readonly (DueCertificate['state'] | 'valid' | 'unreported')[]) {
    return states.map((state, at) => {
      if (state === 'unreported') return member(`n${at + 1}`, { report: report() })
      const due = state === 'valid' ? [] : [{ kind: 'node', state, time: '2029-03-09T05:00:00.000Z' } as const]
      return member(`n${at + 1}`, { report: report({ dueCertificates: due }) })
    })
  }

  it('has one warning that names the members', () => {
    assert.deepEqual(
      statusOf({ members: membersWith('valid', 'expiring', 'expiring') }).problems.map(({ what }) => what),
      ['The certificate of n2 expires on 2029-03-09 at 05:00 UTC. The same kind of problem exists for n3.'],
    )
  })

  it('shows the expiry first on a node that has no leader', () => {
    const [first] = statusOf({ leader: null, members: membersWith('expired', 'valid', 'valid') }).problems
    assert.deepEqual([first?.name, first?.severity], ['certificate-expired', 'critical'])
  })

  for (const [states, reason] of [
    [['expiring', 'expiring', 'unreported'], 'majority-remains'],
    [['expired', 'valid', 'valid'], 'majority-remains'],
    [['valid', 'expired', 'valid', 'valid', 'valid'], 'majority-remains'],
    [['valid', 'expired', 'valid'], 'certificate-expired'],
    [['valid', 'not-yet-valid', 'valid'], 'certificate-expired'],
    [['expired'], 'too-few-voters'],
  ] as const) {
    it(`judges a stop of the first of ${states.join(', ')} as ${reason}`, () => {
      assert.equal(judgeStop(statusOf({ members: membersWith(...states) })).reason, reason)
    })
  }
})
