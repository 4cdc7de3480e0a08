// What an operator sees when something is wrong, on real nodes. The test prints the screen of `raft-sidecar status` for
// each state.

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { ClusterProcesses, type SidecarProcess } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { command } from '../../../tools/cluster/command.ts'
import { startHooked } from '../../../tools/cluster/hooked-application.ts'
import { openBrowser, skip } from '../../../tools/dashboard/browser.ts'
import { LoopDisk, whyNoLoopDisk } from '../../../tools/storage/disk/loop-device.ts'
import { soakTest } from '../../../tools/variants.ts'

/** Waits until the screen shows this text, prints the screen, and returns the exit code. */
async function shows(t: TestContext, sidecar: SidecarProcess, text: string): Promise<number> {
  const { out, exitCode } = await until(`the status of ${sidecar.id} to show "${text}"`, async () => {
    // A request costs less than a process of the command line.
    const response = await fetch(`${sidecar.apiUrl}/v1/status`)
    if (!(await response.text()).includes(text)) return null
    const printed = await command(sidecar, 'status')
    return printed.out.replace(/\s+/g, ' ').includes(text) ? printed : null
  })
  t.diagnostic(`${sidecar.id}$ raft-sidecar status\n${out}`)
  for (const line of out.split('\n')) assert.ok(line.length <= 80, line)
  return exitCode
}

test('the status of three nodes names what is wrong', async (t) => {
  const cluster = await startHooked()
  t.after(() => cluster.close())
  const { processes } = cluster
  let [leader, other, third] = await cluster.ranked()

  await t.test('a healthy cluster has no problem', async (t) => {
    assert.equal(await shows(t, third.sidecar, 'All is well'), 0)
  })

  await t.test('an application hangs, and every node says so', async (t) => {
    const release = third.application.hold()
    const proposed = leader.client.propose({ any: 'command' })
    assert.equal(await shows(t, third.sidecar, 'The application does not answer. Delivery stops at command'), 1)
    assert.equal(await shows(t, other.sidecar, `The application of ${third.id} does not answer.`), 0)
    release()
    await proposed
    await shows(t, third.sidecar, 'All is well')
  })

  await t.test('a follower hangs, and the other follower says so although the connection is open', async (t) => {
    processes.signal(third.id, 'SIGSTOP')
    const status = await until('the other follower to miss it', async () => {
      const status = await processes.status(other.id)
      return status?.members.some(({ reachable }) => !reachable) ? status : null
    })
    assert.match(status.diagnosis, new RegExp(`^${other.id} does not reach ${third.id}\\.`))
    processes.signal(third.id, 'SIGCONT')
    await shows(t, other.sidecar, 'All is well')
  })

  await t.test('the page shows that the leader was killed, and which node leads now', { skip }, async (t) => {
    const browser = await openBrowser()
    t.after(() => browser.close())
    const page = await browser.newPage()
    // A busy machine may have caused an election since the start.
    ;[leader, other, third] = await cluster.ranked()
    await page.goto(`${other.sidecar.apiUrl}/#/cluster`)
    const row = (id: string) => page.locator('tbody tr', { hasText: id })
    await row(leader.id).getByText('leader for').waitFor()
    const killedMs = performance.now()
    await processes.kill(leader.id)
    await row(leader.id).getByText('not reachable').waitFor()
    t.diagnostic(`the page shows the loss after ${Math.round(performance.now() - killedMs)} ms`)
    await page.getByText('leader for').waitFor()
    t.diagnostic(`the page shows the new leader after ${Math.round(performance.now() - killedMs)} ms`)
    await page.getByText(new RegExp(`n\\d leads in term \\d+: the connection to ${leader.id} was lost`)).waitFor()
  })

  await t.test('a node is down, and the others name it', async (t) => {
    await processes.kill(leader.id)
    processes.start(leader.id)
    await shows(t, other.sidecar, 'All is well')
    await processes.kill(third.id)
    assert.equal(await shows(t, other.sidecar, `${other.id} does not reach ${third.id}. The cluster continues`), 0)
  })

  await t.test('a majority is down, and the last node says that writes fail', async (t) => {
    await processes.kill(leader.id)
    assert.equal(await shows(t, other.sidecar, `cannot be reached. ${other.id} reaches 1 of 3 voters`), 1)
  })
})

soakTest('the status warns before the disk is full', { skip: whyNoLoopDisk() }, async (t) => {
  const disk = await LoopDisk.make(t, 64)
  const cluster = await ClusterProcesses.start({ size: 1, env: () => ({ DATA_DIR: `${disk.path}/data` }) })
  t.after(() => cluster.close())
  const node = await cluster.leader()
  await disk.fill(5 * 1024 * 1024)
  assert.equal(await shows(t, node, 'The disk of n1 is nearly full.'), 0)
  await disk.empty()
  await shows(t, node, 'All is well')
})
