// The example in seats/: its rules without a node, and three instances under `raft-sidecar dev`.

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { test } from 'node:test'
import { project, sidecarProgram } from '../../../../scripts/build/compile.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { createClient } from '../../../../src/js/client/client.ts'
import type { Machine } from '../../../../src/js/machine/machine.ts'
import { testMachine } from '../../../../src/js/testing/testing.ts'

type Booking = { readonly seat: string; readonly user: string }
type Seats = Machine<
  { readonly seats: Map<string, unknown> },
  { hold(state: never, args: Booking & { seconds: number }): string; pay(state: never, args: Booking): string }
>

/** The example imports the package by its name, which resolves only from the example's own folder. */
async function startRules() {
  const { seats }: { seats: Seats } = await import(new URL('../../../apps/seats/seats.mjs', import.meta.url).href)
  return testMachine(seats)
}

const ada = { seat: 'A1', user: 'ada' }
const bob = { seat: 'A1', user: 'bob' }

test('a hold keeps other users away until it expires', async () => {
  const booking = await startRules()
  assert.equal(await booking.hold({ ...ada, seconds: 20 }), 'held')
  await booking.skipTime(19_999)
  assert.deepEqual([await booking.hold({ ...bob, seconds: 20 }), await booking.pay(bob)], ['taken', 'taken'])
  await booking.skipTime(1)
  assert.equal(await booking.pay(ada), 'expired')
  assert.equal(await booking.hold({ ...bob, seconds: 20 }), 'held')
  assert.deepEqual(booking.addedJobs('mails'), [])
})

test('a paid seat never expires, and paying twice sends one mail', async () => {
  const booking = await startRules()
  await booking.hold({ ...ada, seconds: 20 })
  assert.deepEqual([await booking.pay(ada), await booking.pay(ada)], ['paid', 'paid'])
  await booking.skipTime('1h')
  assert.deepEqual(await booking.read((state) => [...state.seats]), [['A1', { user: 'ada', isPaid: true }]])
  assert.deepEqual(booking.addedJobs('mails'), [{ data: ada }])
})

test('three instances under dev share their seats, refuse bad input, print one mail, and stop', async (t) => {
  const options = ['--nodes', '3', '--port', '0', '--hooks']
  const application = [process.execPath, 'test/apps/seats/server.mjs']
  const dev = spawn(process.execPath, [sidecarProgram, 'dev', ...options, '--', ...application], { cwd: project })
  const ended = once(dev, 'close')
  t.after(() => dev.kill('SIGKILL'))
  let output = ''
  for (const stream of [dev.stdout, dev.stderr])
    stream.setEncoding('utf8').on('data', (chunk: string) => {
      output += chunk
    })
  const printed = async (pattern: RegExp) =>
    (await until(() => pattern.exec(output)).catch(() => assert.fail(`No ${pattern} in ${output}`)))[1] ?? ''
  const [one = '', two = '', three = ''] = await Promise.all(
    [1, 2, 3].map((copy) => printed(new RegExp(`^app${copy} \\| Book a seat at (\\S+)\n`, 'm'))),
  )
  const send = (url: string, body: string, type = 'application/json') =>
    fetch(url, { method: 'POST', headers: { 'content-type': type }, body })
  const post = async (url: string, body: object) => await (await send(url, JSON.stringify(body))).json()
  const seatsAt = async (url: string) => (await (await fetch(`${url}/seats`)).json()) as object

  assert.match(await (await fetch(one)).text(), /<title>Seats/)
  const events: string[] = []
  const stream = (await fetch(`${three}/changes`)).body?.pipeThrough(new TextDecoderStream())
  // The stream stays open until the instance stops, and breaks then.
  stream?.pipeTo(new WritableStream({ write: (text) => void events.push(text) })).catch(() => {})
  assert.deepEqual(await post(`${one}/hold`, { ...ada, seconds: 600 }), { result: 'held' })
  assert.deepEqual(await post(`${two}/hold`, bob), { result: 'taken' })
  assert.deepEqual(await post(`${two}/hold`, { ...bob, seat: 'B2', seconds: 1 }), { result: 'held' })
  await until('the hold to expire', async () => !('B2' in (await seatsAt(three))))
  assert.deepEqual(await post(`${one}/pay`, { ...bob, seat: 'B2' }), { result: 'expired' })
  for (const url of [two, three]) assert.deepEqual(await post(`${url}/pay`, ada), { result: 'paid' })
  await until('the page to get the payment', () => events.join('').includes('"isPaid":true'))

  const free = { seat: 'C3', user: 'eve' }
  const changes = [{ seat: 'E1' }, { seat: ['C3'] }, { user: '' }, { user: 'a\nb' }, { user: 7 }, { seconds: 0 }]
  const bodies = [...changes, { padding: 'x'.repeat(1000) }].map((change) => JSON.stringify({ ...free, ...change }))
  for (const body of [...bodies, '{', 'null']) assert.equal((await send(`${one}/hold`, body)).status, 400, body)
  assert.equal((await send(`${one}/hold`, JSON.stringify(free), 'text/plain')).status, 400)
  assert.equal((await send(`${one}/release`, JSON.stringify(ada))).status, 404)
  for (const url of [one, two, three]) assert.deepEqual(await seatsAt(url), { A1: { user: 'ada', isPaid: true } })

  const raft = createClient({ url: await printed(/The dashboard is at (\S+)\n/) })
  t.after(() => raft.close())
  const mails = async () => (await raft.status()).store?.queues[0]?.totals
  await until('the mail to be done', async () => ((await mails())?.done ?? 0) > 0)
  assert.deepEqual(await mails(), { added: 1, done: 1, failed: 0, retried: 0, expired: 0 })

  dev.kill('SIGTERM')
  assert.deepEqual(await ended, [0, null])
  // This also shows that no instance has printed an error.
  const lines = output.match(/(?<=^app\d \| )(?!Book a seat).*/gm)
  assert.deepEqual(lines, ['Mail to ada: seat A1 is yours'])
})
