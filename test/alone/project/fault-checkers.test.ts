// The rules of the checkers, on small histories. `npm run test:faults` shows them on real ones.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { patched } from '../../../scripts/build/compile.ts'
import { hunts } from '../../real/faults/bugs.ts'
import { type Fact, timeOf } from '../../real/faults/checkers/checker.ts'
import type { History } from '../../real/faults/history.ts'
import { allFaults, faultsFor, faultsNamed, roundsOf } from '../../real/faults/plan.ts'
import { pageOf } from '../../real/faults/report/page.ts'
import { checkers, hasPassed, judge } from '../../real/faults/verdict.ts'

type Span = readonly [calledMs: number, returnedMs: number]

/** A text as `output` is the outcome of a failed call. */
function call(id: string, kind: string, [calledMs, returnedMs]: Span, input: unknown, output: unknown): Fact {
  const result = typeof output === 'string' ? { outcome: output, error: 'no-leader' } : { outcome: 'ok', output }
  return { id, kind, node: 'n1', input, calledMs, returnedMs, timeoutMs: 5000, error: null, ...result } as Fact
}

function event(type: string, atMs: number, fields: object = {}): Fact {
  return { type, node: 'n1', atMs, ...fields } as Fact
}

function historyOf(facts: readonly Fact[]): History {
  const sorted = facts.toSorted((a, b) => timeOf(a) - timeOf(b))
  return { operations: sorted.filter((fact) => 'kind' in fact), events: sorted.filter((fact) => 'type' in fact) }
}

/** Each key is one letter. `conditions` has the version of each key. */
function write(id: string, span: Span, keys: string, answer: number | string, conditions = {}, failed = null): Fact {
  const input = { set: [...keys], if: Object.entries(conditions).map(([key, version]) => ({ key, version })) }
  return call(id, 'transaction', span, input, typeof answer === 'string' ? answer : { index: answer, failed })
}

function read(span: Span, items: Record<string, readonly [value: string | null, version: number]>): Fact {
  const seen = Object.entries(items).map(([key, [value, version]]) => ({ key, value, version }))
  return call(`read at ${span}`, 'read', span, { keys: Object.keys(items) }, { seen })
}

const propose = (command: string, span: Span, output: unknown) => call(command, 'command', span, { command }, output)
const barrier = (span: Span, index: number, request?: string) => call('b', 'barrier', span, null, { index, request })
const applied = (count: number, index: number, command: string, more = {}) =>
  event('applied', 100 + count, { count, index, command, dueMs: null, timestampMs: 0, ...more })
const beat = (count: number, dueMs: number, timestampMs = dueMs) =>
  applied(count, count, 'beat', { dueMs, timestampMs })
const add = (id: string, span: Span, output: string | null = null) => call(id, 'job', span, { group: 'g' }, output)
const attempt = (data: string, token: number) => event('attempt', token, { job: data, data, token, attempt: 1 })
const receipt = (data: string, token: number, createdIndex: number, modifiedIndex = createdIndex) =>
  event('receipt', 200, { job: data, data, token, createdIndex, modifiedIndex })
const held = (pid: number, token: number, atMs: number) => event('held', atMs, { lock: 'l', pid, token })
const letGo = (pid: number, token: number, atMs: number) => event('let-go', atMs, { lock: 'l', pid, token })
const signal = (name: string, atMs: number) => event('signal', atMs, { pid: 1, signal: name })
const fence = (token: number, index: number) =>
  call('f', 'fence', [8, 9], { lock: 'l', token }, { index, succeeded: true })
const store = (node: string, index: number, i: string) => event('store', 1, { node, index, digests: { i } })
const settled = event('settled', 300, { members: ['n1'] })
const first = write('1', [0, 1], 'ab', 10)
const failedAt = (version: number) => ({ key: 'a', version }) as never
const heard = (after: number, index: number, more = {}) =>
  event('heard', index, { after, index, command: 'x', dueMs: null, missed: false, ...more })
const fault = (group: string, untilMs: number) => [
  event('fault', 0, { number: 1, group }),
  event('healed', untilMs, { number: 1 }),
]
const effect = (name: string, value: unknown = null, isRewritten = false) =>
  event('effect', 200, { name, value, isRewritten })
