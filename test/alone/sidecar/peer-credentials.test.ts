// Replacing the credential files of a running node.

import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, it } from 'node:test'
import { exitCodes, FatalError } from '../../../src/server/base/errors.ts'
import { newPeerSecret, type PeerCredentialSource } from '../../../src/server/config/config.ts'
import type { Credentials } from '../../../src/server/peers/handshake/security.ts'
import { CredentialFiles, readCredentials } from '../../../src/server/sidecar/peer-credentials.ts'
import { certificateOfA, certificateOfB } from '../../tools/peers/certificates.ts'

let directory = ''

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'raft-sidecar-credentials-'))
})

afterEach(() => rm(directory, { recursive: true }))

function pathOf(name: string): string {
  return join(directory, name)
}

/** Watches the credential files of node `a`, and records log lines and renewed credentials. */
function watched(source: PeerCredentialSource, used: Credentials) {
  const lines: string[] = []
  const log = (_fields: object, line: string) => void lines.push(line)
  const files = new CredentialFiles(source, 'a', used, { info: log, warn: log } as never)
  const renewed: Credentials[] = []
  return { lines, renewed, renew: () => files.renew((credentials) => renewed.push(credentials)) }
}

async function writeCertificate(credentials: Credentials): Promise<PeerCredentialSource> {
  assert.ok(credentials.kind === 'certificate')
  await writeFile(pathOf('cert'), credentials.certificate)
  await writeFile(pathOf('key'), credentials.key)
  await writeFile(pathOf('ca'), credentials.authority)
  return { kind: 'certificate', certificateFile: pathOf('cert'), keyFile: pathOf('key'), authorityFile: pathOf('ca') }
}

describe('a file of secrets', () => {
  it('is ignored and logged once while it is missing or incomplete, and is used when it is complete', async () => {
    const [before, after] = [newPeerSecret(), newPeerSecret()]
    const file = pathOf('secret')
    const { lines, renewed, renew } = watched(
      { kind: 'secret', secrets: [before], file },
      { kind: 'secret', secrets: [before] },
    )
    await renew()
    await renew()
    assert.equal(lines.length, 1)
    assert.match(lines[0] ?? '', /^The previous credentials stay in use: PEER_SECRET_FILE=.*ENOENT/)
    await writeFile(file, `${before}\n${after.slice(0, 20)}`)
    await renew()
    await renew()
    assert.deepEqual([lines.length, renewed], [2, []])
    await writeFile(file, `${before}\n${after}\n`)
    await renew()
    await renew()
    assert.deepEqual(renewed, [{ kind: 'secret', secrets: [before, after] }])
    assert.equal(lines.at(-1), 'New connections between peers use the new credentials')
    assert.ok(!lines.join().includes(before), 'no secret is logged')
  })
})

describe('a certificate', () => {
  it('is read with its key and its authority', async () => {
    assert.deepEqual(await readCredentials(await writeCertificate(certificateOfA), 'a'), certificateOfA)
  })

  it('with the key of another one is logged once, and the previous credentials stay in use', async () => {
    const source = await writeCertificate(certificateOfA)
    assert.ok(certificateOfA.kind === 'certificate' && certificateOfB.kind === 'certificate')
    const { lines, renewed, renew } = watched(source, certificateOfA)
    await writeFile(pathOf('key'), certificateOfB.key)
    await renew()
    assert.match(lines.join(), /TLS_KEY=.* cannot be used: it is not the key of the first certificate in TLS_CERT/)
    await writeFile(pathOf('key'), certificateOfA.key)
    await renew()
    assert.deepEqual([lines.length, renewed], [1, []])
  })

  const mistakes: readonly (readonly [name: string, file: string, change: (pem: string) => string, line: RegExp])[] = [
    ['an empty authority, which would make Node trust every public one', 'ca', () => '', /TLS_CA=.*not a complete PEM/],
    ['half an authority', 'ca', (pem) => pem.slice(0, 200), /TLS_CA=.*not a complete PEM/],
    ['half a certificate', 'cert', (pem) => pem.slice(0, 200), /TLS_CERT=.*not a complete PEM/],
    ['an invalid key', 'key', () => 'x', /TLS_KEY=.* cannot be used/],
  ]
  for (const [name, file, change, line] of mistakes) {
    it(`with ${name} stops the start and names the setting`, async () => {
      const source = await writeCertificate(certificateOfA)
      assert.ok(certificateOfA.kind === 'certificate')
      const pems: Record<string, string> = { ca: certificateOfA.authority, cert: certificateOfA.certificate }
      await writeFile(pathOf(file), change(pems[file] ?? ''))
      await assert.rejects(readCredentials(source, 'a'), (error) => {
        assert.ok(error instanceof FatalError && error.exitCode === exitCodes.configuration)
        assert.match(error.message, line)
        return true
      })
    })
  }

  it('that names another node stops the start', async () => {
    await assert.rejects(
      readCredentials(await writeCertificate(certificateOfB), 'a'),
      /its DNS name is not the NODE_ID a/,
    )
  })
})
