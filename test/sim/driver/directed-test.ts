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

export async function failsDirected({ name, patches }: PlantedBug, directed: string): Promise<boolean> {
  const { file, title } = parseDirected(directed)
  const variant = createHash('sha256').update(name).digest('hex').slice(0, 12)
  const program = await compileText(`bugs/${variant}.test`, `import './${file}'`, patches)
  let hasFailed = false
  const events = run({ files: [program], timeout: 120_000 })
  events.on('test:fail', ({ name: failed, details }) => {
    // With some bugs, the test never ends, and only the whole file is reported.
    const isEndless = 'failureType' in details.error && details.error.failureType === 'testTimeoutFailure'
    if (failed.includes(title) || isEndless) hasFailed = true
  })
  for await (const _ of events) {
    // The stream must be read to its end.
  }
  return hasFailed
}
