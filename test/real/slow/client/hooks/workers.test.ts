// Workers of node:cluster share their ports, so a state in memory would get only a part of the commands.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { compileText } from '../../../../../scripts/build/compile.ts'
import { freePorts } from '../../../../../scripts/harness/ports.ts'
import { Subprocess } from '../../../../../scripts/harness/subprocess.ts'
import { until } from '../../../../../scripts/harness/until.ts'

test('only one worker serves a state in memory, and all may serve one with a position', async (t) => {
  const ports = await freePorts(4)
  const program = await compileText('hooks-in-workers', "import './test/real/slow/client/hooks/in-workers.ts'")
  const primary = new Subprocess('the primary')
  t.after(() => primary.stop())
  primary.run([process.execPath, program, ...ports.map(String)])
  await until('both workers to start', () => primary.log.join('').endsWith('\n'))
  const { first, second } = JSON.parse(primary.log.join(''))
  assert.deepEqual(first, ['serves', 'serves', 'serves', 'serves'])
  assert.match(second.shift(), /EADDRINUSE.*A state in memory needs one process/)
  assert.deepEqual(second, ['serves', 'serves', 'serves'])

  const answers = await Promise.all(ports.map((port) => fetch(`http://127.0.0.1:${port}/position`)))
  assert.deepEqual(
    answers.map(({ status }) => status),
    [200, 503, 200, 200],
  )
  assert.match(String(await answers[1]?.text()), /workers of node:cluster or PM2 .* call hooks\.listen\(\) in only one/)
})
