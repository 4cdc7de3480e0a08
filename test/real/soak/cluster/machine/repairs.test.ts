// An instance with other jobs has moved the mark of an outbox. After its repair, no job is lost or added twice.

import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { defineMachine } from '../../../../../src/js/machine/machine.ts'
import { patiently, Stage } from '../../../../tools/cluster/machine/stage.ts'

let stage: Stage

before(async () => {
  stage = await Stage.start(3)
})
after(() => stage.close())

function mailer(textOf: (text: string) => string) {
  return defineMachine({
    state: () => ({}),
    commands: { mail: (_, text: string, { addJob }) => void addJob('mails', textOf(text)) },
  })
}

const right = mailer((text) => text)
const mail = (text: string) =>
  stage.client('n2').propose({ call: 'mail', args: text }, { ...patiently, wait: 'committed' })

/** Only n1 has an instance, so no comparison can stop it before it has moved the job. */
async function mailThroughFirst(text: string, total: number): Promise<number> {
  for (const id of ['n2', 'n3']) await stage.stop(id)
  const { index } = await mail(text)
  await stage.jobs('mails', total)
  return index
}

async function startOthers(): Promise<void> {
  for (const id of ['n2', 'n3']) await (await stage.deploy(id, right)).read(() => null, patiently)
}

describe('an outbox whose mark does not fit', () => {
  it('is one warning for the cluster, until the instance that wrote the mark is repaired', async () => {
    const odd = await stage.deploy(
      'n1',
      mailer((text) => text.replace('Hello', 'Hi')),
    )
    await odd.read(() => null, patiently)
    await mailThroughFirst('Hello', 1)
    await startOthers()
    await stage.problem('n1', 'instance-set-aside')
    await mail('second')
    const { what, next, member } = await stage.problem('n1', 'outbox-stuck')
    assert.deepEqual([what, member], ['2 jobs are stuck in the outbox for the queue mails.', null])
    assert.match(next ?? '', /raft-sidecar set machine\/outbox\/mails '{"count":0,"hash":0}'$/)

    await stage.client('n2').repair('n1', { timeoutMs: 60_000 })
    assert.deepEqual(await stage.jobs('mails', 2), ['Hi', 'second'])
    await stage.allShow('no stuck outbox', ({ problems }) => problems.every(({ name }) => name !== 'outbox-stuck'))
  })

  it('continues after a forced skip and a repair', async () => {
    const index = await mailThroughFirst('skipped', 3)
    await stage.client('n2').skip(index, { force: true, timeoutMs: 60_000 })
    await startOthers()
    await mail('third')
    await stage.client('n2').repair('n1', { from: 'n2', timeoutMs: 60_000 })
    await mail('last')
    assert.deepEqual((await stage.jobs('mails', 5)).slice(2), ['skipped', 'third', 'last'])
    await stage.agrees()
  })
})
