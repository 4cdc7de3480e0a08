// What commands and timers throw reaches the status, but no caller without a token.

import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { patiently, Stage } from '../../../../tools/cluster/machine/stage.ts'
import { failureOf } from '../../../../tools/cluster/refusals.ts'
import { notebook } from './notebook.ts'

let stage: Stage
let book: Awaited<ReturnType<typeof notebook.start>>

before(async () => {
  stage = await Stage.start()
  book = await stage.deploy('n1', notebook)
  await book.read(() => null, patiently)
})
after(() => stage.close())

describe('the error', () => {
  it('of a call over HTTP reaches onError and the status', async () => {
    const body = JSON.stringify({ call: 'fail', args: 'no ink' })
    const headers = { 'content-type': 'application/json' }
    const answer = await fetch(`${stage.placeOf().url}/v1/commands`, { method: 'POST', headers, body })
    const { index } = Object(await answer.json())
    await stage.reported(/no ink/)
    const { machine, members } = await stage.shows(
      'n1',
      'the error',
      ({ machine }) => machine?.failedCommands?.length === 1,
    )
    assert.deepEqual(machine?.failedCommands, [{ index, command: 'fail', message: 'no ink' }])
    assert.doesNotMatch(JSON.stringify(members), /failedCommands/)
  })

  it('of a call reaches its repeat with the same key', async () => {
    const call = () => failureOf(book.fail('no paper', { ...patiently, key: 'once' }))
    const [first, second] = [await call(), await call()]
    assert.deepEqual([second.committed, second.message], [first.committed, 'The command fail has failed: no paper'])
  })

  it('of a timer is a warning and a metric, and the node stays ready', async () => {
    await book.remind({ text: 'broken', afterMs: 0 }, patiently)
    assert.match((await stage.problem('n1', 'machine-timer-failed')).what, /the bell is broken/)
    assert.match(await stage.withoutToken('/metrics'), /^raft_sidecar_problem{name="machine-timer-failed".* 1$/m)
    assert.equal((await stage.client().ready()).ready, true)
  })

  it('is left out on STATUS_LISTEN', async () => {
    const status = await stage.withoutToken('/v1/status')
    assert.match(status, /machine-timer-failed/)
    assert.doesNotMatch(status, /no ink|no paper|the bell/)
  })
})
