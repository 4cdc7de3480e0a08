// Every combination of answers leads to the right decision.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type EmptyNode, type Heard, judge } from '../../../src/server/founding/judge.ts'
import type { WaitingNode } from '../../../src/server/peers/introductions/introduction.ts'
import { beginningAfter } from '../../../src/server/raft/beginning.ts'

const own: EmptyNode = { name: 'n1', incarnation: 'i1', membersDigest: 'm' }

const nowMs = Date.UTC(2027, 0)
const resources = { unixMs: nowMs, freeBytes: 0 }

function waiting(name: string, change: Partial<WaitingNode> = {}): Heard {
  return { type: 'waiting', name, incarnation: `i${name[1]}`, membersDigest: 'm', ...resources, ...change }
}

function member(id: string, founders: Readonly<Record<string, string>>): Heard {
  const founding = { digest: 'd', configuration: { members: [] }, founders, after: { index: 0, term: 0 } }
  return { type: 'member', id, founding, cluster: null, joined: null, refusal: null }
}

/** What a node may hear at the address of another one. */
const answers = {
  silent: (): Heard => ({ type: 'silent', why: 'no answer' }),
  empty: (name: string) => waiting(name),
  'other members': (name: string) => waiting(name, { membersDigest: 'x' }),
  'only joins': (name: string) => waiting(name, { membersDigest: null }),
  'other name': (name: string) => waiting(name, { name: 'n9' }),
  'a cluster with this node': (name: string) => member(name, { n1: 'i1', n2: 'i2', n3: 'i3' }),
  'a cluster with the former disk of this node': (name: string) => member(name, { n1: 'i0', n2: 'i2', n3: 'i3' }),
  'a restored cluster': (name: string) => member(name, {}),
} as const
type Kind = keyof typeof answers

const kinds = Object.keys(answers) as Kind[]

function expected(heard: readonly Kind[], isFirst: boolean): string {
  if (heard.includes('a cluster with this node')) return 'follow'
  if (heard.some((kind) => kind.includes('cluster'))) return 'join'
  return isFirst && heard.every((kind) => kind === 'empty') ? 'found' : 'wait'
}

for (const first of kinds) {
  test(`a node decides when one node answers "${first}", whatever the other one answers`, () => {
    for (const second of kinds) {
      const heard = new Map([
        ['n2', answers[first]('n2')],
        ['n3', answers[second]('n3')],
      ])
      assert.equal(judge(own, heard, nowMs).kind, expected([first, second], true), second)
      const later = new Map([...heard].map(([name, answer]) => [name === 'n2' ? 'n0' : name, answer]))
      if (first === 'empty') later.set('n0', waiting('n0'))
      assert.equal(
        judge(own, later, nowMs).kind,
        expected([first, second], false),
        `${second}, and this node is not the first`,
      )
    }
  })
}

test('the founder lists the directories of all nodes', () => {
  const heard = new Map([
    ['n2', waiting('n2')],
    ['n3', waiting('n3')],
  ])
  const after = beginningAfter({ index: 0, term: 0 }, nowMs)
  assert.deepEqual(judge(own, heard, nowMs), { kind: 'found', founders: { n1: 'i1', n2: 'i2', n3: 'i3' }, after })
})

test('one wrong clock does not change where the cluster begins, and neither does a node without a battery', () => {
  const founded = (...clocks: readonly number[]) => {
    const [own1 = 0, ...others] = clocks
    const heard = new Map(others.map((unixMs, at) => [`n${at + 2}`, waiting(`n${at + 2}`, { unixMs })] as const))
    const decision = judge(own, heard, own1)
    return decision.kind === 'found' ? decision.after : null
  }
  const expected = founded(nowMs)
  for (const wrong of [0, nowMs - 1e9, nowMs + 1e9, Date.UTC(2099, 0), Number.MAX_SAFE_INTEGER]) {
    assert.deepEqual(founded(nowMs, wrong, nowMs), expected)
    assert.deepEqual(founded(wrong, nowMs, nowMs), expected)
  }
  assert.deepEqual(founded(0, nowMs), expected)
})

test('a node without MEMBERS never founds a cluster', () => {
  const heard = new Map([['10.0.0.2:4000', waiting('n2')]])
  assert.equal(judge({ ...own, membersDigest: null }, heard, nowMs).kind, 'wait')
  assert.equal(judge({ ...own, membersDigest: null }, new Map(), nowMs).kind, 'wait')
})

test('a node that waits names each obstacle', () => {
  const heard = new Map([
    ['n2', answers.silent()],
    ['n3', waiting('n3', { membersDigest: 'x' })],
    ['n4', waiting('n4')],
  ])
  assert.deepEqual(judge(own, heard, nowMs), {
    kind: 'wait',
    founder: 'n1',
    for: [
      { place: 'n2', why: 'no answer' },
      { place: 'n3', why: 'its MEMBERS names other nodes' },
    ],
  })
})
