// A real cluster prints what operate/troubleshooting.md shows, and the page's commands for a poison command repair it.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { ClusterProcesses, patientElections } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { packageDirectory, version } from '../../../../src/common/package.ts'
import { runAt } from '../../../tools/cli/command-line.ts'
import { examplesOf } from '../../../tools/cluster/manual-examples.ts'
import { assertAsShown, isAsShown } from '../../../tools/cluster/shown-output.ts'

const page = 'docs/operate/troubleshooting.md'

/** The start of `status` and of `why` while every listener fails at one command. */
const poisoned = `Cluster orders accepts writes.

WARNING   The listener gets no commands: The application answered 500 "price is
          missing". Delivery stops at command 18129216111906. n2 and n3 have the
          same problem. \`raft-sidecar deliveries\` on its machine shows the
          command and the answer. If that command is the cause, fix the
          listener, or drop the command permanently with
          \`raft-sidecar skip 18129216111906\`. (For 11s.)`

const poisonedStatus = `${poisoned}
          For details and the manual, run \`raft-sidecar why\`.

MEMBER  ROLE      FOR  LOG LACKS  FREE DISK  APP             RELEASE  NODE.JS
n1      leader    15s  nothing    70 GiB     listener FAILS  ${version}   26.15.1
n2      follower  16s  nothing    70 GiB     listener FAILS  ${version}   26.15.1
n3      follower  16s  nothing    70 GiB     listener FAILS  ${version}   26.15.1
...
`

const poisonedWhy = `${poisoned}
          See /usr/lib/raft-sidecar/docs/reference/problems.md#listener-failing
...
`

/** Takes out what depends on this machine, and where the lines of a message break. */
function steady(output: string): string {
  return output
    .replaceAll(packageDirectory, '/usr/lib/raft-sidecar')
    .replace(/\n {10}/g, ' ')
    .replace(/ \d+\.\d+\.\d+$/gm, ' RELEASE')
    .replace(/\b\d+m( \d+s)?\b/g, '1s')
    .replaceAll(' TiB', ' GiB')
}

test('status and why name a poison command, and the commands of the page get a listener past it', async (t) => {
  const taken: unknown[] = []
  const listener = createServer(async (request, response) => {
    // The end of the test kills the nodes, which may cut a request off.
    const body = await text(request).catch(() => null)
    if (body === null) return
    const commands: { command: unknown }[] = JSON.parse(body).commands
    const isPoison = commands.some(({ command }) => command === 'poison')
    if (!isPoison) taken.push(...commands.map(({ command }) => command))
    response.writeHead(isPoison ? 500 : 204).end(isPoison ? 'price is missing' : undefined)
  })
  await once(listener.listen(0, '127.0.0.1'), 'listening')
  const APP_WEBHOOK_URL = `http://127.0.0.1:${(listener.address() as AddressInfo).port}/`
  const env = () => ({ ...patientElections, CLUSTER: 'orders', APP_WEBHOOK_URL })
  const cluster = await ClusterProcesses.start({ size: 3, env })
  t.after(() => cluster.close().finally(() => listener.close()))
  await cluster.serve()
  const { apiUrl } = cluster.get('n1')
  const wordsOf = (line: string) => line.replace(/^sudo raft-sidecar | --instance orders/g, '').split(' ')
  async function assertShows(code: string, output: string): Promise<void> {
    const shown = steady(output)
    let printed = ''
    await until(async () => {
      const leader = await cluster.leader()
      if (leader.id !== 'n1') await runAt(leader.apiUrl, ['transfer', 'n1'])
      printed = steady((await runAt(apiUrl, wordsOf(code.trim()))).stdout)
      return isAsShown(printed, shown)
    }).catch(() => assertAsShown(printed, shown))
  }
  async function propose(command: string): Promise<string> {
    const words = ['propose', `"${command}"`, '--key', command, '--wait', 'committed']
    return await until(async () => /index (\d+)/.exec((await runAt(apiUrl, words)).stdout)?.[1])
  }

  await propose('first')
  const healthy = examplesOf(page).find(({ output }) => output !== null) ?? assert.fail()
  await assertShows(healthy.code, String(healthy.output))
  const index = await propose('poison')
  await assertShows('status', poisonedStatus)
  await assertShows('why', poisonedWhy)

  await propose('later')
  const section = readFileSync(page, 'utf8')
    .split('\n## ')
    .find((part) => part.startsWith('A poison command'))
  const [look = '', skip = ''] = section?.match(/sudo raft-sidecar (deliveries|skip) [^`]*/g) ?? []
  assert.match((await runAt(apiUrl, wordsOf(look.replace('INDEX', index)))).stdout, /price is missing/)
  await until(async () => (await runAt(apiUrl, wordsOf(skip.replace('INDEX', index)))).exitCode === 0)
  await until('every listener to go on', () => taken.filter((command) => command === 'later').length >= 3)
  await until(async () => (await cluster.status('n1'))?.problems.length === 0)
})
