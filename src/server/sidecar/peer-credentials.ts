// Reads the credentials that prove this node's membership. It reads them again while the node runs, so that new files
// need no restart.

import { X509Certificate } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { createSecureContext } from 'node:tls'
import { isDeepStrictEqual } from 'node:util'
import { exitCodes, FatalError, hasCode, messageOf } from '../base/errors.ts'
import {
  type CertificateSource,
  type PeerCredentialSource,
  parsePeerSecrets,
  type SecretSource,
} from '../config/config.ts'
import { decodeText } from '../config/text.ts'
import {
  type Certificate,
  type Credentials,
  flawOf,
  isCertificateOf,
  type Secrets,
} from '../peers/handshake/security.ts'
import { failsHandshakes } from '../status/member-state.ts'
import type { Logger } from '../telemetry/logger.ts'
import { CertificateDates } from './certificate-dates.ts'

/** Interval at which the files are read again. */
const rereadMs = 10_000

/** Reads the peer secrets, the certificate or both. Rejects with FatalError when their files cannot be used. */
export async function readCredentials(source: PeerCredentialSource, nodeId: string): Promise<Credentials> {
  if (source.kind === 'secret') return await readSecrets(source)
  if (source.kind === 'certificate') return await readCertificate(source, nodeId)
  const secret = await readSecrets(source.secret)
  return { kind: 'both', secret, certificate: await readCertificate(source.certificate, nodeId) }
}

async function readSecrets(source: SecretSource): Promise<Secrets> {
  const { file } = source
  const secrets = file === null ? source.secrets : parsePeerSecrets(await read('PEER_SECRET_FILE', file))
  if (secrets !== null) return { kind: 'secret', secrets }
  throw unusable('PEER_SECRET_FILE', file, 'it does not hold one or two secrets as `raft-sidecar secret` prints them')
}

async function readCertificate(source: CertificateSource, nodeId: string): Promise<Certificate> {
  const [certificate, key, authority] = await Promise.all([
    read('TLS_CERT', source.certificateFile),
    read('TLS_KEY', source.keyFile),
    read('TLS_CA', source.authorityFile),
  ])
  return checkCertificate({ certificate, key, authority }, source, nodeId)
}

/** Throws FatalError unless a node can start with these texts. The error names the file, if `source` has it. */
export function checkCertificate(
  { certificate, key, authority }: Omit<Certificate, 'kind'>,
  source: CertificateSource | null,
  nodeId: string,
): Certificate {
  const { certificateFile = null, keyFile = null, authorityFile = null } = source ?? {}
  // Throw unless TLS_CA holds a valid certificate. Otherwise Node would trust every public certificate authority.
  check('TLS_CA', authorityFile, () => new X509Certificate(wholePem(authority)))
  const own = check('TLS_CERT', certificateFile, () => new X509Certificate(wholePem(certificate)))
  check('TLS_KEY', keyFile, () => createSecureContext({ cert: certificate, key, ca: authority }))
  if (!isCertificateOf(own, nodeId))
    throw unusable('TLS_CERT', certificateFile, `its DNS name is not the NODE_ID ${nodeId}`)
  return { kind: 'certificate', certificate, key, authority }
}

/**
 * Rejects rather than let invalid certificates replace valid ones, such as those of an issuer with a fast clock. `used`
 * is null for a node without usable ones. Resolves with the flaw of the new certificate.
 */
export async function refuseWorseCertificate(next: Credentials, used: Credentials | null): Promise<string | null> {
  const invalidIn = (credentials: Credentials) =>
    CertificateDates.of(credentials)?.due(Date.now()).find(failsHandshakes)
  const invalid = invalidIn(next)
  if (invalid !== undefined && !(used && invalidIn(used))) {
    const { kind, state, time } = invalid
    throw new Error(`the new ${kind} certificate is not valid ${state === 'expired' ? 'after' : 'before'} ${time}`)
  }
  const flaw = await flawOf(next)
  // Refuse a new certificate that fails a handshake with itself only if the current one passes. If TLS_CA lists only
  // the peers, every certificate of this node fails that handshake.
  if (flaw !== null && used !== null && (await flawOf(used)) === null) throw new Error(flaw)
  return flaw
}

/** The credentials for connections between peers. Each call of `renew` reads their files again. */
export class CredentialFiles {
  readonly #source: PeerCredentialSource
  readonly #nodeId: string
  readonly #logger: Pick<Logger, 'info' | 'warn'>
  #used: Credentials
  #dates: CertificateDates | null
  #problem: string | null = null
  #flaw: string | null = null
  #isReading = false

