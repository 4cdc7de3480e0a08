// `watch`, and the processes that the node does not deliver to.

import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { compileText } from '../../../../../scripts/build/compile.ts'
import { appSecret } from '../../../../../scripts/harness/app-secret.ts'
import { Subprocess } from '../../../../../scripts/harness/subprocess.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { defineMachine } from '../../../../../src/js/machine/machine.ts'
import { patiently, Stage } from '../../../../tools/cluster/machine/stage.ts'
import { failureOf } from '../../../../tools/cluster/refusals.ts'
import { notebook } from './notebook.ts'

let stage: Stage
let book: Awaited<ReturnType<typeof notebook.start>>

before(async () => {
  stage = await Stage.start(2)
  book = await stage.deploy('n1', notebook)
  await book.note('a', patiently)
})
after(() => stage.close())

const lastNote = ({ notes }: { readonly notes: readonly string[] }) => notes.at(-1)

describe('watch', () => {
  it('gives a slow reader the newest value, and no value twice', async () => {
    const values = book.watch(lastNote)
    assert.equal((await values.next()).value, 'a')
    for (const text of ['b', 'c']) await book.note(text, patiently)
    assert.equal((await values.next()).value, 'c')
    const next = values.next()
    for (const text of ['c', 'd']) await book.note(text, patiently)
    assert.equal((await next).value, 'd')
  })

  it('yields the state that a repair restores', async () => {
    const other = await stage.deploy('n2', notebook)
    await other.read(({ notes }) => Reflect.set(notes, notes.length, 'wrong'), patiently)
    const values = other.watch(lastNote)
    assert.equal((await values.next()).value, 'wrong')
    const next = values.next()
    await stage.shows('n2', 'both instances', ({ members }) =>
      members.every(({ report }) => report?.application?.blocked === null),
    )
    await stage.client('n2').repair('n2', { from: 'n1', timeoutMs: 60_000 })
    assert.equal((await next).value, 'd')
  })

  it('ends with its signal, and when the instance closes', async () => {
    const other = await stage.deploy('n2', notebook)
    await other.read(lastNote, patiently)
    const controller = new AbortController()
    for (const [values, end] of [
      [other.watch(lastNote, { signal: controller.signal }), () => controller.abort()],
      [other.watch(lastNote), () => other.close()],
    ] as const) {
      assert.equal((await values.next()).value, 'd')
      const next = values.next()
      await end()
      assert.equal((await next).done, true)
    }
  })

  it('leaves its name to a command', async (t) => {
    const cinema = await Stage.start()
    t.after(() => cinema.close())
    const machine = defineMachine({ state: () => ({}), commands: { watch: (_, film: string) => `Enjoy ${film}` } })
    assert.equal(await (await cinema.deploy('n1', machine)).watch('Up', patiently), 'Enjoy Up')
  })
})

describe('a further process', () => {
  it('calls commands through connect, and gets their errors', async (t) => {
    const connection = notebook.connect({ url: stage.placeOf().url })
    t.after(() => connection.close())
    assert.equal(
      await connection.note('e', patiently),
      await book.read(({ notes }) => notes.indexOf('d') + 2, patiently),
    )
    const { code, message } = await failureOf(connection.fail('no ink', patiently))
    assert.deepEqual([code, message], ['command-failed', 'The command fail has failed: no ink'])
  })

  it('cannot start the machine under node:cluster, and is told to connect', async (t) => {
    const { url, port } = stage.placeOf('n2')
    const program = await compileText('machine-two-workers', "import './test/real/slow/cluster/machine/two-workers.ts'")
    const primary = new Subprocess('the primary')
    t.after(() => primary.stop())
    primary.run([process.execPath, program], {
      env: { RAFT_SIDECAR_URL: url, RAFT_APP_URL: `http://127.0.0.1:${port}/raft`, APP_SECRET: appSecret },
    })
    await until(() => primary.log.join('').includes('second:'))
    assert.match(primary.log.join(''), /first: started.*second: .*definition\.connect\(\)/s)
  })
})

describe('read with the address of another node', () => {
  it('rejects instead of giving an old state', async (t) => {
    const three = await Stage.start(3)
    t.after(() => three.close())
    const first = await three.deploy('n1', notebook)
    await first.note('old', patiently)
    const misled = await three.deploy('n3', notebook, { url: three.placeOf('n1').url })
    await three.client('n3').barrier(patiently)
    assert.equal(await misled.read(lastNote, patiently), 'old')
    await three.processes.kill('n3', 'SIGTERM')
    await first.note('new', patiently)
    // On a busy machine, the barrier itself may time out.
    await until(async () =>
      /Give the address of the node/.test((await failureOf(misled.read(lastNote, { timeoutMs: 1000 }))).message),
    )
  })
})
