// Sends unusual calls and damaged bytes on channels of a real node. No call may be answered with 500, and the node must
// continue to store keys. The reader alone, which the client also uses, must not depend on how the bytes are split.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect } from 'node:net'
import { FramingError, MessageReader } from '../../../src/common/channel-messages.ts'
import { Random } from '../../tools/random.ts'
import { message } from '../api/channel/raw-channel.ts'
import { mustStore, startNode } from './http/node.ts'
import { mutated } from './mutate.ts'
import type { FuzzOptions } from './target.ts'

export const name = 'channel'

const inputsAtOnce = 50
const upgrade = 'GET /v1/channel HTTP/1.1\r\nhost: localhost\r\nconnection: upgrade\r\nupgrade: raft-channel\r\n\r\n'
/** A channel stays open for this time after its input, unless the node closes it. */
const lingerMs = 30

const transaction = '{"then":[{"set":"a","value":"ü"},{"addJob":"q","data":1}]}'
const calls = [
  ['POST', '/v1/transactions', 'application/json', transaction],
  ['POST', '/v1/transactions/batch', 'application/x-ndjson', `${transaction}\n${transaction}`],
  ['POST', '/v1/commands?wait=committed', 'application/json', '{"a":1}'],
  ['POST', '/v1/commands/batch?wait=committed', 'application/x-ndjson', '1\n2'],
  ['POST', '/v1/commands/batch?wait=committed&lines=keyed', 'application/x-ndjson', 'a\t\t1\n\t00-0-0-0\t2'],
  ['POST', '/v1/reads', 'application/json', '{"keys":["a"]}'],
  ['POST', '/v1/sessions?label=fuzz', 'application/json', ''],
  ['PUT', '/v1/kv/a', 'text/plain', 'x'.repeat(70_000)],
  ['GET', '/v1/kv/a', 'application/json', ''],
  ['DELETE', '/v1/kv/a', 'application/json', ''],
  ['GET', '/v1/barrier?timeout=100ms', 'application/json', ''],
  ['GET', '/v1/channel', 'application/json', ''],
] as const
const headerNames = ['idempotency-key', 'raft-min-index', 'if-match', 'if-none-match', 'content-length', '__proto__']
const oddValues: readonly unknown[] = [
  null,
  true,
  -1,
  1e99,
  '',
  '*',
  '"1"',
  '7',
  '\ud800',
  'a\r\nb',
  [],
  ['a'],
  {},
  { toString: 1 },
]

export async function run({ inputs, seed, progress }: FuzzOptions): Promise<void> {
  const url = await startNode()
  await mustStore(url, seed)
  for (let done = 0; done < inputs; done += inputsAtOnce) {
    await Promise.all(Array.from({ length: inputsAtOnce }, (_, at) => tryInput(new URL(url), seed + done + at)))
    await mustStore(url, seed + done)
    progress(Math.min(done + inputsAtOnce, inputs))
  }
}

async function tryInput({ hostname, port }: URL, seed: number): Promise<void> {
  const random = new Random(seed)
  const whole = Buffer.from(Array.from({ length: 8 }, (_, at) => randomMessage(random, at + 1)).join(''))
  const bytes = random.chance(0.5) ? mutated(random, whole) : whole
  const pieces = split(random, bytes)
  assert.deepEqual(readAll(pieces), readAll([bytes]), `The reader depends on the chunks (--seed ${seed})`)
  const socket = connect({ port: Number(port), host: hostname, noDelay: true })
  const answers: Buffer[] = []
  const closed = new Promise((resolve) => socket.on('close', resolve).on('error', () => {}))
  socket.write(upgrade)
  await once(socket, 'data')
  socket.on('data', (chunk: Buffer) => answers.push(chunk)).setTimeout(lingerMs, () => socket.destroy())
  for (const piece of pieces) await new Promise((resolve) => socket.write(piece, resolve))
  await closed
  const defect = readAll(answers).find((read) => /^(error|begin .*"status":500)/.test(read))
  if (defect !== undefined) throw new Error(`The node answered with ${defect} (--seed ${seed})`)
}

function randomMessage(random: Random, id: number): string {
  if (random.chance(0.15)) return message({ id: random.integer(id + 1), cancel: true }, random.pick(['', 'x']))
  const [method, url, type, body] = random.pick(calls)
  const odd = (usual: unknown) => (random.chance(0.04) ? random.pick(oddValues) : usual)
  const damaged = (text: string) => (random.chance(0.15) ? String(mutated(random, Buffer.from(text))) : text)
  const more = random.chance(0.3) ? { [random.pick(headerNames)]: random.pick(oddValues) } : {}
  const headers = odd({ 'content-type': odd(damaged(type)), ...more })
  return message({ id: odd(id), method: odd(method), url: odd(damaged(url)), headers }, damaged(body))
}

function split(random: Random, bytes: Buffer): readonly Buffer[] {
  const pieces: Buffer[] = []
  for (let at = 0; at < bytes.length; at += (pieces.at(-1) as Buffer).length)
    pieces.push(bytes.subarray(at, at + 1 + random.integer(random.pick([2, 50, 500, at > 2000 ? 100_000 : 1]))))
  return pieces
}

/** What the reader reports, in order. */
function readAll(chunks: readonly Buffer[]): readonly string[] {
  const read: string[] = []
  let body = ''
  const reader = new MessageReader({
    begin(head, bodyBytes) {
      read.push(`begin ${JSON.stringify(head)} ${bodyBytes}`)
      body = ''
    },
    part(bytes) {
      body += bytes.toString('latin1')
    },
    end() {
      assert.ok(read.at(-1)?.endsWith(` ${body.length}`), 'A body does not have its announced length')
      read.push(`end ${body}`)
    },
  })
  try {
    for (const chunk of chunks) reader.read(chunk)
  } catch (error) {
    if (!(error instanceof FramingError)) throw error
    read.push(`error ${error.message}`)
  }
  return read
}
