// Runs the directed test of a planted bug, with the bug in the code. The test must fail.

import { createHash } from 'node:crypto'
import { run } from 'node:test'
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

async function outcomeOf(program: string, title: string, testNamePatterns: string): Promise<Outcome> {
  const failure = new AbortController()
  // After Node 20, the option `timeout` no longer ends a process whose test never ends.
  const timeout = AbortSignal.timeout(15 * 60_000)
  const events = run({ files: [program], signal: AbortSignal.any([timeout, failure.signal]), testNamePatterns })
  events.on('test:fail', ({ name: failed }) => {
    if (failed.includes(title) && !timeout.aborted) failure.abort()
  })
  for await (const _ of events) {
    // The stream must be read to its end.
  }
  return failure.signal.aborted ? 'fails' : timeout.aborted ? 'hangs' : 'passes'
}
