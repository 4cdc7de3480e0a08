// Runs the tests of docs/operate/containers.md, which are in inside.ts, in namespaces without a way out.

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { compiledPath, sidecarProgram } from '../../../../../scripts/build/compile.ts'
import { namespaces, needs } from '../../../faults/site/needs.ts'

process.env.PATH += ':/usr/sbin:/sbin'

test('nodes and applications run in containers as the manual says', { skip: needs.namespaces() }, async (t) => {
  const programs = ['inside', 'application'].map((name) => compiledPath(`test/real/long/cluster/containers/${name}.ts`))
  const command = [process.execPath, '--test-reporter=spec', ...programs, sidecarProgram]
  const inside = spawn('unshare', [...namespaces, ...command], { env: { PATH: process.env.PATH } })
  t.after(() => inside.kill('SIGKILL'))
  const [[code], output, errors] = await Promise.all([once(inside, 'exit'), text(inside.stdout), text(inside.stderr)])
  assert.equal(code, 0, output + errors)
  assert.match(output, /pass [1-9]/)
  for (const line of output.match(/✔.*/g) ?? []) t.diagnostic(line)
})
