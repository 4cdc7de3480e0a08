import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { markAfter, settledMark } from '../../../src/js/machine/job-origins.ts'
import { Outbox } from '../../../src/js/machine/outbox.ts'

type Origins = readonly (number | null)[]

function outboxOf(text: string, origins: Origins): Outbox {
  const outbox = new Outbox()
  for (const origin of origins) {
    outbox.add(text)
    Object.assign(outbox.jobs.at(-1) ?? {}, { origin })
  }
  return outbox
}

const many = Array.from({ length: 200 }, (_, at) => at + 1)
const cases: readonly (readonly [title: string, own: Origins, moved: Origins, offset: number | null])[] = [
  ['is settled after the jobs of the same commands', [1, 2, 3], [1, 2], 2],
  ['is settled although it counts the job of a skipped command', [2, 3], [1], 0],
  ['is settled within a command, although it counts an extra job', [2, 2, 2], [1, 2, 2], 2],
  ['stays when it has passed a job that was never moved', [1, 2], [2], null],
  ['stays when an extra job hides a missing one', [1, 3], [2, 3], null],
  ['stays when the own jobs are from a snapshot', [null, 2], [1], null],
  ['stays when the moved jobs were from a snapshot', [1, 2], [null, 2], null],
  ['stays when its list does not reach back far enough', many, many, null],
]

describe('the mark of an instance with other jobs', () => {
  for (const [title, own, moved, offset] of cases)
    it(title, () => {
      const [right, wrong] = [outboxOf('right', own), outboxOf('wrong', moved)]
      assert.equal(right.offsetOf(settledMark(right, markAfter(wrong.start, wrong.jobs))), offset)
    })

  it('does not count the jobs that have already left the outbox', () => {
    const outbox = outboxOf('right', [1, 1, 1, 1])
    outbox.emptyTo(markAfter(outbox.start, outbox.jobs.slice(0, 2)))
    assert.equal(settledMark(outbox, { count: 3, hash: 0, origins: [[1, 3]] })?.count, 3)
  })

  it('stays when it is malformed, or from release 0.6', () => {
    for (const value of [null, 'text', { count: 1, hash: 1 }, { count: 1, hash: 1, origins: [null] }])
      assert.equal(settledMark(outboxOf('right', [1]), value), null)
  })
})
