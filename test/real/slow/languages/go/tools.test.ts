// Runs `gofmt` and `go vet` on every module, and the tests in this folder with the race detector.
// Those cover what only the Go package has. test/tools/languages has the scenarios that all clients share.

import assert from 'node:assert/strict'
import { execFile, spawnSync } from 'node:child_process'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { project, sidecarProgram } from '../../../../../scripts/build/compile.ts'
import { raceFlags, whyNoGo } from '../../../../tools/apps/service-process.ts'
import { temporaryDirectory } from '../../../../tools/apps/temporary-directory.ts'
import { orInSoak } from '../../../../tools/variants.ts'

const run = promisify(execFile)
const modules = [
  'src/go',
  'docs/examples/seats-go',
  'test/real/quick/libraries',
  'test/real/slow/languages/go',
  'test/tools/languages/drivers/go',
  'test/apps/go/limiter',
  'scripts/bench/programs/go',
]
const has = (program: string) => spawnSync(program, ['--help']).error === undefined

test('gofmt would change no file', { skip: !has('gofmt') && 'needs gofmt' }, async () => {
  assert.equal((await run('gofmt', ['-l', ...modules], { cwd: project })).stdout, '')
})

test('go vet finds nothing', { skip: whyNoGo() }, async () => {
  for (const module of modules) await run('go', ['vet', './...'], { cwd: join(project, module) })
})

for (const GOOS of orInSoak(['windows'], ['darwin', 'windows']))
  test(`go vet finds nothing in the client for ${GOOS}`, { skip: whyNoGo() }, async () => {
    await run('go', ['vet', './...'], { cwd: join(project, 'src/go'), env: { ...process.env, GOOS, CGO_ENABLED: '0' } })
  })

test('the tests in Go pass, and find the program in node_modules/.bin', { skip: whyNoGo() }, async (t) => {
  const directory = await temporaryDirectory(t)
  const [bin, cwd, tests] = ['node_modules/.bin', 'service/internal', 'tests'].map((name) => join(directory, name))
  for (const folder of [bin, cwd]) await mkdir(folder as string, { recursive: true })
  const launcher = `#!/bin/sh\nexec '${process.execPath}' '${sidecarProgram}' "$@"\n`
  await writeFile(join(bin as string, 'raft-sidecar'), launcher, { mode: 0o755 })
  await run('go', ['test', ...raceFlags(), '-vet=off', '-c', '-o', tests as string], {
    cwd: join(project, 'test/real/slow/languages/go'),
  })
  const env = { PATH: directory, TMPDIR: directory }
  const { stdout } = await run(tests as string, ['-test.timeout=5m', '-test.v'], {
    cwd,
    env,
    maxBuffer: 2 ** 26,
  }).catch(({ stdout, stderr }) => assert.fail(stdout + stderr))
  // The runner of the other tests would not see such a skip.
  assert.deepEqual(stdout.match(/--- SKIP: .*/g), null)
})
