// What the client says when TLS fails. test/real/slow/apps/recipes/serverless.test.ts has a proxy that it trusts.

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { applied, connect, failure, ok, scene } from '../../../../tools/client/client-kit.ts'
import { certificateOfA } from '../../../../tools/peers/certificates.ts'

test('a proxy with an unknown certificate gets no request, and the error names the cause', async (t) => {
  let requests = 0
  const proxy = createServer({ cert: certificateOfA.certificate, key: certificateOfA.key }, () => requests++)
  await once(proxy.listen(0, '127.0.0.1'), 'listening')
  t.after(() => proxy.close())
  const url = `https://127.0.0.1:${(proxy.address() as AddressInfo).port}`
  const error = await failure(connect(t, { url, retryUnreachable: false }).propose(1))
  assert.deepEqual([error.code, error.outcome, requests], ['unreachable', 'not_applied', 0])
  assert.match(error.message, /^Cannot connect to the sidecar at https:.*: unable to verify the first certificate/)
})

test('an https: address of a port without TLS gets no request, and the error names the cause', async (t) => {
  const { sidecar } = await scene(t, [ok(applied)])
  const error = await failure(connect(t, { url: sidecar.url.replace('http:', 'https:') }).leader())
  assert.match(error.message, /SSL routines/)
  assert.equal(sidecar.requests.length, 0)
})

test('only a client with an https: address loads the module for it', async (t) => {
  const { sidecar } = await scene(t, [ok(applied)])
  const program = `
    const { createClient } = require('./dist/client.cjs')
    const isLoaded = () => process.moduleLoadList.includes('NativeModule https')
    createClient({ url: '${sidecar.url}' }).propose(1)
      .then(() => console.log(isLoaded()))
      .then(() => createClient({ url: '${sidecar.url.replace('http:', 'https:')}' }).leader())
      .catch(() => console.log(isLoaded()))`
  // With --eval, Node.js would load a module for each name in the program.
  const running = promisify(execFile)(process.execPath, ['-'])
  running.child.stdin?.end(program)
  assert.equal((await running).stdout, 'false\ntrue\n')
})