const transfer = (output: unknown = { number: 1, fee: 0 }) =>
  call('t', 'transfer', [0, 1], { from: 0, to: 1, cents: 100 }, output)
const audit = (a: number, b: number, more = {}) =>
  call('a', 'audit', [2, 3], null, {
    balances: [a, b, 1000, 1000, 1000],
    heldCents: 0,
    transfers: 1,
    fee: 0,
    version: 1,
    ...more,
  })
const notice = (more = {}) => effect('notice/t', { fee: 0, lateMs: 0, ...more })
const order = (output: string | null = null) => call('o', 'order', [0, 1], { order: 'o' }, output)
const message = (id: string, status: string) => call(id, 'message', [2, 3], { order: 'o' }, { status })
const ended = (seen = {}) => [
  effect('o/step', 't'),
  ...[0, 1, 2].map((part) => effect(`o/part-${part}`, part)),
  effect('o/end', { ticket: 't', payment: null, parts: [0, 1, 2], ...seen }),
  settled,
]
const wrong = (index: number, atMs: number) => applied(index, index, 'x', { isWrong: true, atMs })
const repaired = event('repaired', 10, { index: 9 })
const blame = (node: string, index: number) =>
  event('differs', 5, { what: JSON.stringify({ index, msg: `The application of ${node} differs` }) })
const retried = event('retried', 0, { batch: 'b', count: 2 })
const look = (second: number, ...problems: string[]) =>
  event('status', 1000 * second, { node: 'n2', askedMs: 1000 * second, problems })
/** One command in each second. */
const calls = (seconds: number, more = {}) =>
  Array.from({ length: seconds }, (_, i): Fact => ({ ...propose('x', [1000 * i, 1000 * i], 'refused'), ...more }))
const outage = fault('network', 100_000)
const undelivered = [...outage, event('joined', 0), propose('x', [0, 1], { index: 5 })]
const dueJob = call('x', 'job', [0, 1], { group: null }, null)

