// By default, a command takes effect as a whole or not at all, and each result vouches for the whole state.

import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { inspect, isDeepStrictEqual } from 'node:util'
import { writeOrderedHash } from '../../../src/js/machine/hash/ordered-hash.ts'
import { StateHash } from '../../../src/js/machine/hash/state-hash.ts'
import { atomicMark } from '../../../src/js/machine/log-commands.ts'
import { copy, defineMachine } from '../../../src/js/machine/machine.ts'
import { Tape } from '../../../src/js/machine/snapshots/tape.ts'
import { Log } from './log.ts'

const state = () => ({
  wallets: new Map([
    ['ada', { cents: 100, tags: ['new'] }],
    ['bob', { cents: 5, tags: [] }],
  ]),
  queue: [1, 2, 3],
  seen: new Set(['a']),
  opened: new Date(0),
})

function logWith(run, other = () => {}): Log {
  return new Log(defineMachine({ state, commands: { run, other } }))
}

describe('a command that fails changes nothing, and says why', () => {
  const failures: readonly [string, (state) => unknown][] = [
    ['Cannot read properties of undefined', ({ wallets }) => wallets.get('typo').cents],
    ['result.at is an instance of Date', () => ({ at: new Date(0) })],
    ["state.wallets.get('bob').tags[0] is an instance of URL", (s) => s.wallets.get('bob').tags.push(new URL('a:b'))],
    ['state.queue[3] is a function', (s) => s.queue.push(Math.max)],
    ["state.wallets.get('bob') and state.queue[3] are the same object", (s) => s.queue.push(s.wallets.get('bob'))],
    ["state.wallets.get('bob').tags and state.queue[3].tags are", (s) => s.queue.push({ ...s.wallets.get('bob') })],
    ['state.queue[3] and state are the same object', (s) => s.queue.push(s)],
    ['state.queue has a hole at 1', (s) => delete s.queue[1]],
    ['state.seen has an instance of Object as a key', (s) => void s.seen.add({})],
    ['state has a symbol as a key', (s) => Reflect.set(s, Symbol('tag'), 1)],
    ['state.opened has the extra property note', (s) => Reflect.set(s.opened, 'note', 1)],
    ['Cannot add a property to state.wallets', (s) => Reflect.set(s.wallets, 'eve', 1)],
    ['Cannot freeze or seal state.queue', (s) => Object.freeze(s.queue)],
    ['Cannot list the properties of state.seen', (s) => Object.keys(s.seen)],
    ['could not be cloned', (s) => structuredClone(s.wallets)],
  ]
  for (const [message, fail] of failures)
    it(message, () => {
      const log = logWith(function (own, _, { random, setTimer, addJob }) {
        own.wallets.get('ada').cents -= random()
        own.opened.setTime(7)
        setTimer('later', 5, this.other)
        addJob('mails', 1)
        return fail(own)
      })
      const [before, { hash }] = [log.snapshot, log.tick()]
      assert.deepEqual(log.call('run'), { error: 'command-failed', hash })
      assert.equal(log.snapshot, before)
      assert.ok(log.thrown[0].includes(message), log.thrown[0])
    })
})

it('a list that grows at its head fails at the depth that a snapshot can hold', () => {
  const log = logWith((own) => void Object.assign(own, { head: { next: own.head } }))
  for (let count = 0; count < 502; count++) log.call('run')
  assert.equal(log.thrown.length, 2)
  assert.match(log.thrown[0], /deeper than 500/)
  assert.ok(log.snapshot)
})

it('drafts print, compare and copy like the values that they stand for', () => {
  const run = (own) => [
    inspect(own),
    own.wallets instanceof Map,
    isDeepStrictEqual(copy(own), state()),
    [].concat(own.queue),
    Object.fromEntries(own.wallets),
    [...own.seen.union(new Set(['b']))],
    [...new Set(['b']).union(own.seen)],
    own.wallets.keys().toArray(),
    Iterator.concat(own.seen, own.wallets.keys()).toArray(),
  ]
  assert.deepEqual(logWith(run).call('run').value, run(state()))
})

