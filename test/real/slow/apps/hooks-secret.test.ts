// The hooks of every language find their secret as application@.service and `raft-sidecar dev` pass it.

import assert from 'node:assert/strict'
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { Webhook } from 'standardwebhooks'
import { project } from '../../../../scripts/build/compile.ts'
import type { Command } from '../../../../scripts/harness/subprocess.ts'
import { pythonEnv, whyNoGo, whyNoPython } from '../../../tools/apps/service-process.ts'
import { temporaryDirectory } from '../../../tools/apps/temporary-directory.ts'

// Each program passes the variable OPTION as its secret, even if it is unset, and prints its URL.
const inJavaScript = `
require(${JSON.stringify(join(project, 'dist/hooks.cjs'))})
  .createHooks({ apply() {}, secret: process.env.OPTION, onError: () => process.exit(1) })
  .listen(0).then((port) => console.log('http://127.0.0.1:' + port))`
const inPython = `
import os, threading
from raft_sidecar.hooks import Hooks
hooks = Hooks(print, secret=os.environ.get("OPTION"), on_error=lambda *_: os._exit(1))
print(f"http://127.0.0.1:{hooks.listen(0)}", flush=True)
threading.Event().wait()`
const inGo = `package main
import ("context"; "fmt"; "net/http/httptest"; "os"; rs "raft-sidecar.invalid/raftsidecar")
func main() {
  apply := func(context.Context, rs.Command) (any, error) { return nil, nil }
  hooks, _ := rs.NewHooks(rs.HooksOptions{Apply: apply, Secret: os.Getenv("OPTION"), OnError: func(error) { os.Exit(1) }})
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

function signedBy(secret: string | null): Record<string, string> {
  if (secret === null) return {}
  const now = new Date()
  return {
    'webhook-id': 'id',
    'webhook-timestamp': String(Math.floor(now.getTime() / 1000)),
    'webhook-signature': new Webhook(secret).sign('id', now, ''),
  }
}

for (const [name, skip, build] of languages) {
  test(`the hooks for ${name} find their secret, and warn once of signed requests without it`, { skip }, async (t) => {
    const directory = await temporaryDirectory(t)
    const [program, ...args] = build(directory)
    async function run(credential: string, variables = {}, signers = [null, other, right]) {
      writeFileSync(join(directory, 'APP_SECRET'), credential)
      const env = { PATH: process.env.PATH, ...pythonEnv, CREDENTIALS_DIRECTORY: directory, ...variables }
      const child = spawn(program, args, { env })
      t.after(() => child.kill('SIGKILL'))
      const errors = text(child.stderr)
      await once(child.stdout, 'readable')
      const url = String(child.stdout.read() ?? assert.fail(await errors)).trim()
      const statuses: number[] = []
      for (const secret of signers)
        statuses.push((await fetch(`${url}/position`, { headers: signedBy(secret) })).status)
      child.kill('SIGKILL')
      return { statuses, warnings: (await errors).match(/have no secret.*APP_SECRET/g)?.length ?? 0 }
    }

    const guarded = { statuses: [401, 401, 200], warnings: 0 }
    assert.deepEqual(await run(`${right}\n`), guarded)
    assert.deepEqual(await run(`\uFEFF${secretOf('next')} ${right}\r\n`), guarded)
    assert.deepEqual(await run(right, { APP_SECRET: 'that of a framework' }), guarded)
    assert.deepEqual(await run(other, { APP_SECRET: right }), guarded)
    assert.deepEqual(await run(other, { APP_SECRET: other, OPTION: right }), guarded)
    // The unit passes "none" when the sidecar has no secret.
    assert.deepEqual(await run('none'), { statuses: [200, 200, 200], warnings: 1 })
    assert.deepEqual(await run('none', {}, [null]), { statuses: [200], warnings: 0 })
  })
}
