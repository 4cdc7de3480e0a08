// How a running node follows its file of tokens.

import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { pino } from 'pino'
import { parseTokens } from '../../../src/server/config/tokens.ts'
import { findProblems, sentencesOf } from '../../../src/server/node/status/diagnosis.ts'
import { TokenFile } from '../../../src/server/sidecar/token-file.ts'
import { nodeStatus, settings } from '../../tools/statuses.ts'

const ada = 'ada read hidden-0123456789\n'
const bob = 'bob operator hidden-9876543210\n'

async function follow(t: TestContext) {
  const directory = await mkdtemp(join(tmpdir(), 'raft-tokens-'))
  t.after(() => rm(directory, { recursive: true }))
  const path = join(directory, 'tokens')
  const used: string[] = []
  const lines: string[] = []
  const logger = pino({}, { write: (line) => void lines.push(line) })
  const file = new TokenFile(
    path,
    parseTokens(ada, path),
    (all) => used.push(all.map(({ name }) => name).join()),
    logger,
  )
  async function read(text: string | Buffer | null, times: number): Promise<void> {
    await (text === null ? rm(path) : writeFile(path, text))
    for (let time = 0; time < times; time++) await file.renew()
  }
  return { file, read, used, lines }
}

test('a change takes effect once, and a half-written file never does', async (t) => {
  const { read, used, lines } = await follow(t)
  await read(Buffer.from(`# Jörg\n${ada}`, 'latin1'), 3)
  await read('', 1)
  await read(bob, 1)
  await read(bob + ada, 4)
  assert.deepEqual(used, ['bob,ada'])
  assert.equal(lines.length, 1)
  assert.match(String(lines[0]), /bob \(operator\), ada \(read\)/)
  assert.doesNotMatch(lines.join(), /hidden/)
})

test('a wrong, empty or missing file keeps the tokens and warns once, until it is corrected', async (t) => {
  const { read, used, lines } = await follow(t)
  for (const text of [`${ada}bob hidden-9876543210\n`, '', Buffer.from(bob, 'utf16le'), null]) await read(text, 4)
  assert.deepEqual(used, [])
  assert.deepEqual(
    lines.map((line) => /"level":40.*previous tokens stay in use.*(line 2|no token|UTF-16|ENOENT)/.exec(line)?.[1]),
    ['line 2', 'no token', 'UTF-16', 'ENOENT'],
  )
  await read(bob, 2)
  assert.deepEqual(used, ['bob'])
  assert.doesNotMatch(lines.join(), /hidden/)
})

test('the status warns while the file would prevent the next start, and repeats no word of it', async (t) => {
  const { file, read } = await follow(t)
  const warnings = () =>
    findProblems(nodeStatus(), { ...settings, tokenFile: file }).filter(({ name }) => name === 'token-file-unusable')
  await read('', 1)
  assert.deepEqual(warnings(), [])
  await read(`${ada}bob hidden-9876543210\n`, 2)
  assert.deepEqual(
    warnings().map(({ severity, fails }) => [severity, fails]),
    [['warning', []]],
  )
  assert.match(warnings().map(sentencesOf).join(), /would not start again\. .*line 2 has 2 words/)
  assert.doesNotMatch(JSON.stringify(warnings()), /hidden/)
  await read(ada, 2)
  assert.deepEqual(warnings(), [])
})
