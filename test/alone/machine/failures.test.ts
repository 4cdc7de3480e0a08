// The errors of calls that snapshots carry.

import assert from 'node:assert/strict'
import { it } from 'node:test'
import { FailureLog } from '../../../src/js/machine/failures.ts'

function logOf(errors: readonly unknown[], timestampMs = Date.now()): FailureLog {
  const log = new FailureLog(assert.fail)
  for (const [index, error] of errors.entries())
    log.note({ command: 'pay', timer: null, error }, { index, timestampMs, key: 'a' })
  return log
}

it('any thrown value is saved as JSON', () => {
  const odd = [null, 'no', { message: 'big', code: 1n }, { code: 402 }, new Proxy({}, { get: () => assert.fail() })]
  const saved = logOf(odd).save()
  assert.deepEqual(JSON.parse(JSON.stringify(saved)), saved)
  assert.deepEqual(
    saved.map(({ error }) => error),
    [{ code: 402 }],
  )
})

it('no message is saved, because it would outlast an erasure', () => {
  assert.deepEqual(logOf([new RangeError('account 7 is closed')]).save()[0].error, { name: 'RangeError' })
})

it('a restore keeps the original of an error', () => {
  const error = new RangeError('too low')
  const log = logOf([error])
  log.restore(log.save())
  assert.equal(log.thrownAt(0).error, error)
})

it('an error is not saved for more than a day', () => {
  assert.deepEqual(logOf([new RangeError('old')], Date.now() - 25 * 60 * 60 * 1000).save(), [])
})
