// The client finds the token that systemd hands to its service.

import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { type ClientOptions, createClient } from '../../../../src/js/client/client.ts'
import { startApi } from '../../../tools/api/running-api.ts'

test('the client sends the credential of its service, unless it is given a token', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'raft-credentials-'))
  process.env.CREDENTIALS_DIRECTORY = directory
  t.after(() => {
    delete process.env.CREDENTIALS_DIRECTORY
    return rm(directory, { recursive: true })
  })
  const { port } = await startApi(t, {
    token: 'token-in-the-options',
    tokens: [{ name: 'shop', role: 'application', token: 'token-of-the-service' }],
  })
  function ask(options: ClientOptions = {}) {
    const client = createClient({ url: `http://127.0.0.1:${port}`, ...options })
    return client.caller().finally(() => client.close())
  }
  await assert.rejects(ask(), { code: 'unauthorized' })
  await writeFile(join(directory, 'API_TOKEN'), 'token-of-the-service\n')
  assert.deepEqual(await ask(), { name: 'shop', role: 'application' })
  assert.equal((await ask({ token: 'token-in-the-options' })).name, 'API_TOKEN')
})
