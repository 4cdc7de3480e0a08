// What a node with an empty directory does about callers, and about addresses that lead to itself.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Address } from '../../../src/server/config/address.ts'
import { ClusterSearch, type MemberStart, type SearchOptions } from '../../../src/server/founding/search.ts'
import type { NodeAnswer } from '../../../src/server/peers/introductions/introduction.ts'
import type { Configuration } from '../../../src/server/raft/configuration.ts'

const founding = {
  digest: 'd',
  configuration: { members: [] },
  founders: { n1: 'lost', n2: 'lost' },
  after: { index: 0, term: 0 },
}
const refusing: NodeAnswer = {
  type: 'member',
  id: 'n9',
  founding,
  cluster: null,
  joined: null,
  refusal: 'try again in a minute',
}
const empty = (name: string): NodeAnswer =>
  ({
    type: 'waiting',
    name,
    incarnation: `of ${name}`,
    membersDigest: null,
    unixMs: 0,
    freeBytes: 0,
  }) as const
const introduction = (name: string) =>
  ({ cluster: 'c', name, incarnation: `of ${name}`, peerAddress: `${name}:1`, wantsToJoin: false }) as const
const membersOf = (...names: readonly string[]): Configuration => ({
  members: names.map((id) => ({ id, peerAddress: `${id}:1`, role: 'voter' })),
})

/** 100 times as fast as the real clock. A node that still waits does not keep the test running. */
const after: SearchOptions['after'] = (delayMs, run) => {
  const timer = setTimeout(run, delayMs / 100).unref()
  return () => clearTimeout(timer)
}
const pass = (ms: number) => new Promise<void>((resolve) => setTimeout(resolve, ms / 100))

/** Options without meaning for these tests. */
const idle = { freeBytes: async () => 0, onWaiting: async () => {}, unixMs: () => 0, random: () => 0.5 }

function start(name: string, members: Configuration | null, ask: (address: Address) => Promise<NodeAnswer>) {
  const seen = { questions: 0, founded: false }
  const search = new ClusterSearch({
    ...idle,
    name,
    incarnation: `of ${name}`,
    showTo: async () => `of ${name}`,
    members,
    after,
    join: async () => [{ host: name, port: 1 }],
    ask: async (address) => {
      seen.questions++
      await pass(100)
      return await ask(address)
    },
  })
  void search.find().then(({ joinedIndex }) => {
    seen.founded = joinedIndex === 0
  })
  return { search, seen }
}

test('a node whose JOIN names only itself asks only now and then', async () => {
  const { search, seen } = start('n1', null, () => search.answer(introduction('n1')))
  await pass(10_000)
  assert.ok(seen.questions < 20, `${seen.questions} questions`)
})

test('a node that a member has called founds no cluster, although the member does not answer', async () => {
  const { search, seen } = start('n1', membersOf('n1'), () => Promise.reject(new Error('no answer')))
  search.visited('n2:1')
  await pass(5000)
  assert.equal(seen.founded, false)
})

test('a member is heard after eight waiting nodes have called', async () => {
  const { search, seen } = start('n1', membersOf('n1'), async ({ host }) => (host === 'n2' ? refusing : empty(host)))
  for (let i = 10; i < 18; i++) void search.answer(introduction(`n${i}`))
  search.visited('n2:1')
  await pass(5000)
  assert.equal(seen.founded, false)
})

test('a node that a cluster has called does not take part in founding another one', async () => {
  const members = membersOf('n1', 'n2')
  // Only n2 reaches n3, which joined later.
  const n2 = start('n2', members, async ({ host }) => (host === 'n3' ? refusing : n1.search.answer(introduction('n2'))))
  const n1 = start('n1', members, () => n2.search.answer(introduction('n1')))
  n2.search.visited('n3:1')
  await pass(5000)
  assert.equal(n1.seen.founded, false)
})

test('a node does not found a cluster while the address of another member leads to itself', async () => {
  const { search, seen } = start('n1', membersOf('n1', 'n2'), () => search.answer(introduction('n1')))
  await pass(5000)
  assert.equal(seen.founded, false)
})

test('a node that calls from an address that does not answer does not stop the founding', async () => {
  const { search, seen } = start('n1', membersOf('n1'), async () => {
    await pass(15_000)
    throw new Error('no answer')
  })
  for (let i = 0; i < 100 && !seen.founded; i++) {
    await search.answer(introduction('n9')).catch(() => {})
    await pass(750)
  }
  assert.equal(seen.founded, true)
})

