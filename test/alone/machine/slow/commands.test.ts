// The rules for commands, timers and the outbox, on a replica without a node.
// atomic.test.ts covers what differs for atomic commands.

import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { jobTextOf } from '../../../../src/js/machine/job-text.ts'
import { defineMachine } from '../../../../src/js/machine/machine.ts'
import { transactionOf } from '../../../../src/server/api/store/transaction-body.ts'
import { fc } from '../../../tools/fast-check.ts'
import { Log } from '../log.ts'

const machine = defineMachine({
  atomic: false,
  state: () => ({ notes: [] }),
  commands: {
    note(state, text, { now }) {
      state.notes.push(`${text}@${now - 1_000_000}`)
      return state.notes
    },
    later(_, { name, when, text }, { setTimer }) {
      setTimer(name, typeof when === 'object' ? new Date(when.at) : when, this.note, text ?? name)
    },
    cancel: (_, name, { clearTimer }) => clearTimer(name),
    again(state, _, { setTimer }) {
      state.notes.push('again')
      setTimer('again', 0, this.again)
    },
    mail(_, { queue = 'mails', data, count = 1, options }, { addJob }) {
      for (let at = 0; at < count; at++) addJob(queue, data, options)
    },
    fail(state, _, { setTimer, clearTimer, addJob }) {
      state.notes.push('before the throw')
      setTimer('dropped', 0, this.note, 'dropped')
      clearTimer('kept')
      addJob('mails', 'dropped')
      throw new Error('no such seat')
    },
    failLater(_, __, { setTimer }) {
      setTimer('failing', 5, this.fail)
    },
    draw: (_, count, { random }) => Array.from({ length: count }, random),
  },
})

/** A machine with one command. */
function logOf(run: (state: object, args: unknown, context: never) => unknown): Log {
  return new Log(defineMachine({ atomic: false, state: () => ({}), commands: { run } }))
}

describe('a command', () => {
  it('has the result that it had when it returned, although the result is a part of the state', () => {
    const log = new Log(machine)
    assert.deepEqual([log.call('note', 'a'), log.call('note', 'b')], [{ value: ['a@0'] }, { value: ['a@0', 'b@0'] }])
  })

  it('that throws keeps its changes, drops its timers and jobs, and has a result without the text of the error', () => {
    const log = new Log(machine)
    log.call('later', { name: 'kept', when: 10 })
    assert.deepEqual(log.call('fail'), { error: 'command-failed' })
    log.tick(10)
    assert.deepEqual([log.state.notes, log.jobs('mails')], [['before the throw', 'kept@10'], []])
    assert.deepEqual(log.thrown, ['fail: no such seat'])
  })

  it('fails when its result is not JSON, or a promise', () => {
    for (const [result, message] of [
      [{ seats: [new Map()] }, /result\.seats\[0\] is an instance of Map, which is not JSON/],
      [Number.NaN, /result is NaN/],
      [[undefined], /result\[0\] is undefined/],
      [5n, /result is a bigint/],
      [Promise.resolve(), /must not return a promise/],
    ]) {
      const log = logOf(() => result)
      assert.deepEqual(log.call('run'), { error: 'command-failed' })
      assert.match(log.thrown[0], message)
    }
  })

  it('cannot use its context after it has ended', () => {
    const contexts = []
    logOf((_, __, context) => void contexts.push(context)).call('run')
    for (const name of ['random', 'setTimer', 'clearTimer', 'addJob'])
      assert.throws(() => contexts[0][name]('a'), /after the command \w+ has ended/)
  })

  it('has a result that covers its timers and jobs, so that the sidecars compare them', () => {
    const effects = [
      ['later', { name: 'a', when: 10 }],
      ['later', { name: 'a', when: 11 }],
      ['later', { name: 'a', when: 10, text: 'other' }],
      ['cancel', 'a'],
      ['mail', { data: 1 }],
      ['mail', { data: 2 }],
      ['mail', { data: 1, options: { priority: 1 } }],
    ].map(([name, args]) => new Log(machine).call(name, args).effects)
    assert.equal(new Set([undefined, ...effects]).size, 8)
  })

  it('draws numbers that are spread evenly, never repeat at one timestamp, and continue after a restore', () => {
    const log = new Log(machine)
    const drawn = log.call('draw', 4000).value
    const quarters = [0, 1, 2, 3].map((quarter) => drawn.filter((each) => Math.floor(each * 4) === quarter).length)
    assert.ok(
      quarters.every((count) => count > 900 && count < 1100),
      String(quarters),
    )
    const restored = new Log(machine, log.snapshot)
    const next = log.call('draw', 1)
    assert.deepEqual(restored.call('draw', 1), next)
    assert.equal(new Set([...drawn, ...next.value]).size, 4001)
    const later = new Log(machine)
    later.nowMs++
    assert.notEqual(later.call('draw', 1).value[0], drawn[0])
  })

  it('from another program changes nothing and stops nothing, whatever it holds', async () => {
    const log = new Log(machine)
    log.call('mail', { data: 1 })
    const before = log.snapshot
    const field = fc.oneof(fc.jsonValue(), fc.constantFrom('mails', 'toString', '__proto__', 2, ['note'], { count: 1 }))
    const machineField = fc.constantFrom('begin', 'upgrade', 'moved', 'tick', 'other', undefined)
    const fields = {
      machine: machineField,
      call: field,
      version: field,
      names: field,
      state: field,
      queue: field,
      mark: field,
    }
    await fc.assert(
      fc.property(fc.oneof(fc.jsonValue(), fc.record(fields)), (command) => {
        assert.equal(log.apply(command).value, undefined)
        assert.equal(log.snapshot, before)
      }),
      { numRuns: 2000 },
    )
  })
})

