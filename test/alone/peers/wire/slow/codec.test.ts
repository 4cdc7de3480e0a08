import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { Packr } from 'msgpackr'
import type { ForwardedProposal, PeerMessage } from '../../../../../src/server/node/peer-messages.ts'
import {
  decodeMessage,
  encodeMessage,
  maxWireChunkBytes,
  splitMessage,
} from '../../../../../src/server/peers/wire/codec.ts'
import { maxProposalsPerFrame, maxRepeatsPerFrame } from '../../../../../src/server/peers/wire/forwarding-codec.ts'
import { FrameParser, frame, frameBytes, ProtocolError } from '../../../../../src/server/peers/wire/frames.ts'
import { maxUint48, packHeader, unpackHeader } from '../../../../../src/server/peers/wire/header.ts'
import { maxResultsPerFrame, maxWireResultBytes } from '../../../../../src/server/peers/wire/results-codec.ts'
import { decodeRecords } from '../../../../../src/server/storage/log/record.ts'
import { entry } from '../../../../tools/entries.ts'
import { fc } from '../../../../tools/fast-check.ts'
import { chunk } from '../../../../tools/peers/peer-kit.ts'
import { appendEntries } from '../../../../tools/raft/kit/entries.ts'
import { anyMessage, messages } from '../../generated-messages.ts'

const raw = new Packr({ useRecords: false })
const ends = { from: 'a', to: 'b' } as const
const conversation = { ...ends, decodeRecords }

function decode(header: Uint8Array, body: Uint8Array = new Uint8Array(0)): PeerMessage {
  return decodeMessage(unpackHeader(header), body, conversation)
}

function roundTrip(message: PeerMessage): PeerMessage {
  const encoded = encodeMessage(message)
  return decode(encoded.header, Uint8Array.from(Buffer.concat(encoded.body)))
}

/** Replaces byte arrays by lists of numbers, so that equal bytes in different buffers compare as equal. */
function plain(message: PeerMessage): unknown {
  return JSON.parse(
    JSON.stringify(message, (_key, value: unknown) => (value instanceof Uint8Array ? [...value] : value), 0),
  )
}

