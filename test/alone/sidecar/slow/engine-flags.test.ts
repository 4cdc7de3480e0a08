// Which flags of V8 a node sets. Each case needs its own process, because flags last.

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { compileText } from '../../../../scripts/build/compile.ts'

/** Pretends to be the release in its argument, fills the young space, and prints the flags instead of setting them. */
const probe = `
import { syncBuiltinESMExports } from 'node:module'
import { setTimeout } from 'node:timers/promises'
import v8 from 'node:v8'
Object.defineProperty(process.versions, 'node', { value: process.argv[2] })
v8.setFlagsFromString = (flags) => console.log(flags)
syncBuiltinESMExports()
const { limitWasmCompiler, setEngineFlags } = await import('./src/server/sidecar/engine-flags.ts')
limitWasmCompiler()
setEngineFlags()
const kept = []
for (let round = 0; round < 40; round++) {
  kept.push(Array.from({ length: 20_000 }, (_, at) => ({ at })))
  await setTimeout(1)
}`

const wasm = ['--no-wasm-dynamic-tiering', '--no-wasm-tier-up']
const garbage = '--heap-growing-percent=50'
const young = '--semi-space-growth-factor=1'

let program: Promise<string> | undefined

async function flagsOn(release: string, execArgv: readonly string[] = [], NODE_OPTIONS = ''): Promise<string[]> {
  program ??= compileText('engine-flags-probe', probe)
  const args = [...execArgv, await program, release]
  const { stdout } = await promisify(execFile)(process.execPath, args, { env: { ...process.env, NODE_OPTIONS } })
  // The limit of the young space is lifted whenever V8 has shrunk that space.
  return [...new Set(stdout.match(/--\S+/g))].filter((flag) => flag !== '--semi-space-growth-factor=2')
}

test('a node sets flags of V8 on Node.js 26, and on no later release', async () => {
  assert.deepEqual(await flagsOn('26.9.0'), [...wasm, garbage, young])
  assert.deepEqual(await flagsOn('27.0.0'), [])
})

test('a node leaves alone what the user has set', async () => {
  assert.deepEqual(await flagsOn('26.9.0', [], '--max-semi-space-size=32'), [...wasm, garbage])
  assert.deepEqual(await flagsOn('26.9.0', ['--max_semi_space_size=32', '--heap-growing-percent=80']), wasm)
  assert.deepEqual(await flagsOn('26.9.0', ['--wasm-tier-up']), [garbage, young])
})
