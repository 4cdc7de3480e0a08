// TLS for the links between nodes, with the cluster's shared secret or with certificates. Both prove that the other end
// is a member before any byte of a frame is interpreted. New credentials apply to new connections.

import { constants, type X509Certificate } from 'node:crypto'
import { connect as connectPlain, type Socket, type TcpNetConnectOpts } from 'node:net'
import { duplexPair } from 'node:stream'
import {
  type ConnectionOptions,
  connect,
  createSecureContext,
  createServer,
  type Server,
  TLSSocket,
  type TlsOptions,
} from 'node:tls'
import { ConnectPatience, patientOptions } from '../../../common/connect-patience.ts'
import { nodeName } from '../../raft/configuration.ts'
import type { NodeId } from '../../raft/entry.ts'
import { SharedSecrets } from './shared-secret.ts'

/** The cluster's shared secret. During a rotation there are two secrets: the new one, then the old one. */
export interface Secrets {
  readonly kind: 'secret'
  readonly secrets: readonly string[]
}

/** PEM texts. The name in the certificate is the node's id. */
export interface Certificate {
  readonly kind: 'certificate'
  readonly certificate: string
  readonly key: string
  readonly authority: string
}

/** Proof that a node is a member. A node has both kinds while its cluster changes from one to the other. */
export type Credentials =
  Secrets | Certificate | { readonly kind: 'both'; readonly secret: Secrets; readonly certificate: Certificate }

export interface SecurityOptions {
  /** The shared secret or certificate for TLS between nodes. Null when the links are not protected. */
  readonly credentials: Credentials | null
  /** Whether peers without TLS may connect. If so, a peer that fails the TLS handshake is also dialled without TLS. */
  readonly allowsPlain: boolean
}

/** First byte of a TLS handshake. The frame of a greeting begins with a zero. */
const tlsHandshake = 0x16

/**
 * Turns off session tickets, because a resumed session would outlive its credentials. Also turns off renegotiation,
 * with which one connection could request many handshakes.
 */
const secureOptions = constants.SSL_OP_NO_TICKET | constants.SSL_OP_NO_RENEGOTIATION

/**
 * The TLS cipher suite for a shared secret. No other such suite has forward secrecy and authenticated encryption
 * without needing Diffie-Hellman parameters.
 */
const secretSuite = 'ECDHE-PSK-CHACHA20-POLY1305'

type OnSecure = (result: TLSSocket | Error) => void

/** TLS options for one way of dialling a node. Null means a connection without TLS. */
type Way = ConnectionOptions | null

/** Holds this node's TLS credentials, and secures the peer connections that it accepts or dials. */
export class Security {
  readonly #cluster: string
  readonly #allowsPlain: boolean
  #server: Server | null = null
  /** The TLS options with which to dial a peer, in the order in which they are tried. */
  #ways: readonly Way[] = [null]
  /** Callbacks of incoming connections whose TLS handshake is in progress, by remote address and port. */
  readonly #handshakes = new Map<string, OnSecure>()

  constructor(cluster: string, { credentials, allowsPlain }: SecurityOptions) {
    this.#cluster = cluster
    this.#allowsPlain = allowsPlain
    if (credentials !== null) this.use(credentials)
  }

