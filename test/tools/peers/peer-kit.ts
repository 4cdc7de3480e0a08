// Shared by the tests of the peer transport: a recorder of its events, a scripted peer, and a proxy between nodes.

import { createServer, type Server, type Socket } from 'node:net'
import { until } from '../../../scripts/harness/until.ts'
import type { PeerMessage, SnapshotChunk } from '../../../src/server/node/peer-messages.ts'
import type { KnownConfigurations, Run, Standing, Transport, TransportEvents } from '../../../src/server/node/ports.ts'
import { decodeGreeting, type Greeting } from '../../../src/server/peers/handshake/greeting.ts'
import { encodeHello, type Hello, type PeerIdentity } from '../../../src/server/peers/handshake/handshake.ts'
import { Security, type SecurityOptions } from '../../../src/server/peers/handshake/security.ts'
import type { LinkChannel } from '../../../src/server/peers/links/channel.ts'
import type { TransportOptions } from '../../../src/server/peers/settings.ts'
import { TcpTransport } from '../../../src/server/peers/transport.ts'
import { type Frame, FrameParser, frameBytes } from '../../../src/server/peers/wire/frames.ts'
import { unpackHeader } from '../../../src/server/peers/wire/header.ts'
import type { Member } from '../../../src/server/raft/configuration.ts'
import { type Fork, findFork, type Testimony } from '../../../src/server/raft/fork.ts'
import { decodeRecords } from '../../../src/server/storage/log/record.ts'

const mebibyte = 1024 * 1024

export class Recorder implements TransportEvents {
  readonly messages: PeerMessage[] = []
  readonly ups: string[] = []
  readonly downs: string[] = []
  /** Standings that peers have shown, in order. */
  readonly greetings: { readonly id: string; readonly standing: Standing }[] = []
  /** Refusals of this node for lost data, with the standing of the refusing peer. */
  readonly accusations: { readonly by: string; readonly standing: Standing; readonly sentence: string }[] = []
  /** Addresses of nodes that are not members and have called. */
  readonly callers: string[] = []
  departures = 0
  /** What this node says about its log. */
  said: Testimony | undefined
  /** Refusals of this node for a fork. */
  readonly forks: (Fork & { readonly by: string })[] = []
  /** Nodes that have reported that this node was removed. */
  readonly removers: string[] = []
  /** Standing that this node shows to its peers. */
  shown: Standing
  known: KnownConfigurations = { committedIndex: 0, ownIndex: 0 }
  judge: (id: string, standing: Standing) => Promise<string | null> = async () => null
  onReceived: (message: PeerMessage) => void = () => {}

  constructor(shown: Standing = standing('x')) {
    this.shown = shown
  }

  standing(): Standing {
    return this.shown
  }

  configurations(): KnownConfigurations {
    return this.known
  }

  testimony(): Testimony | undefined {
    return this.said
  }

  testified(_id: string, testimony: Testimony | undefined): Fork | null {
    return this.said && testimony ? findFork(this.said, testimony) : null
  }

  refusedForFork(by: string, fork: Fork): void {
    this.forks.push({ by, ...fork })
  }

  called(peerAddress: string): void {
    this.callers.push(peerAddress)
  }

  departed(): void {
    this.departures++
  }

  removed(by: string): void {
    this.removers.push(by)
  }

  greeted(id: string, standing: Standing): Promise<string | null> {
    this.greetings.push({ id, standing })
    return this.judge(id, standing)
  }

  accusedOfLostData(by: string, standing: Standing, sentence: string): void {
    this.accusations.push({ by, standing, sentence })
  }

  received(message: PeerMessage): void {
    this.messages.push(message)
    this.onReceived(message)
  }

  peerUp(id: string): void {
    this.ups.push(id)
  }

  peerDown(id: string): void {
    this.downs.push(id)
  }
}

export function identity(id: string, overrides: Partial<PeerIdentity> = {}): PeerIdentity {
  return { id, cluster: 'test', appUrl: null, hasApplication: false, foundingDigest: '01', ...overrides }
}

export function standing(id: string, overrides: Partial<Standing> = {}): Standing {
  return { incarnation: `${id}-1`, run: run(`run-of-${id}`), currentTerm: 0, lastIndex: 0, ...overrides }
}

/** A run of a node. It is the first run unless `former` has others. */
export function run(id: string, ...former: readonly string[]): Run {
  return { number: former.length + 1, id, former }
}

export function hello(id: string, to: string, overrides: Partial<Hello> = {}): Hello {
  const place = { peerAddress: '127.0.0.1:1', ownIndex: 0 }
  return { ...identity(id), to, channel: 'consensus', standing: standing(id), ...place, ...overrides }
}

export interface TestNode {
  readonly transport: TcpTransport
  readonly events: Recorder
  /** Logged messages. */
  readonly lines: string[]
  readonly address: string
}

