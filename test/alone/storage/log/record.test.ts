import assert from 'node:assert/strict'
import test from 'node:test'
import { crc32 } from 'node:zlib'
import type { Entry, EntryFields } from '../../../../src/server/raft/entry.ts'
import {
  decodeRecordAt,
  decodeRecords,
  encodeEntry,
  RecordError,
  recordHeaderBytes,
} from '../../../../src/server/storage/log/record.ts'
import { fc } from '../../../tools/fast-check.ts'

const sample: EntryFields = {
  index: 7,
  term: 3,
  kind: 'json',
  timestampMs: 1_790_000_000_123,
  clusterTimeMs: 86_400_000,
  origin: 0xabcd_ef01_2345,
  sequence: 2 ** 48 - 1,
  key: null,
  traceparent: null,
  payload: Buffer.from('{"op":"set"}'),
}

const key = 'order-7'
const traceparent = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'

const number48 = fc.oneof(fc.integer({ min: 0, max: 2 ** 48 - 1 }), fc.constantFrom(0, 2 ** 31, 2 ** 32, 2 ** 48 - 1))

const visible = fc.integer({ min: 0x21, max: 0x7e }).map((code) => String.fromCharCode(code))
const attribute = fc.option(fc.string({ unit: visible, minLength: 1, maxLength: 255 }))

const anyFields: fc.Arbitrary<EntryFields> = fc.record({
  index: number48,
  term: number48,
  kind: fc.constantFrom('noop', 'configuration', 'store', 'json', 'bytes'),
  timestampMs: number48,
  clusterTimeMs: number48,
  origin: number48,
  sequence: number48,
  key: attribute,
  traceparent: attribute,
  payload: fc.uint8Array({ maxLength: 300 }).map((bytes) => Buffer.from(bytes)),
})

function fieldsOf(entry: Entry): EntryFields {
  const { index, term, kind, timestampMs, clusterTimeMs, origin, sequence, key, traceparent } = entry
  const payload = Buffer.from(entry.payload)
  return { index, term, kind, timestampMs, clusterTimeMs, origin, sequence, key, traceparent, payload }
}

test('a record has the documented layout', () => {
  const numbers = { index: 1, term: 2, timestampMs: 3, clusterTimeMs: 4, origin: 5, sequence: 6 }
  const { record } = encodeEntry({ ...sample, ...numbers })
  assert.equal(record.length, 58)
  const sizeAndNumbers = ['3a000000', ...[1, 2, 3, 4, 5, 6].map((number) => `0${number}0000000000`)].join('')
  assert.equal(Buffer.from(record.subarray(4, 46)).toString('hex'), `${sizeAndNumbers}0300`)
})

const codes: readonly [fields: Partial<EntryFields>, rest: string][] = [
  [{ kind: 'noop' }, '0100'],
  [{ kind: 'configuration' }, '0200'],
  [{ kind: 'json' }, '0300'],
  [{ kind: 'bytes' }, '0400'],
  [{ kind: 'store' }, '0500'],
  [{ kind: 'json', key: 'k1', traceparent: 't' }, '0301' + '0201' + '6b31' + '74'],
  [{ kind: 'json', key: 'k1' }, '0301' + '0200' + '6b31'],
  [{ kind: 'json', traceparent: 't' }, '0301' + '0001' + '74'],
  [{ kind: 'bytes', key: 'k1' }, '0401' + '0200' + '6b31'],
  [{ kind: 'store', key: 'k1' }, '0501' + '0200' + '6b31'],
]
for (const [fields, expected] of codes) {
  test(`a record with ${JSON.stringify(fields)} has ${expected} before its payload`, () => {
    const { record } = encodeEntry({ ...sample, ...fields })
    const rest = Buffer.from(record.subarray(44)).toString('hex')
    assert.equal(rest, `${expected}${Buffer.from(sample.payload).toString('hex')}`)
  })
}

const longest = '~'.repeat(255)
const payloads = [Buffer.alloc(0), Buffer.from('{}'), Buffer.from([0, 255, 1, 254]), Buffer.alloc(70_000, 0xc3)]
for (const attributes of [
  { key, traceparent },
  { key, traceparent: null },
  { key: null, traceparent },
  { key: '!', traceparent: null },
  { key: longest, traceparent: longest },
] satisfies Partial<EntryFields>[]) {
  const what = JSON.stringify(attributes).replaceAll(longest, '255 characters')
  test(`commands with ${what} are decoded as they were encoded`, () => {
    for (const kind of ['json', 'bytes', 'store'] as const) {
      for (const payload of payloads) {
        const fields = { ...sample, ...attributes, kind, payload }
        const entry = encodeEntry(fields)
        assert.deepEqual(fieldsOf(entry), fields)
        assert.deepEqual(fieldsOf(decodeRecordAt(Buffer.from(entry.record), 0)), fields)
        const bare = encodeEntry({ ...fields, key: null, traceparent: null })
        const attributeBytes = 2 + (attributes.key?.length ?? 0) + (attributes.traceparent?.length ?? 0)
        assert.equal(entry.record.length, bare.record.length + attributeBytes)
      }
    }
  })
}