  /** `used` holds the credentials that the node uses at first. */
  constructor(source: PeerCredentialSource, nodeId: string, used: Credentials, logger: Pick<Logger, 'info' | 'warn'>) {
    this.#source = source
    this.#nodeId = nodeId
    this.#used = used
    this.#dates = CertificateDates.of(used)
    this.#logger = logger
  }

  /**
   * Reads the credential files, and rejects like `readCredentials`. A certificate that fails a handshake with itself is
   * still used, because peers may accept it.
   */
  static async open(source: PeerCredentialSource, nodeId: string, logger: Pick<Logger, 'info' | 'warn'>) {
    const files = new CredentialFiles(source, nodeId, await readCredentials(source, nodeId), logger)
    files.#flaw = await flawOf(files.#used)
    return files
  }

  /** Why the credential files now on disk are not in use. Null when they are in use. */
  get problem(): string | null {
    return this.#problem
  }

  /** Why the certificate in use fails a handshake with itself. That is normal if TLS_CA lists only the peers. */
  get flaw(): string | null {
    return this.#flaw
  }

  /** The credentials in use, which may be older than the files. */
  get used(): Credentials {
    return this.#used
  }

  /** The dates of the certificates in use, which may differ from those in the files. Null without certificates. */
  get dates(): CertificateDates | null {
    return this.#dates
  }

  /** Reads the files again every `rereadMs`, and passes changed credentials to `use`. Returns a function to stop. */
  follow(use: (credentials: Credentials) => void): () => void {
    const timer = setInterval(() => void this.renew(use), rereadMs).unref()
    return () => clearInterval(timer)
  }

  /**
   * Passes the credentials to `use` if they have changed. Credentials that cannot be used are logged once, and change
   * nothing.
   */
  async renew(use: (credentials: Credentials) => void): Promise<void> {
    // Allow one read at a time, so that reads do not pile up on a file system that hangs.
    if (this.#isReading) return
    this.#isReading = true
    try {
      const credentials = await readCredentials(this.#source, this.#nodeId)
      if (!isDeepStrictEqual(credentials, this.#used)) await this.#replace(credentials, use)
      // Check the unchanged certificate again, because it may have become valid since its last check.
      else if (this.#flaw !== null) this.#flaw = await flawOf(credentials)
      this.#problem = null
    } catch (error) {
      const problem = messageOf(error)
      if (problem !== this.#problem)
        this.#logger.warn({ event: 'credentials' }, `The previous credentials stay in use: ${problem}`)
      this.#problem = problem
    } finally {
      this.#isReading = false
    }
  }

  async #replace(credentials: Credentials, use: (credentials: Credentials) => void): Promise<void> {
    const flaw = await refuseWorseCertificate(credentials, this.#used)
    use(credentials)
    this.#flaw = flaw
    this.#used = credentials
    this.#dates = CertificateDates.of(credentials)
    this.#logger.info({ event: 'credentials' }, 'New connections between peers use the new credentials')
  }
}

/** Reads the file that the setting `name` points to. Rejects with a FatalError that names the setting. */
async function read(name: string, path: string): Promise<string> {
  const bytes = await readFile(path).catch((error: unknown) => {
    throw unusable(name, path, error instanceof Error && 'code' in error ? String(error.code) : String(error))
  })
  // Any line of a PEM file may be a comment. Its parser refuses a wrong byte in the others.
  return decodeText(bytes, `${name} at ${path}`, /.*/)
}

/** Runs `parse` for the file of the setting `name`. Turns its error into a FatalError that names the setting. */
function check<T>(name: string, path: string | null, parse: () => T): T {
  try {
    return parse()
  } catch (error) {
    const isOtherKey = hasCode(error, 'ERR_OSSL_X509_KEY_VALUES_MISMATCH')
    throw unusable(name, path, isOtherKey ? 'it is not the key of the first certificate in TLS_CERT' : messageOf(error))
  }
}

/**
 * Returns the PEM text, or throws if its BEGIN and END markers differ in number. That happens while the file is being
 * written.
 */
function wholePem(text: string): string {
  if (text.includes('\0')) throw new Error('it is not a PEM file in UTF-8')
  const begins = text.match(/-----BEGIN /g)?.length ?? 0
  const ends = text.match(/-----END [A-Z0-9 ]+-----/g)?.length ?? 0
  if (begins === 0 || begins !== ends) throw new Error('it is not a complete PEM file')
  return text
}

/** Creates the error for a setting whose file cannot be used. */
function unusable(name: string, path: string | null, reason: string): FatalError {
  const setting = path === null ? name : `${name}=${JSON.stringify(path)}`
  return new FatalError(exitCodes.configuration, `${setting} cannot be used: ${reason}`)
}