/** For each checker: a history, and what the checker says first. Null: it has no objection. */
// biome-ignore format: one case per line
const cases: Record<string, readonly (readonly [title: string, objection: RegExp | null, ...facts: Fact[]])[]> = {
  keys: [
    ['an old value during a write', null, first, write('2', [2, 5], 'a', 20), read([3, 4], { a: ['1', 10] })],
    ['a write that takes effect after its time-out', null, write('2', [0, 1], 'a', 'unknown'), read([2, 3], { a: [null, 0] }), read([4, 5], { a: ['2', 20] })],
    ['a condition that fails at an unknown write', null, first, write('2', [2, 3], 'a', 'unknown'), write('3', [4, 5], 'a', 30, { a: 10 }, failedAt(20))],
    ['a stale read', /missed version 20/, first, write('2', [2, 3], 'a', 20), read([4, 5], { a: ['1', 10] })],
    ['a read that is older than one of another key', /missed version 20/, first, write('2', [2, 9], 'ab', 20), read([3, 4], { b: ['2', 20] }), read([5, 6], { a: ['1', 10] })],
    ['a read of a later write', /not after index 10/, read([-2, -1], { a: ['1', 10] }), first],
    ['half of a transaction', /different times/, first, read([0, 2], { a: ['1', 10], b: [null, 0] })],
    ['a refused write that is read', /no effect/, write('1', [0, 1], 'a', 'refused'), read([2, 3], { a: ['1', 10] })],
    ['a write that is applied twice', /versions 10 and 20/, first, read([2, 3], { a: ['1', 20] })],
    ['a value from nowhere', /no write has set/, read([2, 3], { a: ['7', 20] })],
    ['two writes with one version', /Two writes/, first, write('2', [0, 1], 'a', 10)],
    ['write skew', /a had changed/, first, write('2', [2, 5], 'a', 20, { b: 10 }), write('3', [2, 5], 'b', 30, { a: 10 })],
    ['a true condition that fails', /wrong reason/, first, write('2', [2, 3], 'a', 20, { a: 10 }, failedAt(10))],
    ['a condition that fails at a version from nowhere', /no write explains/, first, write('2', [2, 3], 'a', 20, { a: 10 }, failedAt(15))],
  ],
  commands: [
    ['an application that is rewound', null, propose('x', [0, 1], { index: 5, count: 1 }), applied(1, 5, 'x'), event('loaded', 150, { index: 0, count: 0 }), applied(1, 5, 'x', { atMs: 160 }), settled],
    ['a lost command', /not applied/, propose('x', [0, 1], { index: 5, count: 1 }), settled],
    ['a command in two entries', /twice/, propose('x', [0, 1], 'unknown'), applied(1, 5, 'x'), applied(2, 6, 'x')],
    ['an entry that is applied twice', /index again/, applied(1, 5, 'x'), applied(2, 5, 'x')],
    ['a refused command that is applied', /refused/, propose('x', [0, 1], 'refused'), applied(1, 5, 'x')],
    ['the result of another command', /not applied/, propose('x', [0, 1], { index: 5, count: 2 }), applied(1, 5, 'x')],
    ['an application that skips a command', /differ/, applied(1, 5, 'x'), applied(1, 6, 'y', { node: 'n2' })],
    ['a restore to a wrong position', /differ/, applied(1, 5, 'x'), event('loaded', 150, { index: 6, count: 1 })],
    ['an application that stays behind', /lacks commands/, applied(1, 5, 'x', { node: 'n2' }), settled],
    ['commands out of order', /overtook/, propose('x', [0, 1], { index: 6, count: 2 }), propose('y', [2, 3], { index: 5, count: 1 }), applied(1, 5, 'y'), applied(2, 6, 'x')],
    ['a replay under another version', /two versions/, applied(1, 5, 'x', { version: 1 }), applied(1, 5, 'x', { version: 2 })],
    ['a state machine that restarts and stays empty', /lacks commands/, applied(1, 5, 'x'), event('restored', 150, { index: 0 }), settled],
    ['a command that no listener hears', /not applied/, propose('x', [0, 1], 'unknown'), propose('y', [0, 1], { index: 4, count: null }), heard(0, 5)],
    ['a command that all listeners were told to have missed', null, propose('y', [0, 1], { index: 4, count: null }), heard(0, 3, { dueMs: 0 }), heard(4, 5, { dueMs: 1, missed: true })],
  ],
  listeners: [
    ['a repeat', null, heard(0, 5), heard(5, 7), heard(0, 5, { atMs: 8 }), heard(5, 7, { atMs: 9 })],
    ['a gap after a fault of a disk', null, ...fault('disks', 1), heard(0, 5), heard(7, 9, { missed: true })],
    ['a gap after a partition', /not kept/, ...outage, heard(0, 5), heard(7, 9, { missed: true })],
    ['a silent gap', /not told/, heard(0, 5), heard(7, 9)],
    ['a gap that "after" hides', /previous command/, heard(0, 5), heard(0, 7, { node: 'n2' })],
    ['two commands at one index', /different commands/, heard(0, 5), heard(0, 5, { node: 'n2', command: 'y' })],
  ],
  bank: [
    ['a transfer that is paid after its timeout', null, transfer('unknown'), audit(900, 1000, { heldCents: 100 }), audit(900, 1100), notice(), settled],
    ['half of a transfer', /sum has changed/, audit(900, 1000)],
    ['a negative balance', /overdrawn/, audit(-1, 2001)],
    ['an upgrade that is left out', /upgrade/, audit(900, 1100, { version: 2 })],
    ['a stale read', /missed transfer number 1/, transfer(), audit(1000, 1000, { transfers: 0 })],
    ['a job that the outbox loses', /never happened/, transfer(), settled],
    ['a job that the outbox adds twice', /twice/, transfer(), notice(), notice(), settled],
    ['a refused transfer that is paid', /refused/, transfer({ number: null, fee: 0 }), notice(), settled],
    ['an early timer', /early/, transfer(), notice({ lateMs: -1 }), settled],
    ['a replay with another fee', /fee/, transfer(), notice({ fee: 1 }), settled],
    ['a transfer that is booked twice', /balances 900, 1100/, transfer(), audit(800, 1200), notice(), settled],
  ],
  workflows: [
    ['a message and its repeat', null, order(), message('1', 'accepted'), message('2', 'duplicate'), ...ended({ payment: '1' })],
    ['a message after the timeout', null, order(), message('1', 'late'), ...ended()],
    ['an unknown workflow that never runs', null, order('unknown'), settled],
    ['a workflow that stops halfway', /end never happened/, order('unknown'), effect('o/step'), settled],
    ['a refused workflow that runs', /refused/, order('refused'), ...ended()],
    ['a child that is added twice', /part-1 happened twice/, order(), ...ended(), effect('o/part-1')],
    ['a step whose result changes', /its step/, order(), ...ended({ ticket: 'u' })],
    ['results of children in another order', /its children/, order(), ...ended({ parts: [1, 0, 2] })],
    ['an accepted message that is never read', /called accepted/, order(), message('1', 'accepted'), ...ended()],
    ['a message from nowhere', /never sent/, order(), ...ended({ payment: '1' })],
  ],
  jobs: [
    ['a second attempt, and an unknown job that never runs', null, add('x', [0, 1]), add('y', [2, 3], 'unknown'), attempt('x', 5), attempt('x', 7), receipt('x', 7, 9), settled],
    ['a lost job', /lost/, add('x', [0, 1]), settled],
    ['a finish that is applied twice', /twice/, add('x', [0, 1]), attempt('x', 5), receipt('x', 5, 6, 7), settled],
    ['two finishes', /twice/, add('x', [0, 1]), receipt('x', 5, 6), receipt('x', 7, 8), settled],
    ['a finish by an old attempt', /last attempt/, add('x', [0, 1]), attempt('x', 5), attempt('x', 7), receipt('x', 5, 9), settled],
    ['a refused job that runs', /refused/, add('x', [0, 1], 'refused'), attempt('x', 5), settled],
    ['a group out of order', /overtook/, add('x', [0, 1]), add('y', [2, 3]), attempt('y', 5), receipt('y', 5, 6), attempt('x', 7), receipt('x', 7, 8), settled],
    ['two jobs of a group at a time', /began before/, add('x', [0, 1]), add('y', [2, 3]), attempt('x', 5), attempt('y', 6), receipt('x', 5, 7), receipt('y', 6, 8), settled],
  ],
  locks: [
    ['a holder after a killed one', null, held(1, 1, 0), signal('SIGKILL', 5), held(2, 2, 6)],
    ['a holder beside a paused one', null, held(1, 1, 0), signal('SIGSTOP', 5), held(2, 2, 6), signal('SIGCONT', 10), letGo(1, 1, 20)],
    ['two holders', /for 1 ms/, held(1, 1, 0), held(2, 2, 4), letGo(1, 1, 5)],
    ['a holder that goes on after its pause', /both held/, held(1, 1, 0), signal('SIGSTOP', 5), held(2, 2, 6), signal('SIGCONT', 10), letGo(1, 1, 3000)],
  ],
  tokens: [
    ['a write before the next holder', null, held(1, 10, 0), held(2, 20, 5), fence(10, 15)],
    ['a write after the next holder', /old token/, held(1, 10, 0), held(2, 20, 5), fence(10, 25)],
    ['a lower token', /did not grow/, held(1, 20, 0), held(2, 10, 5)],
    ['two attempts with one token', /job did not grow/, attempt('x', 5), attempt('x', 5)],
    ['two leaders in a term', /Two nodes/, event('leads', 0, { term: 3 }), event('leads', 1, { term: 3, node: 'n2' })],
  ],
  schedule: [
    ['times that are over a minute late as one', null, beat(1, 1000, 70_000), beat(2, 10_000, 70_000)],
    ['a dropped time that is a minute late', /did not run/, beat(1, 1000, 70_000), beat(2, 11_000, 70_000)],
    ['a time that runs twice', /twice/, beat(1, 1000), beat(2, 1000)],
    ['a time that runs early', /before its time/, beat(1, 1000, 999)],
  ],
  stores: [
    ['other stores at other indexes', null, store('n1', 5, 'x'), store('n2', 6, 'y')],
    ['other stores at one index', /differ at index 5/, store('n1', 5, 'x'), store('n2', 5, 'y')],
  ],
  digests: [
    ['stores that were found equal', null, event('compared', 1, { index: 5 })],
    ['a reported difference', /n1 reports: The store of n2/, event('compared', 1, { index: 5 }), event('differs', 2, { what: 'The store of n2' })],
    ['a report of a wrong instance', null, wrong(5, 1), blame('n1', 5), repaired],
    ['a report that blames another instance', /of n2/, wrong(5, 1), blame('n2', 5), repaired],
    ['a report about a command after the repair', /of n1/, wrong(5, 1), blame('n1', 10), repaired],
  ],
  operators: [
    ['a repair and a retry that work', null, wrong(5, 1), repaired, retried, effect('b-0'), effect('b-1'), settled],
    ['a wrong result after a repair', /No repair/, wrong(5, 1), repaired, wrong(12, 20)],
    ['a job that a retry leaves out', /b-1 never/, retried, effect('b-0'), settled],
    ['a finish that is applied twice', /b-0 happened twice/, retried, effect('b-0', null, true), settled],
  ],
  barriers: [
    ['a barrier that misses a concurrent command', null, propose('x', [0, 3], { index: 5 }), barrier([2, 4], 4)],
    ['a barrier at the index of an earlier command', null, propose('x', [0, 1], { index: 5 }), barrier([2, 4], 5)],
    ['a barrier that misses an earlier command', /missed the write at index 5/, propose('x', [0, 1], { index: 5 }), barrier([2, 4], 4)],
    ['a barrier that misses an earlier transaction', /missed the write at index 10/, first, barrier([2, 4], 9)],
  ],
  status: [
    ['a problem that comes in time, and ends with the failures', null, ...outage, ...calls(40), look(19), look(21, 'calls-failing'), look(38)],
    ['silence about shortened timeouts', null, ...outage, ...calls(40, { timeoutMs: 300 }), look(21)],
    ['silence while half of the calls succeed', null, ...outage, ...calls(40), ...calls(40, { outcome: 'ok', error: null, output: { index: 1 } }), look(21)],
    ['silence about failing calls', /commands on n1 keep failing, but n2 says that all is well/, ...outage, ...calls(40), look(21)],
    ['unrelated warnings while calls fail', /shows only/, ...outage, ...calls(40), look(21, 'jobs-failed', 'versions-differ')],
    ['silence about a command that does not arrive', /Command 5 does not reach n1/, ...undelivered, look(21)],
    ['silence about a command that came in a snapshot', null, ...undelivered, event('restored', 9000, { index: 8 }), look(21)],
    ['silence about a removed member', null, ...undelivered, event('removing', 9000), look(21)],
    ['another problem while results differ', /other results/, ...outage, wrong(5, 0), wrong(9, 30_000), look(21, 'member-behind')],
    ['a late job that is reported in time', null, ...outage, dueJob, look(74), look(76, 'queue-without-workers')],
    ['silence about a late job', /does not start/, ...outage, dueJob, look(76)],
    ['a problem that ends within a minute', null, ...outage, look(159, 'calls-failing'), look(161, 'listener-missed')],
    ['a problem that stays', /still shows calls-failing/, ...outage, look(161, 'calls-failing')],
    ['any warning in a run without faults', /without faults/, event('started', 0), look(1, 'jobs-failing')],
  ],
  recovery: [
    ['a member through which nothing works', /a write through n1/, event('calm', 0, { members: ['n1'] })],
    ['a wait in vain', /Waited/, event('stuck', 0, { what: 'Waited' })],
  ],
  crashes: [['a crash', /exit code 70/, event('crash', 0, { what: 'exit code 70' })]],
}