describe('timers', () => {
  it('run before the first command at or after their time, by time, and then in the order of setting', () => {
    const log = new Log(machine)
    for (const [name, when] of Object.entries({ c: '1s', b: 20, z: 10, a: 20, never: '1h' }))
      log.call('later', { name, when })
    assert.deepEqual(log.tick(9), {})
    log.nowMs += 991
    assert.deepEqual(log.call('note', 'call').value, ['z@1000', 'b@1000', 'a@1000', 'c@1000', 'call@1000'])
    assert.deepEqual(log.tick(1), {})
  })

  it('keep their order through a snapshot, also after one was replaced', () => {
    const log = new Log(machine)
    for (const name of ['a', 'b', 'c', 'a']) log.call('later', { name, when: 10 })
    const restored = new Log(machine, log.snapshot)
    assert.deepEqual(restored.tick(10), log.tick(10))
    assert.deepEqual(restored.state.notes, ['b@10', 'c@10', 'a@10'])
  })

  it('are replaced and cleared by name', () => {
    const log = new Log(machine)
    for (const args of [
      { name: 'a', when: 5 },
      { name: 'a', when: 50, text: 'second' },
      { name: 'b', when: 5 },
    ])
      log.call('later', args)
    log.call('cancel', 'b')
    log.call('cancel', 'unknown')
    log.tick(10)
    log.tick(40)
    assert.deepEqual(log.state.notes, ['second@50'])
  })

  it('that are set during a command are due after it, also at a date that has passed', () => {
    const log = new Log(machine)
    log.call('again')
    log.call('later', { name: 'past', when: { at: 5 } })
    assert.deepEqual(log.state.notes, ['again', 'again'])
    log.tick()
    assert.deepEqual(log.state.notes, ['again', 'again', 'again', 'past@0'])
  })

  it('that throw run once, are reported, and do not fail the command after them', () => {
    const log = new Log(machine)
    log.call('failLater')
    log.nowMs += 5
    assert.deepEqual(log.call('note', 'call').value, ['before the throw', 'call@5'])
    log.tick(5)
    assert.deepEqual(log.thrown, ['failing: no such seat'])
  })

  it('have results that the next command covers', () => {
    const [one, other] = ['one', 'other'].map((first) => {
      const log = new Log(machine)
      log.call('note', first)
      log.call('later', { name: 'a', when: 5 })
      return log.tick(5)
    })
    assert.notEqual(one.effects, other.effects)
    assert.equal(one.timer, 'a')
  })

  it('are refused with the cause when their name, time, command or arguments are wrong', () => {
    for (const [given, message] of [
      [(run) => [7, 5, run], /give a text as its name/],
      [(run) => ['a', 'soon', run], /Cannot set the timer 'a' for 'soon'/],
      [(run) => ['a', Number.NaN, run], /for NaN/],
      [(run) => ['a', Date.now() + 1000, run], /give a duration, or a time as new Date/],
      [(run) => ['a', '2030-01-01T00:00:00Z', run], /give a duration, or a time as new Date/],
      [(run) => ['a', new Date(''), run], /its time is not valid/],
      [() => ['a', 5, () => {}], /give a command of this machine/],
      [(run) => ['a', 5, run, { at: new Date(0) }], /args\.at is an instance of Date/],
    ]) {
      const log = logOf(function run(_, __, { setTimer }) {
        setTimer(...given(run))
      })
      log.call('run')
      assert.match(log.thrown[0], message)
    }
  })
})

