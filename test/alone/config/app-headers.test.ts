import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { findAppHeaders } from '../../../src/server/config/app-secret.ts'
import { loadConfig } from '../../../src/server/config/config.ts'
import { temporaryDirectory } from '../../tools/apps/temporary-directory.ts'

const node = { NODE_ID: 'n1', MEMBERS: 'n1=127.0.0.1:4000', APP_URL: 'http://127.0.0.1:8080/raft' }
const both = { host: 'shop.example', 'x-forwarded-proto': 'https' }

test('APP_HEADERS takes headers as people write them', async (t) => {
  const directory = await temporaryDirectory(t)
  const headersOf = (APP_HEADERS: string) => loadConfig({ ...node, APP_HEADERS }, directory).appHeaders
  for (const text of [
    'Host: shop.example, X-Forwarded-Proto: https',
    'host:shop.example,x-forwarded-proto:https',
    ' HOST : shop.example ,  X-Forwarded-Proto: https, ',
    'Host: shop.example\r\n\r\n# for Django\r\nX-Forwarded-Proto: https\r\n',
  ])
    assert.deepEqual(headersOf(text), both, text)
  const lists = { 'x-forwarded-for': '10.0.0.1, 2001:db8::1', link: 'http://a.example, https://b.example' }
  assert.deepEqual(headersOf(`X-Forwarded-For: ${lists['x-forwarded-for']}, Link: ${lists.link}`), lists)
})

test('the node and check-hooks find the headers in a file from Windows, also as a credential', async (t) => {
  const directory = await temporaryDirectory(t)
  const text = '\ufeffHost: shop.example\r\nX-Forwarded-Proto: https\r\n'
  for (const name of ['APP_HEADERS', 'shop.app-headers']) writeFileSync(join(directory, name), text)
  writeFileSync(join(directory, 'shop.env'), 'NODE_ID=n1\n')
  assert.deepEqual(loadConfig({ ...node, APP_HEADERS_FILE: 'APP_HEADERS' }, directory).appHeaders, both)
  assert.deepEqual(loadConfig({ ...node, CREDENTIALS_DIRECTORY: directory }, directory).appHeaders, both)
  assert.deepEqual(findAppHeaders('shop', directory), both)
})

test('a wrong APP_HEADERS stops the start with its cause, and without its value', async (t) => {
  const directory = await temporaryDirectory(t)
  const own = [
    'Raft-Position',
    'Webhook-Signature',
    'Content-Length',
    'Content-Type',
    'Accept-Encoding',
    'Transfer-Encoding',
  ]
  for (const [APP_HEADERS, cause] of [
    ...own.map((name) => [`${name}: hunter22`, `cannot set ${name.toLowerCase()}`] as const),
    ['Bearer hunter22', 'write header 1 as NAME: VALUE'],
    ['"X-Key: hunter22"', 'without quotes'],
    ['X-Key: a, x-key: hunter22', 'repeats a name in header 2'],
    ['X-Key: hunter22\u201d', 'only ASCII'],
    ['Host: shop.example; X-Key: hunter22', 'put a comma before the next header'],
  ] as const)
    assert.throws(
      () => loadConfig({ ...node, APP_HEADERS }, directory),
      ({ message }: Error) => message.includes(cause) && !message.includes('hunter22'),
      APP_HEADERS,
    )
})
