import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import { defineMachine } from '../../../../../src/js/machine/machine.ts'
import { Link, patiently, Stage } from '../../../../tools/cluster/machine/stage.ts'
import { failureOf } from '../../../../tools/cluster/refusals.ts'
import { notebook } from './notebook.ts'

let stage: Stage

describe('three instances', () => {
  before(async () => {
    stage = await Stage.start(3)
  })
  after(() => stage.close())

  it('read every call that another instance has finished', async () => {
    const books = await Promise.all(stage.ids.map((id) => stage.deploy(id, notebook)))
    for (const writer of [...books, ...books, ...books]) {
      const length = await writer.note('note', patiently)
      const lengths = await Promise.all(books.map((book) => book.read(({ notes }) => notes.length, patiently)))
      assert.deepEqual(lengths, [length, length, length])
    }
  })

  it('run a due timer for a read, although the instance of the leader is stopped', async () => {
    const { id: leader } = await stage.processes.leader()
    await stage.stop(leader)
    const book = await stage.deploy(stage.ids.find((id) => id !== leader) ?? '', notebook)
    const dueMs = await book.remind({ text: 'read', afterMs: 50 }, patiently)
    await until(() => Date.now() >= dueMs)
    assert.equal(await book.read(({ notes }) => notes.at(-1), patiently), 'read')
  })

  it('take over timers and jobs from an instance of the leader that applies commands, but does no work', async () => {
    const { id: leader } = await stage.processes.leader()
    const link = new Link(/"tick"|"moved"|machine\/outbox/)
    await stage.jobs('rings', 1)
    const stuck = await stage.deploy(leader, notebook, { fetch: link.fetch })
    await stuck.remind({ text: 'taken over', afterMs: 50 }, patiently)
    assert.deepEqual(await stage.jobs('rings', 2), ['read', 'taken over'])
    await stage.agrees()
  })
})

function lottery(draw: (random: () => number) => number) {
  return defineMachine({
    // The result of an atomic command would also show the difference of the state.
    atomic: false,
    state: () => ({ tickets: new Map<string, number>() }),
    commands: {
      buy(state, user: string, { random, addJob }) {
        const ticket = draw(random)
        state.tickets.set(user, ticket)
        addJob('tickets', ticket)
        return 'bought'
      },
    },
  })
}

describe('an instance that uses Math.random()', () => {
  before(async () => {
    stage = await Stage.start(3)
  })
  after(() => stage.close())

  it('is set aside although only its job differs, and repair gives it the state of the others', async () => {
    let isFixed = false
    const right = lottery((random) => random())
    const first = await stage.deploy('n1', right)
    await stage.deploy('n2', right)
    // A job of the odd instance could reach the queue before the finding, if it came to lead.
    const link = new Link(/machine\/outbox/)
    const wrong = lottery((random) => (isFixed ? random() : Math.random()))
    const odd = await stage.deploy('n3', wrong, { fetch: link.fetch })
    await odd.read(() => null, patiently)
    await first.buy('ada', patiently)
    await stage.shows('n3', 'the finding', ({ problems }) => problems.some(({ name }) => name === 'instance-set-aside'))
    assert.equal((await failureOf(odd.buy('bob'))).code, 'set-aside')
    assert.equal((await failureOf(odd.read(() => null))).code, 'set-aside')

    isFixed = true
    await stage.shows('n1', 'another leader', ({ leader }) => leader !== null && leader.id !== 'n3')
    await stage.client().repair('n3', { timeoutMs: 60_000 })
    await stage.shows(
      'n3',
      'the repair',
      ({ machine }) => machine?.repairs[0]?.state === 'done' && machine.findings.length === 0,
    )
    link.drops = null
    await odd.buy('bob', patiently)
    const tickets = await odd.read((state) => [...state.tickets.values()], patiently)
    assert.deepEqual(await stage.jobs('tickets', 2), tickets)
    await stage.agrees()
  })
})
