// Numbers keep their digits in what the client reads and sends, and in the results of an application.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createJson, exactJson } from '../../../../src/js/client/exact-json.ts'
import { scene } from '../../../tools/client/client-kit.ts'
import { deliver, recorder } from '../../../tools/client/hook-kit.ts'
import { servers } from '../../../tools/client/hook-servers.ts'

const digits = '1234567890123456701'
const id = BigInt(digits)

/** A fake sidecar answers with this text, which JSON.stringify could not produce. */
const text = (body: string, type = 'application/json') =>
  [
    (response: import('node:http').ServerResponse) => void response.writeHead(200, { 'content-type': type }).end(body),
  ] as const

test('an integer beyond 2^53 is a bigint, and every other value is as usual', () => {
  const value = { id, ids: [-id, 9007199254740991, 1e300, 0.12345678901234568], text: `"${digits}\\`, [digits]: '' }
  const json = `{"id":${digits}, "ids":[-${digits},9007199254740991,1e300,0.12345678901234568],"text":"\\"${digits}\\\\","${digits}":""}`
  assert.deepEqual(exactJson.parse(json), value)
  assert.deepEqual(exactJson.parse(exactJson.stringify(value) ?? ''), value)
  assert.equal(exactJson.stringify([id, 'a']), `[${digits},"a"]`)
  assert.equal(exactJson.stringify(undefined), undefined)
  assert.throws(() => exactJson.parse(`{"id":${digits}`), SyntaxError)
})

test('a large integer keeps its digits wherever a value can begin', () => {
  for (const place of ['#', '-#', ' #', '[#]', '[1,#]', '{"a":#}', '{"a":\t#}', '[\n#]', '[\r#]'])
    assert.equal(
      exactJson.stringify(exactJson.parse(place.replace('#', digits))),
      place.replace('#', digits).replace(/\s/, ''),
    )
})

test('an application may keep the text of each number', () => {
  class Text {
    readonly digits: string
    constructor(digits: string) {
      this.digits = digits
    }
  }
  const json = createJson(
    (digits) => (String(Number(digits)) === digits ? undefined : new Text(digits)),
    (value) => (value instanceof Text ? value.digits : undefined),
  )
  for (const text of ['10.0.0.1', '1.2.3', '007', '2026-12-24', '1.', '+1', '1 2'])
    assert.throws(() => json.parse(text), text)
  const text = `[1.10,1234e56,-0,${digits},1,true,"1.10"]`
  assert.equal(json.stringify(json.parse(text)), text)
})

test('a text of many megabytes is read without an error', () => {
  const long = '\n'.repeat(10_000_000)
  assert.deepEqual(exactJson.parse(`[${digits},${JSON.stringify(long)}]`), [id, long])
})

test('results, values and watched commands keep the digits of the application', async (t) => {
  const proposed = await scene(t, text(`{"index":42,"term":3,"result":{"id":${digits}}}`))
  const { result } = await proposed.client.propose({ id })
  assert.deepEqual(result, { id })
  assert.equal(proposed.sidecar.requests[0]?.body, `{"id":${digits}}`)

  const batch = await scene(t, text(`{"results":[{"index":42,"term":3,"result":${digits}}]}`))
  assert.deepEqual(await batch.client.proposeBatch([id]), [{ index: 42, term: 3, result: id }])
  assert.equal(batch.sidecar.requests[0]?.body, `${digits}\n`)

  const item = `{"key":"k","value":[${digits}],"createdIndex":1,"modifiedIndex":2}`
  const keys = await scene(t, text(item))
  assert.deepEqual((await keys.client.kv.get('k'))?.value, [id])
  await keys.client.kv.set('k', [id])
  assert.equal(keys.sidecar.requests[1]?.body, `[${digits}]`)
  const listed = await scene(t, text(`{"items":[${item}],"next":null}`))
  for await (const { value } of listed.client.kv.list()) assert.deepEqual(value, [id])

  const command = `{"index":1,"term":1,"timestamp":"2026-11-23T05:00:00.123Z","command":${digits}}`
  const log = await scene(t, text(`id: 1\nevent: command\ndata: ${command}\n\n`, 'text/event-stream'))
  for await (const { command } of log.client.watch()) {
    assert.equal(command, id)
    break
  }
  const changes = await scene(t, text(`event: set\ndata: ${item}\n\n`, 'text/event-stream'))
  for await (const event of changes.client.kv.watch('')) {
    assert.deepEqual(event.type === 'set' && event.data.value, [id])
    break
  }
})

test('the numbers of the sidecar itself are never bigints', async (t) => {
  // Network file systems report such sizes.
  const { client } = await scene(
    t,
    text('{"disk":{"room":{"freeBytes":9223372036853728000,"totalBytes":9223372036854776000}}}'),
  )
  const { room } = (await client.status()).disk
  assert.deepEqual(room, { freeBytes: 9223372036853728000, totalBytes: 9223372036854776000 })
})

test('with the option `json`, a client reads and writes JSON in another way', async (t) => {
  const { client } = await scene(t, text(`{"index":42,"term":3,"result":${digits}}`), { json: JSON })
  assert.equal((await client.propose(1)).result, Number(digits))
  await assert.rejects(client.propose(id), /BigInt/)
})

test('an application returns a bigint with all digits, and gets commands with all digits unless it opts out', async (t) => {
  const [[, serve] = assert.fail()] = servers
  for (const options of [{}, { json: JSON }]) {
    const served = await serve(t, { apply: () => ({ id }), ...options })
    assert.equal((await deliver(served, 0, [1])).text, `{"results":[{"id":${digits}}]}`)
  }
  const body = (command: string) =>
    `{"after":0,"commands":[{"index":1,"term":1,"timestamp":"2026-11-23T05:00:00.123Z","command":${command}}]}`
  for (const [options, command] of [
    [{}, [id, -id, 1.8e18, 1e21, 0.1 + 0.2, digits]],
    [{ json: JSON }, [Number(id), -Number(id), 1.8e18, 1e21, 0.1 + 0.2, digits]],
    [{ json: exactJson }, [id, -id, 18n * 10n ** 17n, 1e21, 0.1 + 0.2, digits]],
  ] as const) {
    const { applied, options: counting } = recorder()
    const served = await serve(t, { ...counting, ...options })
    const sent = `[${digits},-${digits},1800000000000000000,1e+21,0.30000000000000004,"${digits}"]`
    assert.equal((await served.send('POST', '/apply', { body: body(sent) })).status, 200)
    assert.deepEqual(applied, [command])
  }
})
