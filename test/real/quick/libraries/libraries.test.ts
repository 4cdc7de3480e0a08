// One short use of each library whose thorough tests are slow, against a node that its testing library starts.

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { Queue, Worker } from 'bullmq'
import { sidecarProgram } from '../../../../scripts/build/compile.ts'
import { useSidecar } from '../../../../src/js/bullmq/bullmq.ts'
import { startSidecar } from '../../../../src/js/testing/testing.ts'
import { pythonEnv, whyNoGo, whyNoPython } from '../../../tools/apps/service-process.ts'

const run = promisify(execFile)
const env = { ...process.env, ...pythonEnv, RAFT_SIDECAR_BIN: sidecarProgram }

test('BullMQ runs a job on a node from raft-sidecar/testing', async (t) => {
  const sidecar = await startSidecar()
  useSidecar({ url: sidecar.url })
  const options = { connection: {} }
  const queue = new Queue('doubles', options)
  const worker = new Worker('doubles', async ({ data }) => 2 * data, options)
  t.after(() => Promise.all([worker.close(), queue.close()]).finally(sidecar.stop))
  const [[, result]] = await Promise.all([once(worker, 'completed'), queue.add('double', 21)])
  assert.equal(result, 42)
  assert.equal(await queue.getCompletedCount(), 1)
})

test('Python runs a job, holds a lock, and applies a command', { skip: whyNoPython() }, async () => {
  const program = `
from raft_sidecar.hooks import Hooks
from raft_sidecar.testing import start_sidecar
secret = "whsec_" + "test" * 8
hooks = Hooks(lambda command, entry: command["n"] + 1, snapshot=dict, restore=lambda file, position: None, secret=secret)
with start_sidecar(app_port=hooks.listen(0), secret=secret) as node:
    queue = node.client.queue("doubles")
    queue.start(lambda job: 2 * job.data)
    with node.client.lock("report"):
        added = queue.add(21)
    print(queue.result(added.id), node.client.propose({"n": 6}).result)`
  assert.equal((await run('python3', ['-c', program], { env })).stdout, '42 7\n')
})

test('Go runs a job', { skip: whyNoGo() }, async () => {
  // Without optimisation, the client compiles in half of the time.
  const flags = ['-v', '-count=1', '-vet=off', '-gcflags=raft-sidecar.invalid/...=-N -l']
  const { stdout } = await run('go', ['test', ...flags], { cwd: import.meta.dirname, env })
  assert.match(stdout, /--- PASS: TestAJobRuns/)
})
