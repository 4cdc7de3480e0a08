// The journal gets each line with the priority of its level.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createLogger } from '../../../src/server/telemetry/logger.ts'

test('each line for the journal begins with the priority of its level', () => {
  const lines: string[] = []
  const stream = { write: (text: string) => void lines.push(text) }
  const logger = createLogger({ level: 'trace', cluster: 'orders', node: 'n1', journal: true, stream })
  for (const level of ['trace', 'debug', 'info', 'warn', 'error', 'fatal'] as const) logger[level]('x')
  logger.child({ part: 'peers' }).warn('y')
  assert.deepEqual(
    lines.map((line) => line.slice(0, 4)),
    ['<7>{', '<7>{', '<6>{', '<4>{', '<3>{', '<2>{', '<4>{'],
  )
})

test('a line names a member without its inner id, but the audit keeps what users have written', () => {
  const lines: string[] = []
  const stream = { write: (text: string) => void lines.push(text) }
  const logger = createLogger({ level: 'info', cluster: 'orders', node: 'n1', stream })
  logger.child({ part: 'peers' }).warn({ peer: 'n4~cecbb851' }, 'Cannot reach n4~cecbb851: it is down')
  logger.info({ event: 'audit' }, 'Deleted the key a~cecbb851')
  assert.match(lines.join(''), /"peer":"n4","msg":"Cannot reach n4: it is down".*\n.*the key a~cecbb851/)
})