const refused: readonly [name: string, fields: Partial<EntryFields>][] = [
  ['an empty key', { key: '' }],
  ['an empty trace context', { traceparent: '' }],
  ['a key of 256 characters', { key: 'k'.repeat(256) }],
  ['a trace context of 256 characters', { traceparent: 't'.repeat(256) }],
  ...['\0', '\n', '\x1f', ' ', '\x7f', '\x80', 'é', '€'].flatMap((character): [string, Partial<EntryFields>][] => [
    [`a key with ${JSON.stringify(character)}`, { key: `a${character}` }],
    [`a trace context with ${JSON.stringify(character)}`, { traceparent: `${character}a` }],
  ]),
]
for (const [name, fields] of refused) {
  test(`${name} is never encoded`, () => {
    assert.throws(() => encodeEntry({ ...sample, ...fields }), RangeError)
  })
}

/** Encodes a record, changes it and corrects its checksum. */
function sealed(fields: EntryFields, change: (record: Buffer) => void): Buffer {
  const record = Buffer.from(encodeEntry(fields).record)
  change(record)
  record.writeUInt32LE(crc32(record.subarray(4)), 0)
  return record
}

const foreign: readonly [name: string, record: Buffer, problem: RegExp][] = [
  [
    'a key that reaches past its end',
    sealed({ ...sample, key: 'k', payload: Buffer.alloc(3) }, (record) => record.writeUInt8(5, 46)),
    /attributes reach past its end/,
  ],
  [
    'a trace context that reaches past its end',
    sealed({ ...sample, key: 'k', payload: Buffer.alloc(3) }, (record) => record.writeUInt8(4, 47)),
    /attributes reach past its end/,
  ],
  [
    'no room for the lengths of its attributes',
    sealed({ ...sample, payload: Buffer.alloc(0) }, (record) => record.writeUInt8(1, 45)),
    /attributes reach past its end/,
  ],
  [
    'room for only one of the two lengths of its attributes',
    sealed({ ...sample, kind: 'bytes', payload: Buffer.alloc(1) }, (record) => record.writeUInt8(1, 45)),
    /attributes reach past its end/,
  ],
  ['kind 0', sealed(sample, (record) => record.writeUInt8(0, 44)), /its kind is 0, not 1 to 5/],
  ['kind 6', sealed(sample, (record) => record.writeUInt8(6, 44)), /its kind is 6, not 1 to 5/],
  [
    'an unknown flag for attributes',
    sealed(sample, (record) => record.writeUInt8(2, 45)),
    /its byte for attributes is 2, not 0 or 1/,
  ],
]
for (const [name, record, problem] of foreign) {
  test(`a record with ${name} is refused, although its checksum is correct`, () => {
    const before = encodeEntry(sample).record
    assert.throws(
      () => decodeRecords(Buffer.concat([before, record])),
      (error) => error instanceof RecordError && error.offset === before.length && problem.test(error.message),
    )
  })
}

test('attributes may fill the rest of a record', () => {
  const record = sealed({ ...sample, key: 'k', payload: Buffer.alloc(3, 'x') }, (each) => each.writeUInt8(3, 47))
  assert.deepEqual(fieldsOf(decodeRecordAt(record, 0)), {
    ...sample,
    key: 'k',
    traceparent: 'xxx',
    payload: Buffer.alloc(0),
  })
})

test('entries are decoded from concatenated records as they were encoded', async () => {
  await fc.assert(
    fc.property(fc.array(anyFields, { maxLength: 20 }), (list) => {
      const entries = list.map(encodeEntry)
      const bytes = Buffer.concat(entries.map((entry) => entry.record))
      assert.deepEqual(
        decodeRecords(bytes).map(fieldsOf),
        list.map((fields) => ({ ...fields })),
      )
      assert.deepEqual(decodeRecords(bytes), entries)
      assert.deepEqual(decodeRecords(new Uint8Array(bytes)), entries)
    }),
  )
})

test('payload and record are views, not copies', () => {
  for (const [fields, attributeBytes] of [
    [sample, 0],
    [{ ...sample, key, traceparent }, 2 + key.length + traceparent.length],
  ] as const) {
    const bytes = Buffer.from(encodeEntry(fields).record)
    const entry = decodeRecordAt(bytes, 0)
    assert.equal(entry.record.buffer, bytes.buffer)
    assert.equal(entry.payload.buffer, bytes.buffer)
    assert.equal(entry.payload.byteOffset, entry.record.byteOffset + recordHeaderBytes + attributeBytes)
  }
})

test('a flipped bit is detected, and the error names the offset of the record', () => {
  const first = encodeEntry(sample).record
  const bytes = Buffer.concat([first, encodeEntry({ ...sample, index: 8, key, traceparent }).record])
  for (let bit = first.length * 8; bit < bytes.length * 8; bit++) {
    const damaged = Buffer.from(bytes)
    damaged.writeUInt8(damaged.readUInt8(bit >> 3) ^ (1 << (bit & 7)), bit >> 3)
    assert.throws(
      () => decodeRecords(damaged),
      (error) => error instanceof RecordError && error.offset === first.length,
    )
  }
})

test('bytes that end within a record are refused', () => {
  const { record } = encodeEntry({ ...sample, key, traceparent })
  for (let length = 1; length < record.length; length++) {
    assert.throws(() => decodeRecords(record.subarray(0, length)), RecordError)
  }
  assert.deepEqual(decodeRecords(record.subarray(0, 0)), [])
})

test('numbers that do not fit into 48 bits are never encoded', () => {
  for (const value of [-1, 0.5, 2 ** 48, Number.NaN, Number.POSITIVE_INFINITY]) {
    for (const name of ['index', 'term', 'timestampMs', 'clusterTimeMs', 'origin', 'sequence']) {
      assert.throws(() => encodeEntry({ ...sample, [name]: value }), RangeError)
    }
  }
})