for (const checker of checkers) {
  for (const [title, objection, ...facts] of cases[checker.name] ?? assert.fail(`${checker.name} has no cases`)) {
    test(`the checker of ${checker.name} ${objection === null ? 'accepts' : 'objects to'} ${title}`, () => {
      const [found] = checker.check(historyOf(facts))
      if (objection === null) assert.equal(found, undefined)
      else assert.match(found?.what ?? 'no objection', objection)
    })
  }
}

test('a history in which nothing happens passes no checker of a promise', () => {
  const passed = judge(historyOf([])).filter(hasPassed)
  assert.deepEqual(
    passed.map(({ checker }) => checker.name),
    ['crashes'],
  )
})

test('a history is damaged at a lock or a key that has changed, even if another one has not', () => {
  const lonely = event('held', 0, { lock: 'lonely', pid: 3, token: 5 })
  const ofLocks = [lonely, held(1, 10, 1), held(2, 20, 5)]
  const ofKeys = [
    write('1', [0, 1], 'a', 10),
    read([2, 3], { b: [null, 0] }),
    read([4, 5], { a: ['1', 10] }),
    write('2', [6, 7], 'a', 20),
    read([8, 9], { a: ['2', 20] }),
    read([10, 11], { b: [null, 0] }),
  ]
  const passed = judge(historyOf([...ofLocks, ...ofKeys])).filter(hasPassed)
  const names = passed.map(({ checker }) => checker.name)
  assert.deepEqual([names.includes('tokens'), names.includes('keys')], [true, true])
})