test('a member that has called, and then lost its disk, too, does not stop a new founding', async () => {
  const n2 = start('n2', membersOf('n1', 'n2'), async () => empty('n1'))
  n2.search.visited('n1:1')
  await pass(2000)
  assert.notEqual((await n2.search.answer(introduction('n1'))).membersDigest, null)
})

test('a node that founded the cluster alone and has lost its disk joins the members that were added later', async () => {
  const timers: (() => void)[] = []
  const founding = {
    digest: 'd',
    configuration: { members: [] },
    founders: { n1: 'of the lost disk' },
    after: { index: 0, term: 0 },
  }
  const answers: Partial<NodeAnswer>[] = [{ joined: null }, { joined: null, refusal: 'try again' }]
  let isSilent = false
  const search = new ClusterSearch({
    ...idle,
    name: 'n1',
    incarnation: 'new',
    showTo: async () => 'new',
    members: { members: [{ id: 'n1', peerAddress: 'n1:1', role: 'voter' }] },
    join: async () => [],
    ask: async ({ host }, wantsToJoin) => {
      assert.equal(host, 'n2')
      if (isSilent) throw new Error('no answer')
      const joined = wantsToJoin ? { id: 'n1~new', index: 7 } : null
      return {
        type: 'member',
        id: 'n2',
        founding,
        cluster: null,
        joined,
        refusal: null,
        ...answers.shift(),
      } as NodeAnswer
    },
    after: (_, run) => {
      timers.push(run)
      return () => {}
    },
  })
  let found: MemberStart | null = null
  void search.find().then((membership) => {
    found = membership
  })
  const pass = async () => {
    await new Promise(setImmediate)
    for (const run of timers.splice(0)) run()
    await new Promise(setImmediate)
  }
  await new Promise(setImmediate)
  // A member calls the node that it misses.
  search.visited('n2:1')
  await pass()
  isSilent = true
  await pass()
  await pass()
  assert.equal(found, null)
  isSilent = false
  await pass()
  assert.deepEqual(found, { id: 'n1~new', incarnation: 'new', founding, joinedIndex: 7 })
})

test('a cluster that refuses a node is asked again only after a pause, however often its members call the node', async () => {
  const founding = {
    digest: 'd',
    configuration: { members: [] },
    founders: { n1: 'of the lost disk' },
    after: { index: 0, term: 0 },
  }
  let requests = 0
  const search: ClusterSearch = new ClusterSearch({
    ...idle,
    name: 'n1',
    incarnation: 'new',
    showTo: async () => 'new',
    members: null,
    join: async () => [{ host: 'n2', port: 1 }],
    ask: async (_, wantsToJoin) => {
      if (wantsToJoin) {
        requests++
        // The leader examines the node before it adds it.
        await search.answer(introduction('n2'))
      }
      search.visited('n2:1')
      return { type: 'member', id: 'n2', founding, cluster: null, joined: null, refusal: 'try again in a minute' }
    },
    // No time passes.
    after: () => () => {},
  })
  void search.find()
  for (let turn = 0; turn < 20; turn++) await new Promise(setImmediate)
  assert.equal(requests, 1)
})

test('a node joins a restored cluster, although a member of the old one answers first and refuses', async () => {
  const founding = { digest: 'd', configuration: { members: [] }, founders: {}, after: { index: 0, term: 0 } }
  let requests = 0
  const search = new ClusterSearch({
    ...idle,
    name: 'n3',
    incarnation: 'new',
    showTo: async () => 'new',
    members: null,
    join: async () => ['old', 'restored'].map((host) => ({ host, port: 1 })),
    ask: async ({ host }, wantsToJoin) => {
      if (wantsToJoin) requests++
      if (host === 'old')
        return { type: 'member', id: 'n1', founding, cluster: null, joined: null, refusal: 'no leader' }
      await new Promise(setImmediate)
      return {
        type: 'member',
        id: 'n2',
        founding,
        cluster: null,
        joined: wantsToJoin ? { id: 'n3~new', index: 7 } : null,
        refusal: null,
      }
    },
    after: (_, run) => {
      setImmediate(run)
      return () => {}
    },
  })
  assert.equal((await search.find()).joinedIndex, 7)
  assert.equal(requests, 2)
})
