// Runs the directed test of a planted bug, with the bug in the code. The test must fail.

import { spawn } from 'node:child_process'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { compileText } from '../../../scripts/build/compile.ts'
import type { PlantedBug } from '../bugs/bug.ts'

export interface DirectedTest {
  readonly file: string
  /** Part of the test's title. */
  readonly title: string
}

/** Parses `test/folder/file.test.ts: words of the title`. An ellipsis at the end does not belong to the title. */
export function parseDirected(directed: string): DirectedTest {
  const [file = '', words = ''] = directed.split(/: (.*)/)
  return { file, title: words.replace(/…$/, '').trim() }
}

/** `hangs` proves nothing, because a slow test on a busy machine looks the same. */
export type Outcome = 'fails' | 'hangs' | 'passes'

export async function runDirected({ name, patches }: PlantedBug, directed: string): Promise<Outcome> {
  const { file, title } = parseDirected(directed)
  const variant = createHash('sha256').update(name).digest('hex').slice(0, 12)
  const program = await compileText(`bugs/${variant}.test`, `import './${file}'`, patches)
  // The other tests of a file may take a minute. But a subtest runs only with its parent, whose title is unknown.
  const alone = await outcomeOf(program, title, title.replace(/[$()*+./?[\\\]^{|}]/g, '\\$&'))
  return alone === 'passes' ? await outcomeOf(program, title, '.') : alone
}

/**
 * Ends the process as soon as a test with this title fails. `run` of node:test cannot do that: it loops forever if the
 * process ends in the middle of a message.
 */
export async function outcomeOf(program: string, title: string, namePattern: string): Promise<Outcome> {
  // With this variable, a process reports to a test runner and ignores the reporter.
  const { NODE_TEST_CONTEXT: _, ...env } = process.env
  const flags = ['--test-reporter=tap', `--test-name-pattern=${namePattern}`]
  const child = spawn(process.execPath, [...flags, program], { env, stdio: ['pipe', 'pipe', 'ignore'] })
  let outcome: Outcome = 'passes'
  const end = (reason: Outcome) => {
    if (outcome === 'passes') outcome = reason
    child.kill()
    // A process that the test has started may keep the pipe open.
    child.stdout.destroy()
  }
  const timeout = setTimeout(end, 15 * 60_000, 'hangs')
  createInterface(child.stdout).on('line', (line) => {
    if (failedTestIn(line)?.includes(title)) end('fails')
  })
  await once(child, 'close')
  clearTimeout(timeout)
  return outcome
}

/** The name of the test, if this line of TAP reports a failure. TAP puts a backslash before `#` and `\`. */
function failedTestIn(line: string): string | undefined {
  return /^ *not ok \d+ - (.*)/.exec(line)?.[1]?.replace(/\\([#\\])/g, '$1')
}