describe('codec', () => {
  for (const [type, arbitrary] of Object.entries(messages)) {
    test(`the codec decodes an encoded ${type} to the same message`, async () => {
      await fc.assert(fc.property(arbitrary, (message) => assert.deepEqual(plain(roundTrip(message)), plain(message))))
    })
  }

  test('the codec sends log records without copying them', () => {
    const entries = [
      entry({ term: 2, index: 4, kind: 'bytes', payload: Buffer.from('one') }),
      entry({ term: 2, index: 5, kind: 'bytes', payload: Buffer.from('two') }),
    ]
    const { body } = encodeMessage(appendEntries({ term: 2, prev: { term: 2, index: 3 }, entries }))
    assert.ok(body.every((part, i) => part === entries[i]?.record))
  })

  test('the codec refuses a notice with entries, because they would not be acknowledged', () => {
    const notice = appendEntries({ term: 1, entries: [entry({ term: 1, index: 1 })], toldIndex: 1, isNotice: true })
    assert.throws(() => roundTrip(notice), /a notice has entries/)
  })

  test('the codec sends the bytes of a chunk without copying them', () => {
    const bytes = Buffer.alloc(maxWireChunkBytes, 'x')
    assert.ok(encodeMessage(chunk(7, bytes)).body[0] === bytes)
  })

  test('the codec refuses a chunk that is larger than maxChunkBytes', () => {
    const { header } = encodeMessage(chunk(7, new Uint8Array(1)))
    decode(header, new Uint8Array(maxWireChunkBytes))
    assert.throws(() => decode(header, new Uint8Array(maxWireChunkBytes + 1)), /SnapshotChunk has 262145 bytes/)
  })

  test('the codec decodes every message when its frame is split at any byte', async () => {
    for (const [type, arbitrary] of Object.entries(messages)) {
      for (const message of await fc.sample(arbitrary, { seed: 1, numRuns: 2 })) {
        const bytes = Buffer.from(frameBytes(encodeMessage(message)))
        for (let at = 0; at <= bytes.length; at++) {
          const seen: PeerMessage[] = []
          const parser = new FrameParser(2 * maxWireChunkBytes, (header, body) => {
            seen.push(decode(header, Uint8Array.from(body)))
          })
          parser.push(bytes.subarray(0, at))
          parser.push(bytes.subarray(at))
          assert.deepEqual(seen.map(plain), [plain(message)], `${type} split at ${at}`)
        }
      }
    }
  })

  test('the codec refuses a header with a missing, additional or invalid field', async () => {
    const wrong = [-1, 1.5, 2 ** 53, Number.NaN, 'x', null, true, [], ['x'], {}, undefined, 10n ** 18n]
    await fc.assert(
      fc.property(anyMessage, fc.nat(), fc.constantFrom(...wrong), (message, at, value) => {
        const encoded = encodeMessage(message)
        const body = Uint8Array.from(Buffer.concat(encoded.body))
        const { values } = rawFields(encoded.header)
        const place = at % values.length
        // Without its last field, an unconfirmed vote is a confirmed one, and a patient follower is an eager one.
        const lastRequired = 'isUnconfirmed' in message || 'isPatient' in message ? -2 : -1
        assert.throws(() => decode(packRaw(values.slice(0, lastRequired)), body), ProtocolError)
        assert.throws(() => decode(packRaw([...values, 0]), body), ProtocolError)
        const other = values.with(place, value)
        try {
          const decoded = decode(packRaw(other), body)
          // If the changed header is accepted, it must be a valid message.
          assert.deepEqual(plain(roundTrip(decoded)), plain(decoded))
        } catch (error) {
          assert.ok(error instanceof ProtocolError, String(error))
        }
      }),
      { numRuns: 500 },
    )
  })

  test('the codec throws only a ProtocolError for garbage', async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ minLength: 1, maxLength: 60 }), fc.uint8Array({ maxLength: 50 }), (header, body) => {
        try {
          decode(header, body)
        } catch (error) {
          assert.ok(error instanceof ProtocolError, String(error))
        }
      }),
      { numRuns: 2000 },
    )
  })

  test('the codec refuses the most deeply nested header, and then decodes the next header', () => {
    assert.throws(() => unpackHeader(new Uint8Array(65_535).fill(0x91)), ProtocolError)
    assert.deepEqual(decode(packHeader([16, 3])), { type: 'TimeoutNow', from: 'a', to: 'b', term: 3 })
  })

  const prev = [14, 5, 4, 9, 0, 0]
  const refused: readonly (readonly [name: string, header: Uint8Array, body?: Uint8Array])[] = [
    ['an unknown type', packHeader([99, 1])],
    ['an empty array', packHeader([])],
    ['a body where none belongs', packHeader([16, 3]), Uint8Array.of(1)],
    ['fewer entries than announced', packHeader([...prev, 2]), entry({ term: 5, index: 10 }).record],
    ['entries that the header does not announce', packHeader([...prev, 0]), entry({ term: 5, index: 10 }).record],
    ['a gap before the entries', packHeader([...prev, 1]), entry({ term: 5, index: 11 }).record],
    [
      'an entry of a later term than that of the leader',
      packHeader([...prev, 1]),
      entry({ term: 6, index: 10 }).record,
    ],
    [
      'an entry of an earlier term than the entry before it',
      packHeader([...prev, 1]),
      entry({ term: 3, index: 10 }).record,
    ],
    [
      'a damaged record',
      packHeader([...prev, 1]),
      entry({ term: 5, index: 10, kind: 'bytes', payload: Buffer.from('x') }).record.map((byte) => byte ^ 1),
    ],
    ['proposals larger than their payloads', packHeader([19, 1, 1, [1], [0], [0], [0], [3]]), Uint8Array.of(1, 2)],
    ['proposals smaller than their payloads', packHeader([19, 1, 1, [1], [0], [0], [0], [1]]), Uint8Array.of(1, 2)],
    ['proposals of an unknown kind', packHeader([19, 1, 1, [1], [3], [0], [0], [0]])],
    ['fewer kinds than proposals', packHeader([19, 1, 1, [1, 2], [0], [0, 0], [0, 0], [0, 0]])],
    ['fewer key sizes than proposals', packHeader([19, 1, 1, [1, 2], [0, 0], [0], [0, 0], [0, 0]])],
    ['fewer trace context sizes than proposals', packHeader([19, 1, 1, [1, 2], [0, 0], [0, 0], [0], [0, 0]])],
    ['fewer payload sizes than proposals', packHeader([19, 1, 1, [1, 2], [0, 0], [0, 0], [0, 0], [0]])],
    ['a key that is not visible ASCII', packHeader([19, 1, 1, [1], [0], [1], [0], [0]]), Uint8Array.of(0x20)],
    ['a trace context that is not ASCII', packHeader([19, 1, 1, [1], [0], [0], [1], [0]]), Uint8Array.of(0xe9)],
    [
      'a key of more than 255 characters',
      packHeader([19, 1, 1, [1], [0], [256], [0], [0]]),
      new Uint8Array(256).fill(0x61),
    ],
    ['a key that is longer than the body', packHeader([19, 1, 1, [1], [0], [2], [0], [0]]), Uint8Array.of(0x61)],
    ['a command that is not JSON', packHeader([19, 1, 1, [1], [0], [0], [0], [2]]), Buffer.from('}{')],
    ['a command that is nested too deeply', packHeader([19, 1, 1, [1], [0], [0], [0], [4000]]), nested(2000)],
    ['a term of more than 48 bits', packHeader([16, 2 ** 48])],
    ['an index of more than 48 bits', packHeader([12, 3, 2, 2 ** 48, false])],
    ['an origin of more than 48 bits', packHeader([19, 1, 2 ** 48, [], [], [], [], []])],
    ['repeats with fewer terms', packHeader([24, 1, 1, [1, 2], [1], [1, 1]])],
    ['repeats with fewer indexes', packHeader([24, 1, 1, [1, 2], [1, 1], [1]])],
    ['a repeat of entry 0', packHeader([24, 1, 1, [1], [1], [0]])],
    ['a repeat of an entry of term 0', packHeader([24, 1, 1, [1], [0], [1]])],
    ['too many repeats', packHeader([24, 1, 1, ...new Array<number[]>(3).fill(ones(maxRepeatsPerFrame + 1))])],
    ['a body after repeats', packHeader([24, 1, 1, [], [], []]), Uint8Array.of(1)],
    ['a request for the result of entry 0', packHeader([25, 1, [0]])],
    ['a request for too many results', packHeader([25, 1, ones(maxResultsPerFrame + 1)])],
    ['a result of entry 0', packHeader([26, 1, [0], [1]]), Buffer.from('1')],
    ['too many results', packHeader([26, 1, ones(201), ones(201)]), new Uint8Array(201).fill(0x31)],
    ['a result of more than 4 KiB', packHeader([26, 1, [1], [4097]]), Buffer.from('1'.repeat(4097))],
    ['an empty result', packHeader([26, 1, [1], [0]])],
    ['a result that is not JSON', packHeader([26, 1, [1], [1]]), Buffer.from('x')],
    ['a result that is not UTF-8', packHeader([26, 1, [1], [3]]), Uint8Array.of(0x22, 0xff, 0x22)],
    ['results shorter than announced', packHeader([26, 1, [1], [2]]), Buffer.from('1')],
    ['results longer than announced', packHeader([26, 1, [1], [1]]), Buffer.from('11')],
    ['fewer sizes than results', packHeader([26, 1, [1, 2], [1]]), Buffer.from('1')],
    ['a lease of more than 32 bits', packHeader([15, 1, 1, 2 ** 32, false, true, 1])],
    ['an unknown reason for refused proposals', packHeader([20, 1, 1, [1], 4])],
    ['a checksum of more than 32 bits', packHeader([21, 1, 1, 9, 100, 2 ** 32])],
    ['a snapshot size of more than 48 bits', packHeader([21, 1, 1, 9, 2 ** 48, 1])],
    ['an offset of more than 48 bits', packHeader([22, 1, 1, 9, 2 ** 48]), Uint8Array.of(1)],
    ['a body after the offer of a snapshot', packHeader([21, 1, 1, 9, 100, 1]), Uint8Array.of(1)],
    ['a body after the acknowledgement of a chunk', packHeader([23, 1, 1, 9, 100]), Uint8Array.of(1)],
    ['too many refused proposals', packHeader([20, 1, 1, ones(maxProposalsPerFrame + 1), 0])],
  ]
  for (const [name, header, body] of refused) {
    test(`the codec refuses ${name}`, () => assert.throws(() => decode(header, body), ProtocolError))
  }

  test('the codec splits proposals that do not fit into one frame, in order and without loss', () => {
    const proposals = Array.from({ length: 5000 }, (_, i) => ({
      sequence: maxUint48 - i,
      kind: 'bytes' as const,
      key: i % 2 === 0 ? `key-${i}` : null,
      traceparent: i % 3 === 0 ? '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01' : null,
      payload: new Uint8Array(i % 7),
    }))
    const message = { type: 'ForwardedProposals', from: 'a', to: 'b', term: 1, origin: maxUint48, proposals } as const
    for (const maxBodyBytes of [1, 100, 1_000_000]) {
      const parts = splitMessage(message, maxBodyBytes).map(roundTrip)
      const joined = parts.flatMap((part) => (part.type === 'ForwardedProposals' ? part.proposals : []))
      const told = (each: ForwardedProposal) => [each.sequence, each.key, each.traceparent, each.payload.length]
      assert.deepEqual(joined.map(told), proposals.map(told))
    }
    const sequences = proposals.map(({ sequence }) => sequence)
    const refusal = {
      type: 'ForwardRefused',
      from: 'a',
      to: 'b',
      term: 1,
      origin: 1,
      sequences,
      reason: 'tail-full',
    } as const
    const parts = splitMessage(refusal, 1).map(roundTrip)
    assert.deepEqual(
      parts.flatMap((part) => (part.type === 'ForwardRefused' ? part.sequences : [])),
      sequences,
    )
  })

  test('the codec counts keys and trace contexts when it splits proposals by size', () => {
    const proposals = Array.from({ length: 10 }, (_, i) => ({
      sequence: i,
      kind: 'json' as const,
      key: 'k'.repeat(100),
      traceparent: 't'.repeat(100),
      payload: new Uint8Array(0),
    }))
    const parts = splitMessage({ type: 'ForwardedProposals', ...ends, term: 1, origin: 1, proposals }, 400)
    assert.deepEqual(
      parts.map((part) => encodeMessage(part).body.reduce((size, { length }) => size + length, 0)),
      [400, 400, 400, 400, 400],
    )
  })

  test('the codec splits repeats, requests and results that do not fit into one frame, in order and without loss', () => {
    const indexes = Array.from({ length: 2500 }, (_, i) => i + 1)
    const repeats = indexes.map((index) => ({ sequence: index, first: { term: 1, index } }))
    const results = indexes.map((index) => ({ index, resultJson: JSON.stringify(`result ${index}`) }))
    const repeated = splitMessage({ type: 'ForwardRepeated', ...ends, term: 1, origin: 1, repeats }, 1).map(roundTrip)
    assert.deepEqual(
      repeated.flatMap((part) => (part.type === 'ForwardRepeated' ? part.repeats : [])),
      repeats,
    )
    const asked = splitMessage({ type: 'ResultsRequest', ...ends, term: 1, indexes }, 1).map(roundTrip)
    assert.deepEqual(
      asked.flatMap((part) => (part.type === 'ResultsRequest' ? part.indexes : [])),
      indexes,
    )
    for (const maxBodyBytes of [1, 3 * maxWireResultBytes, 64 * 1024 * 1024]) {
      const parts = splitMessage({ type: 'ResultsResponse', ...ends, term: 1, results }, maxBodyBytes).map(roundTrip)
      assert.deepEqual(
        parts.flatMap((part) => (part.type === 'ResultsResponse' ? part.results : [])),
        results,
      )
    }
  })

  test('the codec splits results so that each part fits into the body of a frame', () => {
    const results = Array.from({ length: 10 }, (_, i) => ({ index: i + 1, resultJson: '1'.repeat(maxWireResultBytes) }))
    const parts = splitMessage({ type: 'ResultsResponse', ...ends, term: 1, results }, 3 * maxWireResultBytes)
    assert.deepEqual(
      parts.map((part) => encodeMessage(part).body.length),
      [3, 3, 3, 1],
    )
  })

  test('the codec sends an empty list as one message', () => {
    const empty: readonly PeerMessage[] = [
      { type: 'ForwardedProposals', ...ends, term: 1, origin: 1, proposals: [] },
      { type: 'ForwardRefused', ...ends, term: 1, origin: 1, sequences: [], reason: 'tail-full' },
      { type: 'ForwardRepeated', ...ends, term: 1, origin: 1, repeats: [] },
      { type: 'ResultsRequest', ...ends, term: 1, indexes: [] },
      { type: 'ResultsResponse', ...ends, term: 1, results: [] },
    ]
    for (const message of empty) assert.deepEqual(splitMessage(message, 1).map(roundTrip), [message])
  })

  test('the codec does not send a result that the receiver would refuse', () => {
    for (const resultJson of ['', JSON.stringify('é'.repeat(maxWireResultBytes / 2))]) {
      const results = [{ index: 7, resultJson }]
      assert.throws(() => encodeMessage({ type: 'ResultsResponse', ...ends, term: 1, results }), /command 7/)
    }
  })

  test('the largest headers fit into a frame', () => {
    const far = Number.MAX_SAFE_INTEGER
    const proposals = Array.from({ length: maxProposalsPerFrame }, () => ({
      sequence: maxUint48,
      kind: 'bytes' as const,
      key: 'k'.repeat(255),
      traceparent: 't'.repeat(255),
      payload: new Uint8Array(70_000),
    }))
    const repeats = new Array(maxRepeatsPerFrame).fill({ sequence: maxUint48, first: { term: far, index: far } })
    const indexes = new Array<number>(maxResultsPerFrame).fill(far)
    const results = indexes.map((index) => ({ index, resultJson: JSON.stringify('x'.repeat(maxWireResultBytes - 2)) }))
    const largest: readonly PeerMessage[] = [
      { type: 'ForwardedProposals', ...ends, term: far, origin: maxUint48, proposals },
      { type: 'ForwardRepeated', ...ends, term: far, origin: maxUint48, repeats },
      { type: 'ResultsRequest', ...ends, term: far, indexes },
      { type: 'ResultsResponse', ...ends, term: far, results },
    ]
    for (const message of largest) assert.doesNotThrow(() => frame(encodeMessage(message).header))
  })
})

function nested(levels: number): Uint8Array {
  return Buffer.from('['.repeat(levels) + ']'.repeat(levels))
}

function rawFields(header: Uint8Array): { values: unknown[] } {
  return { values: raw.unpack(header) }
}

function packRaw(values: readonly unknown[]): Uint8Array {
  return raw.pack(values)
}

function ones(length: number): number[] {
  return new Array<number>(length).fill(1)
}

test('a header of nested references is refused at its first field, and never expanded', () => {
  // msgpackr can name a value (69, id) and refer to it (70, id). Each level here refers 15 times to the level before.
  const named = (id: number, value: readonly number[]) => [0xd6, 0x69, 0, 0, 0, id, ...value]
  const repeated = (id: number) => [0xd6, 0x70, 0, 0, 0, id]
  const levels = Array.from({ length: 10 }, (_, level) =>
    named(level + 1, level === 0 ? [0x90] : [0x9f, ...Array.from({ length: 15 }, () => repeated(level)).flat()]),
  )
  const fields = unpackHeader(Uint8Array.from([0xdc, 0, levels.length + 1, 0, ...levels.flat()]))
  assert.throws(() => fields.text('protocol', 20), ProtocolError)
})
