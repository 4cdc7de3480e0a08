// The rules of the checkers, on small histories. `npm run test:faults` shows them on real ones.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { patched } from '../../scripts/build/compile.ts'
import { hunts } from './bugs.ts'
import { type Fact, timeOf } from './checkers/checker.ts'
import type { History } from './history.ts'
import { allFaults, faultsNamed, roundsOf } from './plan.ts'
import { pageOf } from './report/page.ts'
import { checkers, hasPassed, judge } from './verdict.ts'

type Span = readonly [calledMs: number, returnedMs: number]

/** A text as `output` is the outcome of a failed call. */
function call(id: string, kind: string, [calledMs, returnedMs]: Span, input: unknown, output: unknown): Fact {
  const result = typeof output === 'string' ? { outcome: output, error: 'no-leader' } : { outcome: 'ok', output }
  return { id, kind, node: 'n1', input, calledMs, returnedMs, error: null, ...result } as Fact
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

test('every checker has a planted bug that fits the source, and faults that exist', () => {
  assert.deepEqual(
    [...new Set(hunts.map(({ checker }) => checker))],
    checkers.map(({ name }) => name),
  )
  for (const { bug, only } of hunts) {
    for (const { file } of bug.patches) patched(file, readFileSync(file, 'utf8'), bug.patches)
    assert.notEqual(faultsNamed(only.split(',')), null, only)
  }
})

test('a seed always draws the same rounds, which hold every fault and never two that destroy data', () => {
  const draw = (seed: number) => {
    const rounds = roundsOf(seed, allFaults)
    return Array.from({ length: 40 }, () => rounds.next().value.faults)
  }
  assert.deepEqual(draw(1), draw(1))
  assert.notDeepEqual(draw(1), draw(2))
  const rounds = [1, 2, 3, 4, 5, 6].flatMap(draw)
  assert.equal(new Set(rounds.flat().map(({ fault }) => fault)).size, allFaults.length)
  for (const round of rounds) assert(round.filter(({ fault }) => /disks|members/.test(fault.group)).length <= 1)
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
