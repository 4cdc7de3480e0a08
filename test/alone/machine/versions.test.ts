// What the log fixes: the initial state, the version, and the names of the commands.

import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { beginOf, upgradeOf } from '../../../src/js/machine/log-commands.ts'
import { defineMachine } from '../../../src/js/machine/machine.ts'
import { rehearse } from '../../../src/js/machine/upgrades.ts'
import { testMachine } from '../../../src/js/testing/test-machine.ts'
import { Log } from './log.ts'

const empty = '{"machine":1}\n'
const common = {
  show: (state, _, { version }) => ({ version, ...state }),
  remind(_, __, { setTimer }) {
    setTimer('reminder', 10, this.old)
  },
}
const old = (state) => state.steps.push('old')
const upgrades = {
  2: (state, { version }) => state.steps.push(`upgrade ${version}`),
  3: (state, { version, addJob }) => {
    state.steps.push(`upgrade ${version}`)
    addJob('mails', 'upgraded')
  },
}
const release = (version: number, commands: object = { old }, more: object = {}) =>
  defineMachine({
    atomic: false,
    version,
    state: () => ({ steps: [`state ${version}`] }),
    commands: { ...common, ...commands },
    ...more,
  })
const first = release(1)

/** An instance of this release, in a cluster that began with the first one. */
function deployed(machine: object): Log {
  const log = new Log(machine, empty)
  log.apply(beginOf(new Log(first).rules))
  return log
}

describe('the first command', () => {
  it('carries the state and the version, so a later state() and a second begin change nothing', () => {
    const log = deployed(release(3, { old }, { upgrades }))
    assert.deepEqual(log.apply(beginOf(log.rules)), {})
    assert.deepEqual(log.call('show').value, { version: 1, steps: ['state 1'] })
  })

  it('lets a cluster begin at a later version, without the earlier upgrades', () => {
    const second = new Log(release(2, {}, { upgrades: { 2: upgrades[2] } }))
    const third = new Log(release(3, {}, { upgrades }), second.snapshot)
    third.upgrade()
    assert.deepEqual(third.call('show').value, { version: 3, steps: ['state 2', 'upgrade 3'] })
  })

  it('is not one that is damaged, and no call runs before it', () => {
    const log = new Log(first, empty)
    assert.deepEqual(log.apply({ ...beginOf(log.rules), state: '{"$what":1}' }), { error: 'invalid-command' })
    assert.deepEqual([log.call('show'), log.snapshot], [{ error: 'unknown-command' }, empty])
  })
})

describe('upgrades', () => {
  it('run once and in order, only when their version is in force', () => {
    const log = deployed(release(3, { old }, { upgrades }))
    assert.deepEqual(log.apply(upgradeOf(log.rules), 2), { error: 'invalid-command' })
    log.upgrade()
    log.upgrade()
    assert.deepEqual(log.call('show').value, { version: 3, steps: ['state 1', 'upgrade 2', 'upgrade 3'] })
    assert.equal(log.jobs('mails').length, 1)
  })

  it('stop at the version that an older instance has declared', () => {
    const log = deployed(release(3, { old }, { upgrades }))
    log.apply(upgradeOf(new Log(release(2)).rules), 2)
    assert.deepEqual(log.call('show').value, { version: 2, steps: ['state 1', 'upgrade 2'] })
  })

  it('that throw stop the instance, and the half-changed state reaches no command and no snapshot', () => {
    const before = new Log(first).snapshot
    const log = deployed(
      release(2, { old }, { upgrades: { 2: (state) => state.steps.push('half') && state.missing.field } }),
    )
    const failure = /The upgrade to version 2 has failed: Cannot read properties of undefined/
    for (const use of [() => log.upgrade(), () => log.call('show'), () => log.snapshot, () => log.state])
      assert.throws(use, failure)
    log.replica.restore(Buffer.from(before))
    assert.deepEqual(log.state.steps, ['state 1'])
  })

  it('that return a new state fail, because it would be ignored', () => {
    const log = deployed(release(2, { old }, { upgrades: { 2: (state) => ({ ...state, bids: [] }) } }))
    assert.throws(() => log.upgrade(), /returns a new state, but must change the old one/)
  })
})

