// How the node serves the dashboard. test/real/slow/dashboard/ opens it in a browser.

import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { test } from 'node:test'
import { sharing } from '../../../../src/server/api/cluster/queue-selection.ts'
import { startApi } from '../../../tools/api/running-api.ts'
import { noBytes, queue, store, withoutWorkers } from '../../../tools/statuses.ts'

test('the page needs no token, loads no other file, and may run only its own script and style', async (t) => {
  const { send } = await startApi(t, { token: 'a-long-enough-token' })
  const { status, headers, text } = await send('GET', '/')
  assert.deepEqual([status, headers['content-type']], [200, 'text/html; charset=utf-8'])
  const markup = text.replace(/<script>.*<\/script>/s, '')
  assert.deepEqual(markup.match(/ (src|href)="[^":]*:?/g), [' href="data:'])
  assert.doesNotMatch(markup, /url\(|@import/)
  const hash = (name: string) => {
    const inline = new RegExp(`<${name}>(.*?)</${name}>`, 's').exec(text)?.[1] ?? ''
    return createHash('sha256').update(inline).digest('base64')
  }
  assert.deepEqual(String(headers['content-security-policy']).split('; '), [
    "default-src 'none'",
    `script-src 'sha256-${hash('script')}'`,
    `style-src 'sha256-${hash('style')}'`,
    "connect-src 'self'",
    'img-src data:',
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
    "require-trusted-types-for 'script'",
  ])
})

test('STATUS_LISTEN serves the page, and none of the routes that show jobs', async (t) => {
  const { sendStatus } = await startApi(t, { statusListen: { host: '127.0.0.1', port: 0 } })
  assert.equal((await sendStatus('GET', '/')).status, 200)
  for (const path of ['jobs', 'jobs/q', 'jobs/q/a/diagnosis', 'queues/q/errors', 'queues/q/groups', 'caller', 'events'])
    assert.equal((await sendStatus('GET', `/v1/${path}`)).status, 404, path)
})

test('the status lists only the queues that a page asks for, and sums up all that match', async (t) => {
  const { node, send } = await startApi(t)
  const queues = [
    queue('mails', withoutWorkers),
    queue('Mail-2', { failed: 3 }),
    queue('other', { failed: 5, bytes: { ...noBytes, failed: 1e6 } }),
  ]
  const status = { ...node.status(), store: { ...store, queues } }
  node.status = () => status
  const selection = async (query: string) => {
    const { queues, selected } = Object((await send('GET', `/v1/status${query}`)).json.store)
    return [queues.map(({ name }: { name: string }) => name), selected?.queues, selected?.failed]
  }
  assert.deepEqual(await selection(''), [['mails', 'Mail-2', 'other'], undefined, undefined])
  assert.deepEqual(await selection('?queueLimit=0'), [[], 3, 8])
  assert.deepEqual(await selection('?queueLimit=1&queueSearch=MAIL'), [['mails'], 2, 3])
  assert.deepEqual(await selection('?queueLimit=1&queueOrder=size'), [['other'], 3, 8])
  assert.equal((await send('GET', '/v1/status?queueLimit=many')).status, 400)
})

test('pages share a status of many queues, but for no longer than two seconds', (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] })
  const shared = sharing(() => ({ queues: Array(1000).fill(null) }))
  const first = shared()
  t.mock.timers.tick(1999)
  assert.equal(shared(), first)
  t.mock.timers.tick(1)
  assert.notEqual(shared(), first)
})
