// A developer edits a machine while it runs under `raft-sidecar dev -- node --watch`.

import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it, type TestContext } from 'node:test'
import { openDesk } from '../../../slow/cluster/dev-desk.ts'

const counter = `
  import { defineMachine } from 'raft-sidecar/machine'
  const step = 1
  const counter = await defineMachine({
    version: 1,
    state: () => ({ count: 0 }),
    commands: { add: (state) => (state.count += step) },
  }).start()
  if (process.env.RAFT_NODE === 'n1') console.log('SAVE', JSON.stringify(await counter.add(null, { timeoutMs: 120_000 })))`

const dev = ['dev', '--port', '0', '--hooks']

async function watch(t: TestContext, ...options: readonly string[]) {
  const desk = await openDesk(t)
  let [source, saves] = [counter, 0]
  const save = (flag: string) =>
    writeFileSync(join(desk.directory, 'app.mjs'), source.replace('SAVE', `save ${++saves}:`).padEnd(1000), { flag })
  save('w')
  const run = desk.start([...dev, ...options, '--', process.execPath, '--watch', 'app.mjs'])
  await run.printed(/save 1: 1\n/)
  /** Resolves with the result of the first call of the new code, and the number of new beginnings so far. */
  async function edit(before: string, after: string) {
    assert.ok(source.includes(before), before)
    source = source.replace(before, after)
    // A truncation would be a second event for the watcher.
    save('r+')
    const [, result = ''] = await run.printed(new RegExp(`save ${saves}: (.*)\n`))
    return [JSON.parse(result), run.output.stdout.split('Its state begins again').length - 1]
  }
  return { run, edit }
}

describe('under dev with a watcher', { concurrency: true }, () => {
  it('each edit of a machine begins its state again, unless it raises the version', async (t) => {
    const { run, edit } = await watch(t)
    assert.deepEqual(await edit('const step', '/* A comment. */ const step'), [2, 0])
    assert.deepEqual(await edit('commands: {', 'commands: { other() {},'), [1, 1])
    assert.deepEqual(await edit('count: 0', 'count: 0, names: []'), [1, 2])
    assert.deepEqual(await edit('version: 1', 'atomic: false, version: 1'), [1, 3])
    assert.deepEqual(await edit('step = 1', 'step = 5'), [5, 4])
    assert.deepEqual(await edit('version: 1', 'version: 2'), [10, 4])
    assert.deepEqual(await edit('version: 2', 'version: 1'), [5, 5])
    run.child.kill('SIGINT')
    const { exitCode, stdout } = await run.ended
    assert.equal(exitCode, 0)
    assert.doesNotMatch(stdout, /error: /)
  })

  it('three copies begin again once', async (t) => {
    const { edit } = await watch(t, '--nodes', '3')
    assert.deepEqual(await edit('(state.count += step)', '[++state.count]'), [[1], 1])
  })

  it('--data keeps the state through an edit', async (t) => {
    const { edit } = await watch(t, '--data', 'kept')
    assert.deepEqual(await edit('(state.count += step)', '++state.count'), [2, 0])
  })
})

it('under dev, a script that runs two releases in a row comes to its end', async (t) => {
  const desk = await openDesk(t)
  const first = `${counter}\nawait counter.close()`
  writeFileSync(join(desk.directory, 'a.mjs'), first)
  writeFileSync(join(desk.directory, 'b.mjs'), first.replace('(state.count += step)', '++state.count'))
  const { exitCode, stdout } = await desk.start([
    ...dev,
    '--',
    'sh',
    '-c',
    '"$0" a.mjs && "$0" b.mjs',
    process.execPath,
  ]).ended
  assert.equal(exitCode, 0)
  assert.match(stdout, /SAVE 2/)
})