export const unprotected: SecurityOptions = { credentials: null, allowsPlain: false }

export const sharedSecret: SecurityOptions = {
  credentials: { kind: 'secret', secrets: ['a secret of this test'] },
  allowsPlain: false,
}

/** Starts nodes that share a secret by default. `close` ends everything that was started here. */
export class Bench {
  readonly #security: SecurityOptions
  readonly #transports: TcpTransport[] = []
  readonly #servers: Server[] = []
  readonly #sockets: Socket[] = []

  constructor(security = sharedSecret) {
    this.#security = security
  }

  unstarted(id: string, overrides: Partial<TransportOptions> = {}): Omit<TestNode, 'address'> {
    const lines: string[] = []
    const log = (_fields: object, sentence: string) => lines.push(sentence)
    const transport = new TcpTransport({
      ...identity(id),
      peerAddress: null,
      answer: () => Promise.reject(new Error('No introduction was expected')),
      listen: { host: '127.0.0.1', port: 0 },
      decodeRecords,
      logger: { info: log, warn: log },
      security: this.#security,
      random: () => 0.1,
      ...overrides,
    })
    this.#transports.push(transport)
    return { transport, events: new Recorder(standing(id)), lines }
  }

  async node(id: string, overrides: Partial<TransportOptions> = {}, reports?: TransportEvents): Promise<TestNode> {
    const node = this.unstarted(id, overrides)
    await node.transport.start(reports ?? node.events)
    return { ...node, address: `127.0.0.1:${node.transport.port}` }
  }

  /** Starts two nodes that are connected in both directions. */
  async pair(overrides: Partial<TransportOptions> = {}): Promise<[TestNode, TestNode]> {
    const a = await this.node('a', overrides)
    const b = await this.node('b', overrides)
    a.transport.setMembers(members({ a: a.address, b: b.address }))
    b.transport.setMembers(members({ a: a.address, b: b.address }))
    await until('two nodes connect', () => connected(a, 'b') && connected(b, 'a'))
    return [a, b]
  }

  /** Starts two connected nodes. The connections from a to b go through a proxy. */
  async proxied(): Promise<{ readonly a: TestNode; readonly b: TestNode; readonly proxy: LinkProxy }> {
    const a = await this.node('a')
    const proxy = new LinkProxy()
    const address = await this.server((caller) => {
      const callee = this.#open(b.address, this.#security, () => {})
      proxy.add(new ProxiedLink(caller, callee))
    })
    const b = await this.node('b', { peerAddress: address })
    a.transport.setMembers(members({ a: a.address, b: address }))
    b.transport.setMembers(members({ a: a.address, b: b.address }))
    await until('two nodes connect', () => connected(a, 'b') && connected(b, 'a'))
    return { a, b, proxy }
  }

  /** Starts a server that gives each connection of a member to the test. */
  async server(onSocket: (socket: Socket) => void): Promise<string> {
    const security = new Security('test', this.#security)
    const server = createServer((socket) => {
      this.#sockets.push(socket)
      socket.on('error', () => {})
      if (!security.isOn) onSocket(socket)
      else
        security.secure(socket, (result) => {
          if (result instanceof Error) return
          result.on('error', () => {})
          onSocket(result)
        })
    })
    this.#servers.push(server)
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
    const address = server.address()
    if (address === null || typeof address === 'string') throw new Error('No port')
    return `127.0.0.1:${address.port}`
  }

  /** Connects as a member does, or with another `security`. */
  async dial(address: string, security = this.#security): Promise<Socket> {
    return await new Promise<Socket>((resolve, reject) => {
      const socket = this.#open(address, security, () => resolve(socket))
      socket.on('error', reject)
    })
  }

  #open(address: string, security: SecurityOptions, onOpen: () => void): Socket {
    const [host = '', port] = address.split(':')
    const opener = new Security('test', security).opener('a')
    const socket = opener.open({ host, port: Number(port), noDelay: true }, onOpen)
    this.#sockets.push(socket)
    return socket
  }

