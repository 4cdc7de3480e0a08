// The hooks of every language find their secret as application@.service and `raft-sidecar dev` pass it, refuse to
// start without one, and accept a signature only for the hook that it names.

import assert from 'node:assert/strict'
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { project } from '../../../../scripts/build/compile.ts'
import type { Command } from '../../../../scripts/harness/subprocess.ts'
import { pythonEnv, whyNoGo, whyNoPython } from '../../../tools/apps/service-process.ts'
import { signedHeaders } from '../../../tools/apps/signed-headers.ts'
import { temporaryDirectory } from '../../../tools/apps/temporary-directory.ts'

// Each program passes the variable OPTION as its secret, even if it is unset, and prints its URL. OPT_OUT opts out.
const inJavaScript = `
const secret = process.env.OPT_OUT ? null : process.env.OPTION
require(${JSON.stringify(join(project, 'dist/hooks.cjs'))})
  .createHooks({ apply() {}, snapshot: () => ({}), restore() {}, digest: () => 'a', secret })
  .listen(0).then((port) => console.log('http://127.0.0.1:' + port))`
const inPython = `
import os, threading
from raft_sidecar.hooks import Hooks
secret = False if "OPT_OUT" in os.environ else os.environ.get("OPTION")
hooks = Hooks(print, snapshot=dict, restore=lambda *_: None, digest=lambda: "a", secret=secret)
print(f"http://127.0.0.1:{hooks.listen(0)}", flush=True)
threading.Event().wait()`
const inGo = `package main
import ("context"; "fmt"; "io"; "log"; "net/http/httptest"; "os"; "strings"; rs "raft-sidecar.invalid/raftsidecar")
func main() {
  hooks, err := rs.NewHooks(rs.HooksOptions{
    Apply: func(context.Context, rs.Command) (any, error) { return nil, nil },
    Snapshot: func(context.Context) (io.Reader, error) { return strings.NewReader("{}"), nil },
    Restore: func(context.Context, io.Reader, int64) error { return nil },
    Digest: func(context.Context) (string, error) { return "a", nil },
    Secret: os.Getenv("OPTION"), NoSecret: os.Getenv("OPT_OUT") != "",
  })
  if err != nil { log.Fatal(err) }
  fmt.Println(httptest.NewServer(hooks).URL)
  select {}
}`

function buildGo(directory: string): Command {
  const program = join(directory, 'main')
  writeFileSync(`${program}.go`, inGo)
  execFileSync('go', ['build', '-o', program, `${program}.go`], { cwd: join(project, 'test/real/slow/languages/go') })
  return [program]
}

const languages: readonly (readonly [name: string, skip: string | false, build: (directory: string) => Command])[] = [
  ['TypeScript', false, () => [process.execPath, '-e', inJavaScript]],
  ['Python', whyNoPython(), () => ['python3', '-c', inPython]],
  ['Go', whyNoGo(), buildGo],
]

const secretOf = (word: string) => `whsec_${Buffer.alloc(24, word).toString('base64')}`
const [right, other] = [secretOf('right'), secretOf('other')]

async function statusOf(url: string, request: RequestInit): Promise<number> {
  const response = await fetch(url, request)
  await response.arrayBuffer()
  return response.status
}

for (const [name, skip, build] of languages) {
  test(`the hooks for ${name}`, { skip }, async (t) => {
    const directory = await temporaryDirectory(t)
    const [program, ...args] = build(directory)
    /** Returns the URL, or rejects with what the program has printed. */
    async function start(credential: string, variables = {}): Promise<string> {
      writeFileSync(join(directory, 'APP_SECRET'), credential)
      const env = { PATH: process.env.PATH, ...pythonEnv, CREDENTIALS_DIRECTORY: directory, ...variables }
      const child = spawn(program, args, { env })
      t.after(() => child.kill('SIGKILL'))
      const errors = text(child.stderr)
      await once(child.stdout, 'readable')
      return String(child.stdout.read() ?? assert.fail(await errors)).trim()
    }
    /** Asks without a signature, with a wrong one, and with the right one. */
    async function statuses(credential: string, variables = {}): Promise<number[]> {
      const url = `${await start(credential, variables)}/position`
      const all = [{}, signedHeaders('position-1', '', other), signedHeaders('position-1', '', right)]
      return await Promise.all(all.map((headers) => statusOf(url, { headers })))
    }

    await t.test('find their secret', async () => {
      const guarded = [401, 401, 200]
      assert.deepEqual(await statuses(`${right}\n`), guarded)
      assert.deepEqual(await statuses(`\uFEFF${secretOf('next')} ${right}\r\n`), guarded)
      assert.deepEqual(await statuses(right, { APP_SECRET: 'that of a framework' }), guarded)
      assert.deepEqual(await statuses(other, { APP_SECRET: right }), guarded)
      assert.deepEqual(await statuses(other, { APP_SECRET: other, OPTION: right }), guarded)
    })

    await t.test('do not start without a secret, unless they opt out', async () => {
      // The unit passes "none" when the sidecar has no secret.
      await assert.rejects(start('none'), /APP_SECRET/)
      await assert.rejects(start('none', { APP_SECRET: 'that of a framework' }), /APP_SECRET/)
      assert.deepEqual(await statuses('none', { OPT_OUT: '1' }), [200, 200, 200])
    })

    await t.test('accept a signature only for its hook, and that of a snapshot only once', async () => {
      const url = await start(right)
      const ask = (method: string, hook: string, id: string) =>
        statusOf(`${url}/${hook}`, { method, headers: signedHeaders(id, '', right) })
      const methods = { position: 'GET', digest: 'GET', snapshot: 'POST' }
      for (const [hook, method] of Object.entries(methods))
        for (const signed of [...Object.keys(methods), 'health', 'snapshot-1-health'])
          assert.equal(await ask(method, hook, `${signed}-1`), signed === hook ? 200 : 401, `${signed} for ${hook}`)
      assert.equal(await ask('GET', 'position', 'position-1'), 200)
      assert.equal(await ask('POST', 'snapshot', 'snapshot-2'), 200)
      assert.equal(await ask('POST', 'snapshot', 'snapshot-1'), 401)
      for (const [id, status] of Object.entries({ 'position-7': 401, 'restore-7': 204 })) {
        const headers = { 'raft-position': '7', 'raft-length': '2', ...signedHeaders(id, '7', right) }
        assert.equal(await statusOf(`${url}/snapshot`, { method: 'PUT', headers, body: '{}' }), status)
        assert.equal(await statusOf(`${url}/snapshot`, { method: 'PUT', headers, body: '{}' }), 401)
      }
      const body = '{"after":1,"commands":[]}'
      for (const [id, status] of Object.entries({ 'position-7': 401, '2-3': 409, 'probe-1': 409 })) {
        const headers = signedHeaders(id, body, right)
        assert.equal(await statusOf(`${url}/apply`, { method: 'POST', headers, body }), status, id)
      }
    })
  })
}
