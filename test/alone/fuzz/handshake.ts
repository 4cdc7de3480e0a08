// Sends hostile bytes to the peer port, with and without TLS. The node must continue, accept no message, and still let
// members connect.

import { once } from 'node:events'
import { connect } from 'node:net'
import { until } from '../../../scripts/harness/until.ts'
import { encodeHello } from '../../../src/server/peers/handshake/handshake.ts'
import type { SecurityOptions } from '../../../src/server/peers/handshake/security.ts'
import { encodeIntroduction } from '../../../src/server/peers/introductions/introduction.ts'
import { frame, frameBytes } from '../../../src/server/peers/wire/frames.ts'
import { packHeader } from '../../../src/server/peers/wire/header.ts'
import {
  Bench,
  connected,
  hello,
  members,
  sharedSecret,
  type TestNode,
  unprotected,
} from '../../tools/peers/peer-kit.ts'
import { Random } from '../../tools/random.ts'
import type { FuzzOptions } from './target.ts'

export const name = 'handshake'

/** More connections than the node allows to wait for their handshake. */
const connectionsAtOnce = 200
const inputsPerMember = 10_000
/** For all connections together. Otherwise an attacker could fill the disk with log lines. */
const maxLogLines = 100

export async function run({ inputs, seed, progress }: FuzzOptions): Promise<void> {
  const random = new Random(seed)
  const bench = new Bench()
  const nodes = [await bench.node('a'), await bench.node('a', { security: unprotected })] as const
  const packets = new Packets(random, await beginningOfTls(bench))
  for (let done = 0; done < inputs;) {
    const batch = Math.min(connectionsAtOnce, inputs - done)
    await Promise.all(Array.from({ length: batch }, () => attack(random.pick(nodes), packets, random)))
    if (Math.floor((done + batch) / inputsPerMember) > Math.floor(done / inputsPerMember))
      for (const [i, node] of nodes.entries()) await letMemberIn(node, i === 0 ? sharedSecret : unprotected)
    done += batch
    for (const { events, lines } of nodes) {
      if (events.messages.length > 0)
        throw new Error(`The node accepted a message without a valid handshake after ${done} inputs`)
      if (lines.length > maxLogLines)
        throw new Error(`Invalid handshakes caused ${lines.length} log lines: ${lines.at(-1)}`)
    }
    progress(done)
  }
  await bench.close()
}

/** Sends one packet, in up to three pieces, and leaves in one of several ways. */
async function attack({ transport }: TestNode, packets: Packets, random: Random): Promise<void> {
  const socket = connect({ host: '127.0.0.1', port: transport.port, noDelay: true })
  let isClosed = false
  socket.on('error', () => {})
  socket.on('close', () => {
    isClosed = true
  })
  socket.resume()
  const packet = packets.next()
  const cut = random.integer(packet.length + 1)
  for (const piece of [packet.subarray(0, cut), packet.subarray(cut)]) {
    if (!isClosed && piece.length > 0) await new Promise((resolve) => socket.write(piece, resolve))
  }
  if (random.chance(0.3) && !isClosed) await Promise.race([once(socket, 'close'), new Promise(setImmediate)])
  // Most connections are reset, because an orderly close blocks the local port for a minute.
  if (random.chance(0.1)) socket.end().destroySoon()
  else socket.resetAndDestroy()
}

async function letMemberIn(a: TestNode, security: SecurityOptions): Promise<void> {
  const bench = new Bench(security)
  const b = await bench.node('b')
  const both = members({ a: a.address, b: b.address })
  a.transport.setMembers(both)
  b.transport.setMembers(both)
  await until('a member connects', () => connected(a, 'b') && connected(b, 'a'))
  a.transport.setMembers(members({ a: a.address }))
  await bench.close()
}

/** The first bytes that a member sends over TLS. */
async function beginningOfTls(bench: Bench): Promise<Buffer> {
  const listener = new Bench(unprotected)
  const bytes = await new Promise<Buffer>((resolve, reject) => {
    listener
      .server((socket) => socket.once('data', resolve))
      .then((address) => bench.dial(address))
      .catch(reject)
  })
  await listener.close()
  return bytes
}

class Packets {
  readonly #random: Random
  readonly #tls: Buffer

  constructor(random: Random, tls: Buffer) {
    this.#random = random
    this.#tls = tls
  }

  next(): Buffer {
    const random = this.#random
    const valid = random.pick([
      () => this.#tls,
      () => this.#greeting(),
      () => this.#introduction(),
      () => this.#header(),
      () => this.#noise(),
    ])()
    const packet = Buffer.from(valid)
    for (let changes = random.pick([0, 0, 1, 3]); changes > 0 && packet.length > 0; changes--)
      packet[random.integer(packet.length)] = random.integer(256)
    return packet.subarray(0, random.chance(0.8) ? packet.length : random.integer(packet.length))
  }

  #greeting(): Uint8Array {
    const random = this.#random
    const cluster = random.pick(['test', 'test', 'other', 'x'.repeat(300)])
    const to = random.pick(['a', 'b', 'c'])
    const currentTerm = random.pick([0, 1, 2 ** 48 - 1, 2 ** 53 - 1])
    const run = { number: random.pick([1, 2, 1_000_000]), id: 'r', former: [] }
    const standing = { incarnation: 'i', run, currentTerm, lastIndex: 1 }
    return frameBytes(encodeHello(hello(random.pick(['a', 'b', 'c']), to, { cluster, standing })))
  }

  #introduction(): Uint8Array {
    const random = this.#random
    const cluster = random.pick(['test', 'other'])
    const incarnation = 'i'.repeat(random.pick([16, 64, 65]))
    const peerAddress = random.pick(['h:1', '[::1]:65535', 'h', ':0'])
    const wantsToJoin = random.chance(0.5)
    return frameBytes(encodeIntroduction({ cluster, name: 'b', incarnation, peerAddress, wantsToJoin }))
  }

  /** Nested and repeated values, lengths without content, types that no greeting has. */
  #header(): Uint8Array {
    const random = this.#random
    const values = [0, 1, 2 ** 40, 'raft-sidecar', null, true, [1, 2, 3], 'x'.repeat(random.integer(1000))]
    if (random.chance(0.5)) return frameBytes(frame(packHeader(Array.from({ length: 16 }, () => random.pick(values)))))
    const codes = [0x91, 0xdc, 0xdd, 0xde, 0xdf, 0xd6, 0x69, 0x70, 0xc6, 0xc9, 0xff, 0x00]
    return frameBytes(frame(Buffer.from(Array.from({ length: 1 + random.integer(500) }, () => random.pick(codes)))))
  }

  #noise(): Uint8Array {
    return Buffer.from(Array.from({ length: this.#random.integer(300) }, () => this.#random.integer(256)))
  }
}