  async close(): Promise<void> {
    for (const socket of this.#sockets) socket.destroy()
    for (const server of this.#servers) server.close()
    await Promise.all(this.#transports.map((transport) => transport.close()))
  }
}

export async function withBench(run: (bench: Bench) => Promise<void>, security?: SecurityOptions): Promise<void> {
  const bench = new Bench(security)
  try {
    await run(bench)
  } finally {
    await bench.close()
  }
}

export function connected(node: TestNode, id: string): boolean {
  return node.transport.peers().some((peer) => peer.id === id && peer.connected)
}

export function members(addresses: Readonly<Record<string, string>>): Member[] {
  return Object.entries(addresses).map(([id, peerAddress]) => ({ id, peerAddress, role: 'voter' }))
}

/** A scripted peer that records what it receives, and sends only what the test gives it. */
export class HandPeer {
  readonly socket: Socket
  readonly greetings: Greeting[] = []
  /** Received frames after the greeting. */
  readonly frames: { readonly type: number; readonly header: Uint8Array; readonly body: Uint8Array }[] = []
  ended = false

  constructor(socket: Socket) {
    this.socket = socket
    const parser = new FrameParser(128 * mebibyte, (header, body) => {
      const fields = unpackHeader(header)
      if (fields.type < 2) this.greetings.push(decodeGreeting(fields, body))
      else this.frames.push({ type: fields.type, header: Uint8Array.from(header), body })
    })
    socket.on('data', (chunk: Buffer) => parser.push(chunk))
    socket.on('close', () => {
      this.ended = true
    })
  }

  say(frame: Frame): void {
    this.socket.write(frameBytes(frame))
  }

  /** Sends a greeting, as a call or as an answer. */
  hello(own: PeerIdentity, to: string, overrides: Partial<Hello> = {}): void {
    this.say(encodeHello(hello(own.id, to, { ...own, ...overrides })))
  }

  /** Answers the next call with a greeting for the same channel. */
  answer(own: PeerIdentity, to: string, overrides: Partial<Hello> = {}): void {
    this.socket.once('data', () => {
      const [greeting] = this.greetings
      if (greeting?.type === 'hello') this.hello(own, to, { channel: greeting.hello.channel, ...overrides })
    })
  }
}

export class LinkProxy {
  readonly links: ProxiedLink[] = []
  /** While set, new connections are accepted, but their data is not forwarded. */
  holdsNew = false

  add(link: ProxiedLink): void {
    this.links.push(link)
    if (this.holdsNew) link.hold()
  }

  /** Returns the newest open link for this channel. */
  link(channel: LinkChannel): ProxiedLink {
    const found = this.links.findLast((each) => each.channel === channel && !each.ended)
    if (found === undefined) throw new Error(`No link for ${channel}`)
    return found
  }
}

export class ProxiedLink {
  /** Null until the greeting of the caller has arrived. */
  channel: LinkChannel | null = null
  ended = false
  readonly #caller: Socket
  readonly #callee: Socket

  constructor(caller: Socket, callee: Socket) {
    this.#caller = caller
    this.#callee = callee
    const parser = new FrameParser(mebibyte, (header, body) => {
      const greeting = decodeGreeting(unpackHeader(header), body)
      if (greeting.type === 'hello') this.channel = greeting.hello.channel
      parser.stop()
    })
    caller.on('data', (chunk: Buffer) => parser.push(chunk))
    for (const [from, to] of [
      [caller, callee],
      [callee, caller],
    ] as const) {
      from.pipe(to)
      from.on('error', () => {})
      from.on('close', () => this.cut())
    }
  }

  /** Stops forwarding data of the caller until `release`. */
  hold(): void {
    this.#caller.unpipe(this.#callee)
    this.#caller.pause()
  }

  release(): void {
    this.#caller.pipe(this.#callee)
  }

  /** Forwards at most `sizeBytes` every 10 ms. */
  slowDown(sizeBytes: number): void {
    this.hold()
    const timer = setInterval(() => {
      const some: Buffer | null = this.#caller.read(Math.min(sizeBytes, this.#caller.readableLength))
      if (some !== null) this.#callee.write(some)
    }, 10)
    this.#caller.once('close', () => clearInterval(timer))
  }

  cut(): void {
    this.ended = true
    this.#caller.destroy()
    this.#callee.destroy()
  }
}

/** A message that a test can recognise by its number. */
export function numbered(n: number, from = 'a', to = 'b'): PeerMessage {
  return { type: 'ReadIndexRequest', from, to, term: 1, readId: n }
}

/** A chunk that a test can recognise by its offset. */
export function chunk(offset: number, bytes: Uint8Array, from = 'a', to = 'b'): SnapshotChunk {
  return { type: 'SnapshotChunk', from, to, term: 1, lastIncluded: { term: 1, index: 9 }, offset, bytes }
}

export function chunks(messages: readonly PeerMessage[]): readonly SnapshotChunk[] {
  return messages.filter((message) => message.type === 'SnapshotChunk')
}

/**
 * Sends chunks until one arrives, because chunks are lost before the bulk link is up. No chunk is in flight when it
 * resolves.
 */
export async function chunksArrive(a: { readonly transport: Pick<Transport, 'send'> }, b: Recorder): Promise<void> {
  const before = chunks(b.messages).length
  let probes = 0
  await until('the bulk link is up', () => {
    const arrived = chunks(b.messages).length > before
    if (!arrived) a.transport.send(chunk(++probes, Uint8Array.of(1)))
    return arrived
  })
  await until('the last probe has arrived', () => chunks(b.messages).at(-1)?.offset === probes)
}

export function numbers(messages: readonly PeerMessage[]): number[] {
  return messages.map((message) => (message.type === 'ReadIndexRequest' ? message.readId : -1))
}