it('getOrInsert and getOrInsertComputed change a Map only if the command succeeds', () => {
  const pay = ({ wallets }) => {
    wallets.getOrInsert('ada', { cents: 0 }).cents++
    wallets.getOrInsertComputed('bob', assert.fail).cents++
    wallets.getOrInsert('eve', { cents: 0 }).cents++
    wallets.getOrInsertComputed('joe', (name) => ({ cents: name.length })).cents++
    return wallets.size
  }
  const log = logWith((own, fails) => (pay(own) && fails ? assert.fail('refused') : own.wallets.size))
  const expected = state()
  assert.equal(log.call('run', true).error, 'command-failed')
  assert.deepEqual([...log.state.wallets], [...expected.wallets])
  assert.equal(log.call('run', false).value, pay(expected))
  assert.deepEqual([...log.state.wallets], [...expected.wallets])
})

it('nothing outside a command can change the state', () => {
  const outside = { added: { cents: 1 }, draft: null }
  const log = logWith(({ wallets }) => {
    wallets.set('eve', outside.added)
    outside.added.cents++
    outside.draft = wallets.get('ada')
  })
  log.call('run')
  outside.added.cents = 99
  assert.equal(log.state.wallets.get('eve').cents, 2)
  assert.throws(() => outside.draft.cents++, /Cannot use state.wallets.get\('ada'\) after the command run has ended/)
})

it('a thrown error keeps copies of the drafts in it', () => {
  let error: Error
  logWith(({ wallets }) => {
    wallets.get('bob').cents = -1
    error = Object.assign(new Error('too low', { cause: new Error('inner', { cause: wallets }) }), {
      details: { wallet: wallets.get('bob') },
    })
    throw error
  }).call('run')
  assert.deepEqual([error.details, error.cause.cause.size], [{ wallet: { cents: -1, tags: [] } }, 2])
})

it('the key __proto__ from a user is data, and the mark of the mode is not a command', () => {
  const log = logWith((own, key) => {
    own[key] ??= {}
    own[key].isAdmin = true
  })
  log.call('run', '__proto__')
  assert.deepEqual([{}.isAdmin, Object.keys(log.state).at(-1)], [undefined, '__proto__'])
  assert.equal(log.call(atomicMark).error, 'unknown-command')
})

describe('the hash in a result', () => {
  const orderedHashOf = (value) => Number([...writeOrderedHash(new Tape(value, 'hash'))].join(''))
  const hashAfter = (run) => logWith((own) => void run(own)).call('run').hash

  it('differs for a hidden fee, and for another order of an array', () => {
    const pay = (cents) => hashAfter(({ wallets }) => Object.assign(wallets.get('ada'), { cents }))
    assert.notEqual(pay(90), pay(89))
    assert.notEqual(
      pay(100),
      hashAfter(({ queue }) => queue.reverse()),
    )
  })

  it('ignores the way to a state and the order of keys, which the digest covers', () => {
    assert.equal(
      hashAfter(({ queue }) => queue.shift()),
      hashAfter((own) => Object.assign(own, { queue: [2, 3] })),
    )
    assert.equal(new StateHash().of({ a: 1, b: 2 }), new StateHash().of({ b: 2, a: 1 }))
    assert.notEqual(orderedHashOf({ a: 1, b: 2 }), orderedHashOf({ b: 2, a: 1 }))
  })

  // Instances with different releases compare these numbers, and old logs are replayed. Never change them.
  it('is fixed, and so is the digest', () => {
    const values = [
      [0, -0, 1, -1, 2 ** 31, 0.1, Number.NaN, Number.POSITIVE_INFINITY, 10n ** 20n],
      ['', '1', 'ü😀\uD800', true, false, null, undefined],
      [{}, Object.create(null), [], new Map(), new Set(), new Date(Number.NaN), Buffer.from('ab'), Uint8Array.of(97)],
      state(),
    ]
    const hashes = values.map((value) => [new StateHash().of(value), orderedHashOf(value)])
    assert.deepEqual(hashes, [
      [-1557138142, -175243702],
      [-1195522251, -1306529557],
      [-1237296857, 755345842],
      [-860402440, -1806502994],
    ])
  })
})
