// Follows README.md as a reader would: saves each file, keeps `dev` running in one terminal, and types the other
// commands into a second one. Only the ports are replaced. The package is linked instead of installed:
// test/real/slow/package/package.test.ts installs it from a clone.

import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, it, type TestContext } from 'node:test'
import { keptPeerPorts } from '../../../../src/cli/dev/kept-data.ts'
import { examplesOf, installInto } from '../../../tools/cluster/manual-examples.ts'
import { assertAsShown } from '../../../tools/cluster/shown-output.ts'
import { startDev, type Terminal, type } from '../../../tools/cluster/terminals.ts'

describe('the tutorials', { concurrency: 2, timeout: 300_000 }, () => {
  it('in README.md keeps the banner through killed leaders and a restart, in five commands', async (t) => {
    const commands = stepsOf('README.md').flatMap(({ language, code }) =>
      language === 'sh' ? code.trim().split('\n') : [],
    )
    assert.ok(commands.length <= 5, commands.join('\n'))
    assert.equal(commands.filter((line) => line.includes(' --kill ')).length, 2)
    assert.equal(stepsOf('README.md').at(-1)?.output, 'Closed at noon\n')
    await runSteps(t, 'README.md')
  })
})

function stepsOf(page: string) {
  return examplesOf(page).filter(({ testedBy }) => testedBy?.endsWith('/tutorials.test.ts'))
}

/** Resolves at the last step of the page, while `dev` still runs. */
async function runSteps(t: TestContext, page: string): Promise<Terminal> {
  const directory = await mkdtemp(join(tmpdir(), 'raft-tutorial-'))
  await installInto(directory)
  // Ports are reserved only while the process that chose them runs. If the first `dev` chose them, another test could
  // take one just as the second `dev` starts.
  await keptPeerPorts(join(directory, '.raft'), 3)
  let terminal: Terminal | undefined
  t.after(async () => {
    await terminal?.stop()
    await rm(directory, { recursive: true })
  })
  for (const example of stepsOf(page)) {
    const code = example.code.replaceAll('npx ', '')
    if (example.language === 'js') await writeFile(join(directory, /^\/\/ (\S+)/.exec(code)?.[1] ?? ''), code)
    else if (code.startsWith('raft-sidecar dev')) {
      await terminal?.stop()
      terminal = startDev(code, directory)
      await terminal.printed(code.includes(' --kill ') ? 'Killed the leader' : 'Ready')
      if (example.output !== null) await terminal.shows(example.output)
    } else if (!code.includes('npm install')) {
      const output = await type(code, directory, (await terminal?.places()) ?? [])
      if (example.output !== null) assertAsShown(output, example.output)
    }
  }
  assert.ok(terminal !== undefined)
  return terminal
}
