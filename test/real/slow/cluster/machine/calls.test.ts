import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { freePorts } from '../../../../../scripts/harness/ports.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { deferred } from '../../../../../src/js/client/calls/waiting.ts'
import { atomicMark } from '../../../../../src/js/machine/log-commands.ts'
import { defineMachine } from '../../../../../src/js/machine/machine.ts'
import { Link, patiently, Stage } from '../../../../tools/cluster/machine/stage.ts'
import { failureOf } from '../../../../tools/cluster/refusals.ts'
import { notebook } from './notebook.ts'

let stage: Stage
let book: Awaited<ReturnType<typeof notebook.start>>

before(async () => {
  stage = await Stage.start()
  book = await stage.deploy('n1', notebook)
})
after(() => stage.close())

const countOf = (text: string) => book.read(({ notes }) => notes.filter((note) => note === text).length)

describe('a timer', () => {
  it('writes nothing to the log while it is distant', async () => {
    const dueMs = await book.remind({ text: 'distant', afterMs: 3_600_000 }, patiently)
    // The instance looks at a distant timer every five seconds.
    await until('six idle seconds', () => Date.now() > dueMs - 3_600_000 + 6000)
    assert.equal(await countOf('distant'), 0)
    assert.deepEqual(await stage.commands(), [
      {
        machine: 'begin',
        version: 1,
        names: ['note', 'remind', 'ring', 'post', 'fail', atomicMark],
        state: '{"notes":[]}',
      },
      { call: 'remind', args: { text: 'distant', afterMs: 3_600_000 } },
    ])
  })

  it('runs when it is due, without any call', async () => {
    await book.remind({ text: 'soon', afterMs: 200 })
    assert.deepEqual(await stage.jobs('rings', 1), ['soon'])
    assert.equal(await countOf('soon'), 1)
  })

  it('tells onError when its command throws', async () => {
    await book.remind({ text: 'broken', afterMs: 0 })
    const { cause } = await stage.reported(/^The command ring of the timer 'broken' has failed: the bell is broken/)
    assert.ok(cause instanceof RangeError)
  })

  it('has run before every read that begins after its time', async () => {
    for (let turn = 0; turn < 10; turn++) {
      const dueMs = await book.remind({ text: `read ${turn}`, afterMs: turn % 2 })
      await until(() => Date.now() >= dueMs)
      assert.equal(await countOf(`read ${turn}`), 1)
    }
  })
})

describe('a call', () => {
  it('rejects with the error of its command, while concurrent calls succeed', async () => {
    const [first, one, second, other, third] = await Promise.all([
      book.note('first'),
      failureOf(book.fail('one')),
      book.note('second'),
      failureOf(book.fail('other')),
      book.note('third'),
    ])
    assert.equal(new Set([first, second, third]).size, 3)
    assert.deepEqual(
      [one.code, one.outcome, one.message],
      ['command-failed', 'committed', 'The command fail has failed: one'],
    )
    assert.deepEqual([one.cause, other.cause], [new RangeError('one'), new RangeError('other')])
  })

  it('drops the changes, timers and jobs of a command that throws', async () => {
    assert.deepEqual([await countOf('before one'), await countOf('one')], [0, 0])
    await book.ring('last')
    const jobs = await stage.jobs('rings', 12)
    assert.deepEqual([jobs.length, jobs.at(-1)], [12, 'last'])
  })

  it('takes effect once for each key, also after a restart of the instance', async () => {
    const note = () => book.note('keyed', { key: 'request-1' })
    const results = await Promise.all([note(), note()])
    book = await stage.deploy('n1', notebook)
    assert.deepEqual(results, [await note(), await note()])
    assert.equal(await countOf('keyed'), 1)
  })

  it('rejects again when the key of a failed call is repeated', async () => {
    const fail = () => failureOf(book.fail('twice', { key: 'request-2' }))
    const [first, second] = [await fail(), await fail()]
    assert.deepEqual([first.code, second.code], ['command-failed', 'command-failed'])
    assert.deepEqual(second.committed, first.committed ?? assert.fail())
  })

  it('leaves the log unchanged when its arguments are not JSON', async () => {
    const calls = async () => (await stage.commands()).filter((command) => 'call' in Object(command))
    const earlier = await calls()
    for (const data of [new Map(), new Date(), 1n, Number.NaN, () => {}])
      await assert.rejects(book.post({ queue: 'never', jobs: [data] }), {
        name: 'TypeError',
        message: /^Cannot call post: args\.jobs\[0\] is .*, which (is not JSON|JSON would turn into a number)/,
      })
    assert.deepEqual(await calls(), earlier)
  })

  it('can come from another program, and a wrong one stops nothing', async () => {
    const resultOf = async (command: unknown) => {
      const { hash, ...result } = Object((await stage.client().propose(command)).result)
      assert.equal(typeof hash, 'number')
      return result
    }
    const length = await book.read(({ notes }) => notes.length)
    assert.deepEqual(await resultOf({ call: 'note', args: 'foreign' }), { value: length + 1 })
    assert.deepEqual(await resultOf({ call: 'ntoe' }), { error: 'unknown-command' })
    for (const wrong of [null, [], new Uint8Array([1]), { machine: 'upgrade', version: 9, names: [] }])
      assert.deepEqual(await resultOf(wrong), { error: 'invalid-command' })
    assert.equal(await book.note('afterwards'), length + 2)
  })
})

