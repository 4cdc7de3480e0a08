import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { type Evidence, judge, type NodeHistory, type Task } from '../../../../scripts/demo/proofs.ts'

const [lost, done] = [{ outcome: 'lost' }, { outcome: 'done' }]
const result = { digest: 'A', original: 'a.txt', token: 7 }
const a: Task = { id: 'a', state: 'done', attempts: 2, history: [lost, done], result }
const b: Task = {
  id: 'b',
  state: 'done',
  attempts: 1,
  history: [done],
  result: { digest: 'B', original: 'b.txt', token: 4, copies: 1 },
}

function runsOfA(...tokens: readonly number[]): Pick<Evidence, 'runs'> {
  return { runs: new Map(Object.entries({ a: tokens, b: [4] })) }
}

function compared(outcome: string, ...members: readonly string[]): Pick<Evidence, 'comparison'> {
  return { comparison: { outcome, instances: members.map((member) => ({ member, version: 2 })) } }
}

function evidence(
  first: Partial<NodeHistory> = {},
  everywhere: Partial<NodeHistory> = {},
  rest: Partial<Evidence> = {},
): Evidence {
  const testimony: NodeHistory = { node: 'n', version: 2, digest: 'd', tasks: [a, b], ...everywhere }
  return {
    acknowledged: new Map(Object.entries({ a: 'a.txt', b: 'b.txt' })),
    ...runsOfA(3, 7),
    nodeHistories: [
      { ...testimony, node: 'n1', ...first },
      { ...testimony, node: 'n2' },
      { ...testimony, node: 'n3' },
    ],
    digests: new Map([
      ['a.txt', 'A'],
      ['b.txt', 'B'],
    ]),
    deployment: { before: ['a'], after: ['b'] },
    ...compared('equal', 'n1', 'n2', 'n3'),
    ...rest,
  }
}

function failures(given: Evidence): string[] {
  return judge(given)
    .filter(({ holds }) => !holds)
    .map(({ sentence }) => sentence)
}

function withTask(task: Partial<Task>): Evidence {
  return evidence({}, { tasks: [{ ...a, ...task }, b] })
}

const everywhere = (what: string) => `${what} on n1, ${what} on n2, ${what} on n3`

describe('the proofs of the demo', () => {
  it('hold for a run in which a task ran again after its first worker was lost', () => {
    assert.deepEqual(failures(evidence()), [])
  })

  const lies: Readonly<Record<string, readonly [Evidence, readonly string[]]>> = {
    'an acknowledged task that is gone everywhere': [evidence({}, { tasks: [b] }), [`not done: ${everywhere('a')}`]],
    'an acknowledged task that is not done': [withTask({ state: 'failed' }), [`not done: ${everywhere('a')}`]],
    'a task that was never acknowledged': [
      evidence({}, {}, { acknowledged: new Map([['b', 'b.txt']]) }),
      [`never acknowledged: ${everywhere('a')}`],
    ],
    'a task that was done twice': [withTask({ history: [done, done] }), [`done otherwise: ${everywhere('a')}`]],
    'a result with an earlier token': [
      withTask({ result: { ...result, token: 3 } }),
      [`done otherwise: ${everywhere('a')}`],
    ],
    'a result without a run': [evidence({}, {}, runsOfA()), [`done otherwise: ${everywhere('a')}`]],
    'two runs with one token': [evidence({}, {}, runsOfA(7, 7)), [`overlapping: ${everywhere('a')}`]],
    'more runs than attempts': [evidence({}, {}, runsOfA(3, 5, 7)), [`overlapping: ${everywhere('a')}`]],
    'an attempt that never ended': [withTask({ attempts: 3 }), [`overlapping: ${everywhere('a')}`]],
    'the result of another file': [
      withTask({ result: { ...result, digest: 'B', original: 'b.txt' } }),
      [`wrong: ${everywhere('a')}`],
    ],
    'an original with other content': [
      withTask({ result: { ...result, original: 'b.txt' } }),
      [`wrong: ${everywhere('a')}`],
    ],
    'a file that was never hashed again': [
      evidence({}, {}, { digests: new Map([['b.txt', 'B']]) }),
      [`wrong: ${everywhere('a')}`],
    ],
    'a state with another digest': [evidence({ digest: 'e' }), ['the states differ: n1 with e, n2 with d, n3 with d']],
    'a history that differs below an equal digest': [
      evidence({ tasks: [{ ...a, history: [{ outcome: 'failed' }, done] }, b] }),
      ['the states differ: n1 with d, n2 with d, n3 with d'],
    ],
    'a catalog that stayed at version 1': [evidence({ version: 1 }), ['after the deployment: n1 is not at version 2']],
    'digests that differ after the deployment': [
      evidence({}, {}, compared('different', 'n1', 'n2', 'n3')),
      ['after the deployment: the digests are different'],
    ],
    'a comparison that lacks an instance': [
      evidence({}, {}, compared('equal', 'n1', 'n2')),
      ['after the deployment: n3 is not at version 2'],
    ],
    'the new rule while an instance ran release 1': [
      withTask({ result: { ...result, copies: 1 } }),
      [`after the deployment: ${everywhere('the wrong rule for a')}`],
    ],
    'the old rule after the deployment': [
      evidence({}, {}, { deployment: { before: [], after: ['a', 'b'] } }),
      [`after the deployment: ${everywhere('the wrong rule for a')}`],
    ],
  }
  for (const [lie, [given, expected]] of Object.entries(lies)) {
    it(`fail on ${lie}`, () => assert.deepEqual(failures(given), expected))
  }

  it('ignore the result of a file that changed during the run, and report the file', () => {
    const digests = new Map([
      ['a.txt', null],
      ['b.txt', 'B'],
    ])
    assert.deepEqual(failures(evidence({}, {}, { digests })), [])
    assert.ok(
      judge(evidence({}, {}, { digests })).some(({ sentence }) => sentence.includes('1 that changed meanwhile')),
    )
  })
})