describe('an outbox', () => {
  const markAfter = (log: Log, count: number) => ({
    count,
    hash: log.replica.contents.outboxes.get('mails').jobs[count - 1].hash,
  })

  it('is emptied up to a mark of its own, and by no other', () => {
    const [log, other] = [
      [1, 2, 3],
      [0, 2, 3],
    ].map((all) => {
      const each = new Log(machine)
      for (const data of all) each.call('mail', { data })
      return each
    })
    const [first, second] = [markAfter(log, 1), markAfter(log, 2)]
    const moved = (mark: object, id = 'a') => log.apply({ machine: 'moved', queue: 'mails', id, mark })
    log.apply({ machine: 'moving', queue: 'mails', id: 'a' })
    moved(second, 'from before a restore')
    assert.deepEqual(
      [moved(markAfter(other, 2)), moved({ ...second, count: 4 })],
      Array(2).fill({ error: 'mark-differs' }),
    )
    assert.equal(log.jobs('mails').length, 3)
    assert.deepEqual([moved(second), moved(first), moved(second)], [{}, {}, {}])
    assert.deepEqual(log.jobs('mails'), [{ addJob: 'mails', data: 3 }])
    assert.deepEqual(markAfter(new Log(machine, log.snapshot), 1), markAfter(log, 1))
  })

  it('counts a delay from the command', () => {
    const log = new Log(machine)
    log.call('mail', { options: { delay: '2s', id: 7 } })
    assert.deepEqual(log.jobs('mails'), [{ addJob: 'mails', data: null, at: '1970-01-01T00:16:42.000Z', id: '7' }])
  })

  it('refuses a job above 256 KiB, the job 100,001 and the byte beyond 64 MiB, while other queues have room', () => {
    const log = new Log(machine)
    log.call('mail', { data: 'é'.repeat(128 * 1024) })
    log.call('mail', { count: 100_001 })
    log.call('mail', { count: 100_000 })
    log.call('mail', {})
    log.call('mail', { queue: 'large', count: 256, data: 'x'.repeat(256 * 1024 - 28) })
    log.call('mail', { queue: 'large' })
    const causes = log.thrown.map((text) => /limit is 256 KiB|\w+: its outbox is full/.exec(text)?.[0])
    assert.deepEqual(causes, [
      'limit is 256 KiB',
      ...['mails', 'mails', 'large'].map((queue) => `${queue}: its outbox is full`),
    ])
    assert.deepEqual([log.jobs('mails').length, log.jobs('large').length], [100_000, 256])
  })

  it('takes only jobs that the sidecar takes, because any other would block it', async () => {
    const odd = fc.constantFrom(
      '',
      '.',
      '..',
      'a\r',
      '\uFEFFa',
      '\uD800',
      'finish',
      'x'.repeat(201),
      '0',
      '5s',
      '9999d',
      0,
      -1,
      1.5,
      1e7,
      1e8,
      1e21,
      null,
      true,
    )
    const value = fc.oneof(odd, fc.string({ unit: 'binary', maxLength: 3 }), fc.nat(), fc.date())
    const names = 'id name group unique priority attempts delay at minBackoff maxBackoff maxRun keep meta'.split(' ')
    const options = fc.dictionary(fc.constantFrom(...names), value, { maxKeys: 2 })
    let taken = 0
    await fc.assert(
      fc.property(
        fc.oneof(fc.constant('mails'), fc.constant('a.b'), value),
        fc.jsonValue(),
        options,
        (queue, data, given) => {
          let text: string
          try {
            text = jobTextOf(queue, data, given, 1_000_000)
          } catch (error) {
            return assert.match(error.message, /^Cannot (add|set|call)/)
          }
          taken++
          transactionOf(Buffer.from(`{"then":[${text}]}`), 'The job')
        },
      ),
      { numRuns: 5000 },
    )
    assert.ok(taken > 500, `only ${taken} jobs were valid`)
  })
})
