// The bytes that count as text.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { decodeText, hashComment } from '../../../src/server/config/text.ts'

test('UTF-8 loses its byte order mark, and keeps everything else', () => {
  const text = ' zürich 🙂 \ufffd\r\nb\rc\n'
  assert.equal(decodeText(Buffer.from(text), 'f'), text)
  assert.equal(decodeText(Buffer.from(`\ufeff${text}`), 'f'), text)
})

const refused = {
  'UTF-16 of Windows': [Buffer.from('\ufeff# a', 'utf16le'), 'it is UTF-16'],
  'UTF-16 in the other byte order': [Buffer.from('\ufeff# a', 'utf16le').swap16(), 'it is UTF-16'],
  'UTF-16 without its mark': [Buffer.from('# a\nb', 'utf16le'), 'line 2 has a zero byte, as UTF-16 has'],
  'Latin-1': [Buffer.from('a\r\nb\rü', 'latin1'), 'line 3 has a byte of another encoding, such as Latin-1'],
} as const
for (const [encoding, [bytes, cause]] of Object.entries(refused)) {
  test(`${encoding} is refused with the file and the cause`, () => {
    const message = `f is not UTF-8 text: ${cause}. Save it as UTF-8`
    assert.throws(() => decodeText(bytes, 'f', hashComment), { exitCode: 78, message })
  })
}

test('a comment may hold any bytes, in a file that has comments', () => {
  const bytes = Buffer.concat([Buffer.from('\ufeffü #'), Buffer.of(0xfc, 0, 0xe2), Buffer.from('\nü')])
  assert.equal(decodeText(bytes, 'f', hashComment), 'ü #\ufffd\0\ufffd\nü')
  assert.throws(() => decodeText(bytes, 'f'), /line 1 has/)
})