test('the claim about barriers is shown only if both barriers and keyed commands have shared a request', () => {
  const isShown = (ofCommand: string, ofBarrier: string) => {
    const commands = ['c', ofCommand].map((request) => propose(request, [0, 1], { index: 5, request }))
    const history = historyOf([...commands, barrier([2, 3], 5, 'b'), barrier([2, 3], 5, ofBarrier)])
    return judge(history).some((finding) => finding.checker.name === 'barriers' && hasPassed(finding))
  }
  assert.deepEqual([isShown('c', 'b'), isShown('other', 'b'), isShown('c', 'other')], [true, false, false])
})

test('every checker has a planted bug that fits the source, and faults that exist', () => {
  assert.deepEqual(
    [...new Set(hunts.map(({ checker }) => checker))],
    checkers.map(({ name }) => name),
  )
  for (const { bug, only, receiver = 'hooks' } of hunts) {
    for (const { file } of bug.patches) patched(file, readFileSync(file, 'utf8'), bug.patches)
    const named = faultsNamed(only.split(',')) ?? assert.fail(only)
    assert.deepEqual(faultsFor(receiver, named), named)
  }
})

test('a seed always draws the same rounds, which hold every fault and never two that destroy data', () => {
  const draw = (seed: number) => {
    const rounds = roundsOf(seed, allFaults)
    return Array.from({ length: 40 }, () => rounds.next().value?.faults ?? [])
  }
  assert.deepEqual(draw(1), draw(1))
  assert.notDeepEqual(draw(1), draw(2))
  const rounds = [1, 2, 3, 4, 5, 6].flatMap(draw)
  assert.equal(new Set(rounds.flat().map(({ fault }) => fault)).size, allFaults.length)
  for (const round of rounds) assert(round.filter(({ fault }) => /disks|members/.test(fault.group)).length <= 1)
})

test('a plan with each fault once ends, and gives each lasting fault, restore and recovery a round of its own', () => {
  const rounds = [...roundsOf(1, allFaults, true)].map(({ faults }) => faults.map(({ fault }) => fault))
  assert.deepEqual(
    rounds
      .flat()
      .map(({ name }) => name)
      .sort(),
    allFaults.map(({ name }) => name).sort(),
  )
  for (const round of rounds)
    if (round.some(({ isLasting, isAlone }) => isLasting || isAlone)) assert.equal(round.length, 1)
})

test('the page of a violation shows its operations, the logs and the command, all as text', () => {
  const history = historyOf([first, write('<b>', [2, 3], 'a', 20), read([4, 5], { a: ['1', 10] })])
  const log = ['3.0 n1 sidecar <script>alert(1)</script>', '9000.0 n1 sidecar much later']
  const page = pageOf({
    seed: 7,
    nodes: 3,
    command: 'run --seed 7',
    skipped: [],
    history,
    findings: judge(history),
    log,
  })
  for (const part of ['Violated: keys', 'run --seed 7', 'transaction &#60;b&#62;', 'read at 4,5', '&#60;script&#62;'])
    assert(page.includes(part), part)
  assert.doesNotMatch(page, /<script|much later/)
})