describe('close', () => {
  it('waits for the calls in progress, and refuses later ones', async () => {
    const link = new Link(/"slow"/)
    book = await stage.deploy('n1', notebook, { fetch: link.fetch })
    const slow = book.note('slow', patiently)
    await until(() => link.dropped.length > 0)
    const closed = book.close()
    assert.equal((await failureOf(book.note('late'))).code, 'client-closed')
    assert.equal((await failureOf(book.read(() => null))).code, 'client-closed')
    link.drops = null
    assert.ok((await slow) > 0)
    await closed
  })
})

describe('an integer of 64 bits', () => {
  it('keeps its digits in arguments, results, timers and jobs, unless the machine opts out', async (t) => {
    const own = await Stage.start(1)
    t.after(() => own.close())
    const ids = [2n ** 53n + 1n, 1.8e18]
    const machine = defineMachine({
      state: () => ({}),
      commands: {
        echo: (_, given: typeof ids) => given,
        later(_, given: typeof ids, { setTimer }) {
          setTimer('post', 0, this.post, given)
        },
        post: (_, given: typeof ids, { addJob }) => addJob('ids', given.map(String).concat(given[0] as never)),
      },
    })
    const instance = await own.deploy('n1', machine)
    assert.deepEqual(await instance.echo(ids, patiently), ids)
    await instance.later(ids, patiently)
    assert.deepEqual(await own.jobs('ids', 1), [[...ids.map(String), ids[0]]])

    // The replay must not meet the commands above, because it would give other results.
    await own.client().snapshot(patiently)
    const rounding = await own.deploy('n1', machine, { json: JSON })
    assert.deepEqual(await rounding.echo(ids, patiently), [2 ** 53, 1.8e18])
  })
})

describe('start', () => {
  it('says what to do when its port is taken', async () => {
    book = await stage.deploy('n1', notebook)
    await assert.rejects(notebook.start(stage.placeOf()), /EADDRINUSE.* The hooks need a port of their own/)
  })

  it('gives a call its whole time-out, also when the wait of the instance for its state has failed', async () => {
    const [hasAsked, mayFail] = [deferred(), deferred()]
    let requests = 0
    book = await stage.deploy('n1', notebook, {
      fetch: async (url, init) => {
        if (requests++ > 0) return await fetch(url, init)
        hasAsked.resolve()
        await mayFail.promise
        // This ends the first wait at once, as 30 seconds without a leader would.
        const problem = { code: 'no-leader', detail: 'There is no leader', status: 503 }
        return Response.json(problem, { status: 503, headers: { 'retry-after': '60' } })
      },
    })
    await hasAsked.promise
    const patient = book.note('patient', patiently)
    mayFail.resolve()
    assert.ok((await patient) > 0)
  })

  it('explains a node without APP_URL, and does not fill its log', async (t) => {
    const bare = await Stage.start(1, { APP_URL: '' })
    t.after(() => bare.close())
    const [port = 0] = await freePorts(1)
    const lonely = await bare.deploy('n1', notebook, { port })
    await bare.reported(/Set its APP_URL/)
    const earlier = await bare.commands()
    for (const call of [() => lonely.note('lost'), () => lonely.read(() => null), () => lonely.note('lost')]) {
      const { code, outcome, message } = await failureOf(call())
      assert.deepEqual([code, outcome], ['no-delivery', 'not_applied'])
      assert.match(message, /Set its APP_URL/)
    }
    assert.deepEqual(await bare.commands(), earlier)
  })
})
