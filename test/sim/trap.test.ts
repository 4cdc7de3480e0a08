// The trap reports everything real that production code could reach from a history.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { withTrap } from './world/trap.ts'

const { getBuiltinModule } = process

const reaching: Readonly<Record<string, () => unknown>> = {
  'Date.now': () => Date.now(),
  'new Date()': () => new Date(),
  'Math.random': () => Math.random(),
  'performance.now': () => performance.now(),
  'process.hrtime.bigint': () => process.hrtime.bigint(),
  'AbortSignal.timeout': () => AbortSignal.timeout(1),
  setTimeout: () => setTimeout(() => {}, 1),
  setImmediate: () => setImmediate(() => {}),
  'fs.readFileSync': () => getBuiltinModule('node:fs').readFileSync('package.json'),
  'net.connect': () => getBuiltinModule('node:net').connect(1),
  'net.Server.listen': () => new (getBuiltinModule('node:net').Server)().listen(0, '127.0.0.1'),
  'crypto.randomUUID': () => getBuiltinModule('node:crypto').randomUUID(),
}

for (const [what, reach] of Object.entries(reaching)) {
  test(`the trap reports ${what}, which works again afterwards`, () => {
    const reached: string[] = []
    withTrap(
      (found) => reached.push(found),
      () => assert.throws(reach, /reached the real/),
    )
    assert.deepEqual(reached, [what])
    if (!what.startsWith('net')) reach()
  })
}

test('a stand-in replaces one function while the trap is set, and the trap still reports the others', () => {
  const reached: string[] = []
  const run = () => {
    assert.deepEqual([Date.now(), new Date()], [7, new Date(7)])
    assert.throws(Math.random, /reached the real/)
  }
  withTrap((found) => reached.push(found), run, { 'Date.now': () => 7 })
  assert.deepEqual(reached, ['Math.random'])
  assert.notEqual(Date.now(), 7)
})
