// An application that describes itself: its version, whether it is deterministic, and its digest.

import assert from 'node:assert/strict'
import { createServer } from 'node:http'
import { describe, it, test } from 'node:test'
import express from 'express'
import { Webhook } from 'standardwebhooks'
import { until } from '../../../../../scripts/harness/until.ts'
import { createHooks } from '../../../../../src/js/client/hooks.ts'
import { batch, deliver, positionOf, recorder, timestamp } from '../../../../tools/client/hook-kit.ts'
import { hooksOf, served, servers } from '../../../../tools/client/hook-servers.ts'

/** The commands have the indexes 1, 2 and so on. */
function batchOfVersions(versions: readonly (number | undefined)[]): string {
  const commands = versions.map((version, at) => ({ index: at + 1, term: 3, timestamp, version, command: at + 1 }))
  return JSON.stringify({ after: 0, commands })
}

for (const [name, serve] of servers) {
  describe(`hooks with ${name}`, () => {
    it('the position says that the application is deterministic, unless it opts out', async (t) => {
      const digest = () => 'a'
      for (const [options, text] of [
        [{}, '{"position":0,"machine":{"deterministic":true}}'],
        [{ version: 1 }, '{"position":0,"machine":{"version":1,"deterministic":true}}'],
        [{ deterministic: false }, '{"position":0,"machine":{"deterministic":false}}'],
        [{ digest }, '{"position":0,"machine":{"deterministic":true,"digest":true}}'],
        [
          { version: 2, deterministic: true, digest },
          '{"position":0,"machine":{"version":2,"deterministic":true,"digest":true}}',
        ],
      ] as const) {
        const app = await serve(t, { apply: () => null, ...options })
        assert.equal((await app.send('GET', '/position')).text, text)
      }
    })

    it('`apply` and `applyBatch` get the version of each command, which is 1 if it is missing', async (t) => {
      const single = await serve(t, { version: 3, apply: (_, { version }) => version })
      const whole = await serve(t, { version: 3, applyBatch: (commands) => commands.map(({ version }) => version) })
      for (const app of [single, whole]) {
        const { json } = await app.send('POST', '/apply', { body: batchOfVersions([undefined, 1, 2, 3]) })
        assert.deepEqual(json, { results: [1, 1, 2, 3] })
      }
    })

    it('no command of a batch is applied if one has a higher version than the application', async (t) => {
      for (const [own, versions, error] of [
        [{}, [1, 2], /^Cannot apply command 2: it has version 2, .* up to 1\. Deploy .*`version: 2`/],
        [{ version: 2 }, [1, 2, 3, 3], /^Cannot apply command 3: it has version 3, .* up to 2\. Deploy /],
      ] as const) {
        const { applied, options } = recorder()
        const app = await serve(t, { ...options, ...own })
        const { status, json } = await app.send('POST', '/apply', { body: batchOfVersions(versions) })
        assert.equal(status, 503)
        assert.match((json as { error: string }).error, error)
        assert.deepEqual([applied, await positionOf(app)], [[], 0])
      }
    })

    it('a batch with an invalid version is refused', async (t) => {
      const { applied, options } = recorder()
      const app = await serve(t, { ...options, version: 2 })
      for (const version of [0, 1.5, '1', null, 2 ** 31])
        assert.equal((await deliver(app, 0, [1], { version })).status, 400, String(version))
      assert.deepEqual(applied, [])
    })

    it('a snapshot is restored only if the application knows its version', async (t) => {
      const restored: number[] = []
      const app = await serve(t, {
        version: 2,
        apply: () => null,
        snapshot: () => null,
        restore: (_, position) => restored.push(position),
      })
      const put = (position: number, more: Record<string, string>) =>
        app.send('PUT', '/snapshot', {
          headers: {
            'raft-position': String(position),
            'raft-length': String(1024 * 1024),
            'content-type': 'application/octet-stream',
            ...more,
          },
          body: Buffer.alloc(1024 * 1024),
        })
      const refused = await put(5, { 'raft-version': '3' })
      assert.equal(refused.status, 503)
      assert.match(refused.text, /Cannot restore the snapshot: it has version 3, .* up to 2\. Deploy /)
      for (const text of ['0', 'two', '1.0', '']) assert.equal((await put(6, { 'raft-version': text })).status, 400)
      assert.deepEqual([restored, await positionOf(app)], [[], 0])
      await put(7, {})
      await put(8, { 'raft-version': '1' })
      await put(9, { 'raft-version': '2' })
      assert.deepEqual(restored, [7, 8, 9])
    })

    it('the digest waits for the batch in progress, and the next batch waits for the digest', async (t) => {
      const applied: unknown[] = []
      const waiting: (() => void)[] = []
      const hold = () => new Promise<void>((resolve) => waiting.push(resolve))
      const app = await serve(t, {
        apply: async (command) => {
          if (command === 2) await hold()
          applied.push(command)
        },
        digest: async () => {
          await hold()
          return applied.join()
        },
      })
      // The answer to this later request shows that the earlier requests have arrived.
      const arrived = async () => assert.equal((await app.send('POST', '/apply', { body: '{}' })).status, 400)
      const first = deliver(app, 0, [1, 2])
      await until('the batch is in progress', () => waiting.length === 1)
      const digest = app.send('GET', '/digest')
      await arrived()
      assert.equal(waiting.length, 1)
      waiting[0]?.()
      await first
      await until('the digest is in progress', () => waiting.length === 2)
      const second = deliver(app, 2, [3])
      await arrived()
      waiting[1]?.()
      assert.deepEqual((await digest).json, { position: 2, digest: '1,2' })
      assert.equal((await second).status, 200)
    })

    it('a digest that is not a text of 1 to 256 characters is reported with the remedy', async (t) => {
      let digest: unknown = 'x'.repeat(256)
      const app = await serve(t, { apply: () => null, digest: () => digest as string })
      assert.deepEqual((await app.send('GET', '/digest')).json, { position: 0, digest })
      const wrong = ['', 'x'.repeat(257), 7, Buffer.from('a'), undefined]
      for (digest of wrong) {
        const { status, text } = await app.send('GET', '/digest')
        assert.equal(status, 500)
        assert.match(text, /digest\(\) returned .*: return a text of 1 to 256 characters/)
      }
      assert.equal(app.errors.length, wrong.length)
    })

    it('the digest needs a signature if the application has a secret', async (t) => {
      const secret = `whsec_${Buffer.alloc(32, 'mine').toString('base64')}`
      const app = await serve(t, { apply: () => null, digest: () => 'a', secret })
      assert.equal((await app.send('GET', '/digest')).status, 401)
      const at = new Date()
      const headers = {
        'webhook-id': 'orders-n1-digest-1',
        'webhook-timestamp': String(Math.floor(at.getTime() / 1000)),
        'webhook-signature': new Webhook(secret).sign('orders-n1-digest-1', at, ''),
      }
      assert.equal((await app.send('GET', '/digest', { headers })).status, 200)
    })
  })
}

test('an application without the option `digest` keeps its own route that ends in /digest', async (t) => {
  const app = express()
  app.use(hooksOf({ ...recorder().options, version: 2 }).hooks)
  app.all('/mail/digest', (_request, response) => void response.send('mine'))
  const { send } = await served(t, createServer(app), '')
  for (const method of ['GET', 'POST']) assert.equal((await send(method, '/mail/digest')).text, 'mine')
  assert.equal((await send('POST', '/apply', { body: batch(0, [1]) })).status, 200)
})

test('createHooks refuses a wrong `version`, `deterministic` or `digest`, and says what to give', () => {
  const cases: readonly (readonly [options: object, complaint: RegExp])[] = [
    ...[0, -1, 1.5, '2', null, 2 ** 31].map(
      (version) => [{ version }, /`version: .+`: give an integer from 1 to 2147483647/] as const,
    ),
    [{ version: Number.NaN }, /`version: NaN`: give a finite number/],
    [{ deterministic: 'true' }, /`deterministic: 'true'`: give true or false/],
    [{ digest: true }, /`digest: true`: give a function that returns a text/],
  ]
  for (const [options, message] of cases)
    assert.throws(() => createHooks({ apply: () => null, ...options }), { name: 'TypeError', message })
})