describe('the names of the commands', () => {
  it('decide alike on an instance that has a further command without a new version', () => {
    const [without, withIt] = [
      new Log(first),
      deployed(release(1, { old, added: (state) => state.steps.push('added') })),
    ]
    for (const log of [without, withIt]) assert.deepEqual(log.call('added'), { error: 'unknown-command' })
    assert.equal(withIt.snapshot, without.snapshot)
  })

  it('keep a timer from naming a command of a later version', () => {
    const log = deployed(
      release(2, {
        old,
        added() {},
        remind(_, __, { setTimer }) {
          setTimer('a', 5, this.added)
        },
      }),
    )
    assert.deepEqual(log.call('remind'), { error: 'command-failed' })
    assert.match(log.thrown[0], /version 1 has no command added/)
    log.upgrade()
    assert.equal(log.call('remind').error, undefined)
  })

  it('stop an instance of the same version that lacks one, in a replay and in a restore', () => {
    const lacks = /lacks the command old, which belongs to version 1/
    assert.throws(() => deployed(release(1, {})), lacks)
    assert.throws(() => new Log(release(1, {}), new Log(first).snapshot), lacks)
  })

  it('stop a later release only when the removed command comes, and before any change', () => {
    const log = deployed(release(2, {}))
    assert.throws(() => log.call('old'), /lacks the command old, which the log uses under version 1/)
    log.upgrade()
    assert.deepEqual(log.call('old'), { error: 'unknown-command' })
  })

  it('stop a later release at a timer with a removed command, unless its version has dropped the name', () => {
    const source = new Log(first)
    source.call('remind')
    const [early, late] = [new Log(release(2, {}), source.snapshot), new Log(release(2, {}), source.snapshot)]
    assert.throws(() => early.tick(10), /lacks the command old/)
    late.upgrade()
    late.tick(10)
    assert.deepEqual(late.thrown, ['reminder: version 2 has no such command'])
  })
})

it('an earlier release refuses the beginning and the snapshot of a later one, and keeps its state', () => {
  const later = new Log(release(5))
  assert.throws(() => new Log(first, empty).apply(beginOf(later.rules)), /has version 5, and this release knows only 1/)
  const log = new Log(first)
  assert.throws(() => log.replica.restore(Buffer.from(later.snapshot)), /has version 5/)
  assert.deepEqual(log.state.steps, ['state 1'])
})

it('a release stops at an upgrade of the log that it lacks', () => {
  const [withIt, without] = [release(2, { old }, { upgrades: { 2: upgrades[2] } }), release(2)]
  assert.throws(
    () => deployed(without).apply(upgradeOf(new Log(withIt).rules)),
    /lacks upgrade 2, which the log has run/,
  )
})

describe('the switch to atomic commands', () => {
  const half = { old: (state) => state.steps.push('half') && state.missing.field }
  const atomic = (version: number, more = {}) => release(version, half, { atomic: undefined, ...more })

  it('comes with the upgrade, and no later release or restore takes it back', () => {
    const log = deployed(atomic(2))
    assert.deepEqual(log.call('old'), { error: 'command-failed' })
    log.upgrade()
    const later = new Log(release(3, half), log.snapshot)
    later.upgrade()
    assert.deepEqual(later.call('old'), log.call('old'))
    assert.deepEqual(later.state.steps, ['state 1', 'half'])
  })

  it('hashes the state again after an upgrade, and cuts its links to constants', () => {
    const limits = Object.freeze({ daily: 1 })
    const commands = { ...half, raise: (state) => ++state.limits.daily }
    const next = release(2, commands, {
      atomic: true,
      upgrades: { 2: (state) => void Object.assign(state, { limits }) },
    })
    const log = new Log(next, new Log(atomic(1)).snapshot)
    assert.notEqual(log.tick().hash, log.upgrade().hash)
    assert.deepEqual(log.call('raise'), { value: 2, ...new Log(next, log.snapshot).tick() })
  })

  it('is rehearsed on a copy, which finds a forgotten version, a bad upgrade and a second reference', () => {
    const { replica, state } = new Log(first)
    const tryOut = (machine: object) => () => rehearse(new Log(machine).rules, replica.contents, 0)
    assert.throws(tryOut(atomic(1)), /Set `version: 2`.* or `atomic: false`/)
    assert.throws(
      tryOut(atomic(2, { upgrades: { 2: half.old } })),
      /version 2 has failed: Cannot read.*nothing has changed/,
    )
    tryOut(atomic(3, { upgrades }))()
    assert.deepEqual([state.steps, replica.contents.outboxes.size], [['state 1'], 0])
    state.again = state.steps
    assert.throws(tryOut(atomic(2)), /state.again is also in another place/)
  })
})

it('a rehearsal and testMachine refuse a release that lacks the command of a timer, unless it clears it', async (t) => {
  const log = new Log(first)
  const tryOut = (machine: object) => () => rehearse(new Log(machine).rules, log.replica.contents, 0)
  const lacks = /lacks the command old, which the timer 'reminder' will run/
  log.call('remind')
  tryOut(release(2))()
  tryOut(release(2, {}, { upgrades: { 2: (_, { clearTimer }) => clearTimer('reminder') } }))()
  assert.throws(tryOut(release(2, {})), lacks)
  assert.throws(tryOut(release(3, {}, { upgrades })), lacks)
  const directory = await mkdtemp(join(tmpdir(), 'raft-machine-'))
  t.after(() => rm(directory, { recursive: true }))
  await writeFile(join(directory, 'state'), log.snapshot)
  assert.throws(() => testMachine(release(2, {}), { from: join(directory, 'state') }), lacks)
  log.tick(10)
  tryOut(release(2, {}))()
})
