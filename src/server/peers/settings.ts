// Options of the transport, and the settings that its parts share.

import { lookup } from 'node:dns'
import type { LookupFunction, Socket } from 'node:net'
import { formatAddress } from '../config/address.ts'
import type { Caches } from '../node/ports.ts'
import type { Entry } from '../raft/entry.ts'
import type { PeerIdentity } from './handshake/handshake.ts'
import { Security, type SecurityOptions } from './handshake/security.ts'
import type { Introduction, NodeAnswer } from './introductions/introduction.ts'
import type { ChannelLimits, LinkChannel } from './links/channel.ts'
import { HostNames } from './links/host-names.ts'
import { Journal, type PeerLogger } from './links/journal.ts'
import { lookupOneByOne, sharedLookup } from './links/resolver.ts'
import { Ticker } from './links/ticker.ts'
import { maxPayloadBytes } from './wire/forwarding-codec.ts'

export interface TransportOptions extends PeerIdentity {
  /**
   * host:port where other nodes can dial this one. Null: the address that its connections come from, with the port that
   * it listens on.
   */
  readonly peerAddress: string | null
  /** Answers a node that looks for its cluster, or asks to join this one. */
  readonly answer: (introduction: Introduction) => Promise<NodeAnswer>
  readonly listen: { readonly host: string; readonly port: number }
  /** Decodes the records in a body into entries that are views of it. Throws at an invalid record. */
  readonly decodeRecords: (bytes: Uint8Array) => Entry[]
  readonly logger: PeerLogger
  readonly security: SecurityOptions
  /** Returns a number in [0, 1), which spreads retries. */
  readonly random: () => number
  /** How long a connection may be silent. Default: 5,000. */
  readonly rpcTimeoutMs?: number
  /** How long a member has to answer when a second process uses its name. Default: 300. */
  readonly heartbeatIntervalMs?: number
  /** Limit for one frame. A larger frame is refused, and sending one is a bug. By default, the largest command fits. */
  readonly maxFrameBytes?: number
  /** Limit of what may wait for one peer. Beyond it, the oldest messages are dropped. Default: 64 MiB. */
  readonly maxQueueBytes?: number
  /**
   * The same limit for bulk messages, which have their own queue. Beyond it, the newest are dropped. Default: 4 MiB.
   */
  readonly maxBulkQueueBytes?: number
  /** Resolves a host name at every attempt. Default: the system's resolver. */
  readonly lookup?: LookupFunction
  /** Keeps the addresses of host names for the next process. */
  readonly caches?: Caches
}

/** Where other nodes can dial this one. `port` is where it listens. */
export function ownAddress({ peerAddress }: PeerSettings, { localAddress = '' }: Socket, port: number): string {
  // An IPv4 connection to an IPv6 socket has an address such as ::ffff:10.0.0.1.
  return peerAddress ?? formatAddress({ host: localAddress.replace(/^::ffff:(?=[0-9.]+$)/, ''), port })
}

/** The options with their defaults, and what the parts of the transport share. */
export type PeerSettings = Readonly<ReturnType<typeof peerSettings>>

const mebibyte = 1024 * 1024
const slowestTickMs = 250

export function peerSettings(options: TransportOptions) {
  const sockets = new Set<Socket>()
  const { id, cluster, appUrl, hasApplication, foundingDigest } = options
  const { peerAddress, answer, listen, decodeRecords, random, rpcTimeoutMs = 5000 } = options
  const maxFrameBytes = options.maxFrameBytes ?? maxPayloadBytes + mebibyte
  const consensus = { maxFrameBytes, maxQueueBytes: options.maxQueueBytes ?? 64 * mebibyte, dropsPastQueue: 'oldest' }
  const bulk = { maxFrameBytes, maxQueueBytes: options.maxBulkQueueBytes ?? 4 * mebibyte, dropsPastQueue: 'newest' }
  const journal = new Journal(options.logger)
  const hostNames = new HostNames(sharedLookup(options.lookup ?? lookup), journal, options.caches)
  return {
    identity: { id, cluster, appUrl, hasApplication, foundingDigest },
    peerAddress,
    answer,
    listen,
    decodeRecords,
    random,
    rpcTimeoutMs,
    /** The second process waits only for `rpcTimeoutMs`, and other checks follow. */
    namesakeWaitMs: Math.min(options.heartbeatIntervalMs ?? 300, rpcTimeoutMs / 2),
    journal,
    ticker: new Ticker(Math.min(slowestTickMs, rpcTimeoutMs / 3)),
    limits: { consensus, bulk } as Readonly<Record<LinkChannel, ChannelLimits>>,
    hostNames,
    lookup: hostNames.lookup,
    /** For regular visits, whose names may be outdated. */
    routineLookup: sharedLookup(lookupOneByOne(options.lookup ?? lookup)),
    security: new Security(cluster, options.security),
    /** All open sockets, so that `close` can wait for them. */
    sockets,
    track(socket: Socket): void {
      sockets.add(socket)
      socket.once('close', () => sockets.delete(socket))
    },
  }
}