  /**
   * Uses these credentials for new connections. If a certificate is unusable, it throws and keeps the current
   * credentials.
   */
  use(credentials: Credentials): void {
    const { server, clients } = tlsOptionsFor(credentials, this.#cluster)
    const next = createServer(server)
    this.#ways = this.#allowsPlain ? [...clients, null] : clients
    next.on('secureConnection', (socket) =>
      this.#handshakes.get(remoteEndpointOf(socket))?.(doubtAbout(socket) ?? socket),
    )
    next.on('tlsClientError', (error, socket) => this.#handshakes.get(remoteEndpointOf(socket))?.(error))
    this.#server = next
  }

  /** Whether this node has TLS credentials. When false, any process that connects may send frames. */
  get isOn(): boolean {
    return this.#server !== null
  }

  /** Whether a connection that begins with this byte may continue without TLS. */
  allows(firstByte: number): boolean {
    return this.#server === null || (this.#allowsPlain && firstByte !== tlsHandshake)
  }

  /**
   * Calls `onSecure` once, with the secured connection or an error. A connection that closes earlier reports nothing.
   */
  secure(socket: Socket, onSecure: OnSecure): void {
    const remote = remoteEndpointOf(socket)
    this.#handshakes.set(remote, onSecure)
    socket.once('close', () => {
      if (this.#handshakes.get(remote) === onSecure) this.#handshakes.delete(remote)
    })
    this.#server?.emit('connection', socket)
  }

  /**
   * Returns an Opener for the connections to one peer. If `peer` is null (not known yet), the caller must check the
   * peer's name itself.
   */
  opener(peer: NodeId | null): Opener {
    return new Opener(peer, () => this.#ways)
  }
}

/** With the default of Node.js, a whole attempt could end before it has tried the second address. */
const quickOptions = { autoSelectFamilyAttemptTimeout: 250 }

/** Opens connections to one peer. After a failed TLS handshake, the next connection tries the next TLS options. */
export class Opener {
  readonly #peer: NodeId | null
  readonly #ways: () => readonly Way[]
  /** Index in `#ways` of the TLS options for the next attempt. It advances when a handshake fails. */
  #next = 0
  #hasAnotherWay = false
  readonly #patience = new ConnectPatience()

  constructor(peer: NodeId | null, ways: () => readonly Way[]) {
    this.#peer = peer
    this.#ways = ways
  }

  /** Whether the last handshake failed, and the next attempt will use TLS options that were not tried yet. */
  get hasAnotherWay(): boolean {
    return this.#hasAnotherWay
  }

  /** Whether the next attempt gives each address of the host more time. */
  get isPatient(): boolean {
    return this.#patience.isDue
  }

  /** Calls `onOpen` when frames may be sent. The socket reports its errors and its end like any other socket. */
  open(target: TcpNetConnectOpts, onOpen: () => void): Socket {
    const { isPatient } = this
    const socket = this.#connect({ ...target, ...(isPatient ? patientOptions : quickOptions) }, onOpen)
    this.#patience.watch(socket, isPatient)
    return socket
  }

  #connect(target: TcpNetConnectOpts, onOpen: () => void): Socket {
    const ways = this.#ways()
    const at = this.#next % ways.length
    const options = ways[at] as Way
    this.#next = 0
    this.#hasAnotherWay = false
    if (options === null) return connectPlain(target, onOpen)
    const socket = connect({ ...target, ...options })
    socket.setNoDelay(true)
    let isConnected = false
    let isSecure = false
    socket.once('connect', () => {
      isConnected = true
    })
    socket.once('secureConnect', () => {
      isSecure = true
      if (this.#peer === null || isNamed(socket, this.#peer)) onOpen()
      else {
        const error = new Error(`its certificate is not for the node ${this.#peer}`)
        socket.destroy(Object.assign(error, { code: 'ERR_TLS_CERT_ALTNAME_INVALID' }))
      }
    })
    socket.once('close', () => {
      this.#hasAnotherWay = isConnected && !isSecure && at + 1 < ways.length
      if (this.#hasAnotherWay) this.#next = at + 1
      // No connection was made, so try the same TLS options again. The dialler's next attempt may go to another,
      // reachable address.
      else if (!isConnected && at > 0) this.#next = at
    })
    return socket
  }
}

/**
 * Whether the peer on this socket may use the node id: its certificate must have that name. Without a certificate, as
 * with a shared secret, every id is accepted.
 */
export function isNamed(socket: Socket, id: NodeId): boolean {
  const certificate = socket instanceof TLSSocket ? socket.getPeerX509Certificate() : undefined
  return certificate === undefined || isCertificateOf(certificate, id)
}

/** Whether the certificate is issued for this node's name. Wildcards do not count. */
export function isCertificateOf(certificate: X509Certificate, id: NodeId): boolean {
  const name = nodeName(id)
  // checkHost throws when the name contains a NUL character.
  return !name.includes('\0') && certificate.checkHost(name, { wildcards: false }) === name
}

/** Whether the other end has proved that it is a member. */
export function isProven(socket: Socket): boolean {
  return socket instanceof TLSSocket
}

/**
 * Whether a connection failed because the two ends have different credentials. Such error codes mention TLS or a
 * certificate, unlike system errors.
 */
export function isCredentialError(code: string | null): boolean {
  return code !== null && /SSL|TLS|CERT|SIGNATURE/.test(code)
}

/** Describes an error of OpenSSL and how to fix it. */
export function describeError(error: NodeJS.ErrnoException & { readonly reason?: string }): string {
  switch (error.code) {
    case 'ERR_SSL_PSK_IDENTITY_NOT_FOUND':
    case 'ERR_SSL_SSLV3_ALERT_BAD_RECORD_MAC':
    case 'ERR_SSL_DECRYPTION_FAILED_OR_BAD_RECORD_MAC':
      return 'it has another secret: give every node the same PEER_SECRET_FILE and CLUSTER'
    case 'ERR_SSL_WRONG_VERSION_NUMBER':
      return 'it does not use TLS: give every node the same PEER_SECRET_FILE'
    case 'ERR_SSL_UNSUPPORTED_PROTOCOL':
      return 'it offers a secret to a node with certificates, or the reverse. That is normal only while the cluster changes over'
    case 'CERT_HAS_EXPIRED':
      return 'its certificate or an authority has expired: follow "Renew expired certificates" in docs/operate/security.md'
    case 'CERT_NOT_YET_VALID':
      return 'its certificate or an authority is not valid yet: check the clocks of this machine and of the issuer'
    default:
      return error.reason ?? (error.message || String(error.code))
  }
}

/**
 * Why a peer with the same authorities would refuse this certificate, or null. A handshake in memory tries it in both
 * roles, which covers its purpose, issuer, chain, key and dates. It does not check the name.
 */
export async function flawOf(credentials: Credentials): Promise<string | null> {
  if (credentials.kind === 'secret') return null
  const { server, clients } = tlsOptionsFor(credentials.kind === 'both' ? credentials.certificate : credentials, '')
  const [near, far] = duplexPair()
  try {
    return await new Promise((resolve) => {
      const refuse = (role: string, error: NodeJS.ErrnoException) => {
        const code = error.code ?? String(error)
        const advice = code === 'INVALID_PURPOSE' ? ': it must be valid for both servers and clients' : ''
        resolve(`TLS_CA does not accept the certificate in TLS_CERT for a ${role} (${code})${advice}`)
      }
      // Accept the client and check it afterwards, because a TLS server that rejects a client does not say why.
      createServer({ ...server, rejectUnauthorized: false })
        .on('secureConnection', (caller) => {
          caller.on('error', () => {})
          if (caller.authorized) resolve(null)
          else refuse('client', caller.authorizationError)
        })
        .on('tlsClientError', (error) => refuse('client', error))
        .emit('connection', far)
      connect({ ...clients[0], socket: near }).on('error', (error) => refuse('server', error))
    })
  } finally {
    near.destroy()
    far.destroy()
  }
}

/** Returns null if the connecting peer has proved the shared secret or has a valid certificate, otherwise an error. */
function doubtAbout(caller: TLSSocket): Error | null {
  if (caller.getCipher().name === secretSuite) return null
  if (caller.authorized && caller.getPeerCertificate().raw !== undefined) return null
  return new Error(`it has no valid certificate (${caller.authorizationError})`)
}

/** Returns the TLS options for accepting peers, and the options for dialling them in the order to try. */
function tlsOptionsFor(
  credentials: Credentials,
  cluster: string,
): { server: TlsOptions; clients: ConnectionOptions[] } {
  if (credentials.kind === 'both') {
    const secret = tlsOptionsFor(credentials.secret, cluster)
    const certificate = tlsOptionsFor(credentials.certificate, cluster)
    // The connecting peer's TLS version selects its proof: TLS 1.3 needs a certificate, and TLS 1.2 needs the secret.
    const ciphers = `TLS_AES_256_GCM_SHA384:${secret.server.ciphers}`
    return {
      // Node.js would reject every caller without a certificate, also one with the secret. So `doubtAbout` decides.
      server: { ...certificate.server, ...secret.server, ciphers, maxVersion: 'TLSv1.3', rejectUnauthorized: false },
      // Dial with the secret first. If the certificates are wrong during a switch to them, only the first node whose
      // secret is removed loses its connections.
      clients: [...secret.clients, ...certificate.clients],
    }
  }
  if (credentials.kind === 'certificate') {
    const { certificate: cert, key, authority: ca } = credentials
    const context = { cert, key, ca, minVersion: 'TLSv1.3', secureOptions } as const
    return {
      server: { ...context, requestCert: true, rejectUnauthorized: true },
      // `Opener` checks the name after the handshake.
      clients: [{ secureContext: createSecureContext(context), checkServerIdentity: () => undefined }],
    }
  }
  const secrets = new SharedSecrets(credentials.secrets, cluster)
  // Node supports pre-shared keys only in TLS 1.2.
  const version = { minVersion: 'TLSv1.2', maxVersion: 'TLSv1.2' } as const
  // The default curve is secp384r1, with which a handshake takes much longer.
  const context = { ciphers: secretSuite, ecdhCurve: 'X25519', ...version, secureOptions }
  return {
    server: { ...context, pskIdentityHint: secrets.hint, pskCallback: (_socket, name) => secrets.keyNamed(name) },
    clients: [
      {
        secureContext: createSecureContext(context),
        pskCallback: (hint) => secrets.keyFor(hint),
        checkServerIdentity: () => undefined,
      },
    ],
  }
}

function remoteEndpointOf({ remoteAddress, remotePort }: Socket): string {
  return `${remoteAddress} ${remotePort}`
}
