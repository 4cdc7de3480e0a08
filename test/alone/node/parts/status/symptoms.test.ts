import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ProposalError, type ProposalErrorCode } from '../../../../../src/server/base/errors.ts'
import { Symptoms } from '../../../../../src/server/node/shared/symptoms.ts'

const command = { kind: 'json', payload: Buffer.from('1') } as const
const write = { kind: 'store', payload: Buffer.from('1') } as const
const applied = { index: 1, term: 1, timestampMs: 0, duplicate: false, result: null }
const errorOf = (code: ProposalErrorCode) => new ProposalError(code, 'unknown', `it is ${code}`)

function setUp() {
  const clock = { nowMs: 0, monotonicMs: () => clock.nowMs }
  const symptoms = new Symptoms(clock)
  /** Each character is one step: `x` a failure, `.` a success, and a space no call. */
  function deliver(pattern: string, stepMs = 1000) {
    for (const step of pattern) {
      clock.nowMs += stepMs
      if (step !== ' ') symptoms.delivered(step === 'x' ? `error at ${clock.nowMs}` : null)
    }
    return symptoms.describe(clock.nowMs)
  }
  return { clock, symptoms, deliver }
}

test('failures are reported with the last error after ten seconds, however many calls succeeded before', () => {
  const { deliver } = setUp()
  deliver('.'.repeat(10_000), 0)
  assert.equal(deliver('xxxxxxxxxx'), null)
  assert.deepEqual(deliver('x'), { deliveries: 'error at 11000' })
})

test('a majority of failures is reported, and a minority is not', () => {
  assert.notEqual(setUp().deliver('xx.'.repeat(5)), null)
  assert.equal(setUp().deliver('x..'.repeat(50)), null)
  assert.notEqual(setUp().deliver(`${'x....'.repeat(100)}xxxxxxxxxx`), null)
})

test('rare calls that all fail are reported, but two short outages are not', () => {
  assert.notEqual(setUp().deliver('xx', 30_000), null)
  assert.equal(setUp().deliver(`xxx.${' '.repeat(15)}xxx`), null)
})

test('the report ends ten seconds after the last failure, or within a minute when no call follows', () => {
  const failures = 'x'.repeat(12)
  assert.notEqual(setUp().deliver(failures + '.'.repeat(9)), null)
  assert.equal(setUp().deliver(failures + '.'.repeat(10)), null)
  assert.notEqual(setUp().deliver(failures + ' '.repeat(45)), null)
  assert.equal(setUp().deliver(failures + ' '.repeat(55)), null)
})

const cases: readonly [code: ProposalErrorCode, timeoutMs: number, counts: boolean][] = [
  ['apply-pending', 5000, true],
  ['apply-pending', 1000, false],
  ['result-unknown', 1000, true],
  ['idempotency-key-reused', 5000, false],
  ['too-many-proposals', 5000, false],
]
for (const [code, timeoutMs, counts] of cases)
  test(`${code} with a timeout of ${timeoutMs} ms ${counts ? 'counts' : 'is left to the client'}`, async () => {
    const { clock, symptoms } = setUp()
    for (; clock.nowMs < 12_000; clock.nowMs += 1000)
      await assert.rejects(symptoms.watch('commands', timeoutMs, Promise.reject(errorOf(code))), { code })
    assert.equal(symptoms.isFailing('commands', clock.nowMs), counts)
  })

test('many successful writes to the store do not hide that every command fails', async () => {
  const { clock, symptoms } = setUp()
  const answers = [applied, applied, errorOf('result-unknown')]
  for (; clock.nowMs < 12_000; clock.nowMs += 1000)
    await symptoms.watchBatch([write, write, command], 5000, Promise.resolve(answers))
  assert.deepEqual(symptoms.describe(clock.nowMs), { commands: 'it is result-unknown' })
})

for (const [name, result, counts] of [
  ['a key that does not fit', { ok: false, code: 'store-full' }, true],
  ['a job that does not fit', { ok: true, transactions: [{ code: 'store-full', at: 0 }] }, true],
  ['a job that is added', { ok: true, transactions: [[]] }, false],
  ['a failed condition', { ok: false, code: 'condition-failed' }, false],
] as const)
  test(`${name} ${counts ? 'is' : 'is not'} a failed write`, async () => {
    const { clock, symptoms } = setUp()
    for (; clock.nowMs < 12_000; clock.nowMs += 1000)
      await symptoms.watch('writes', 5000, Promise.resolve({ ...applied, result }))
    assert.equal(symptoms.isFailing('writes', clock.nowMs), counts)
  })
