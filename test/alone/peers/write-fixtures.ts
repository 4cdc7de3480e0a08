// Writes messages of this version: `node --import tsx test/alone/peers/write-fixtures.ts FILE`.
// Run it again for every change until the release is published, and never after that.

import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { encodeMessage } from '../../../src/server/peers/wire/codec.ts'
import { fc } from '../../tools/fast-check.ts'
import { messages } from './generated-messages.ts'
import { plain } from './message-fixture.ts'

const [, , path] = process.argv
assert(path, 'Name the file to write')
const lines: string[] = []
for (const arbitrary of Object.values(messages))
  for (const message of await fc.sample(arbitrary, { seed: 1, numRuns: 3 })) {
    const { header, body } = encodeMessage(message)
    lines.push(`${JSON.stringify({ header: base64([header]), body: base64(body), message: plain(message) })}\n`)
  }
await writeFile(path, lines.join(''))

function base64(parts: readonly Uint8Array[]): string {
  return Buffer.concat(parts).toString('base64')
}
