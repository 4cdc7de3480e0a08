// Runs the directed test of a planted bug. The test must fail with the bug in the code, and pass without it.

import { spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { rm } from 'node:fs/promises'
import { createInterface } from 'node:readline'
import { compileText } from '../../../scripts/build/compile.ts'
import type { PlantedBug } from '../bugs/bug.ts'
import { showsBug } from './crashes.ts'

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

export type Outcome =
  | { readonly kind: 'fails'; readonly name: string; readonly failure: string }
  /** `hangs` proves nothing, because a slow test on a busy machine looks the same. */
  | { readonly kind: 'hangs' | 'passes' | 'does not run' }

/** Returns why the test does not catch the bug, or null if it does. Rejects when the bug cannot be planted. */
export async function whyMissed(bug: Omit<PlantedBug, 'name'>, directed: string): Promise<string | null> {
  const { file, title } = parseDirected(directed)
  const program = await compileText(`bugs/${randomUUID()}.test`, `import './${file}'`, bug.patches)
  try {
    let outcome: Outcome = { kind: 'does not run' }
    // The other tests of a file may take a minute. But a subtest runs only with its parent, whose title is unknown.
    for (const pattern of [title.replace(/[$()*+./?[\\\]^{|}]/g, '\\$&'), '.']) {
      outcome = await outcomeOf(program, title, pattern)
      if (outcome.kind === 'hangs') break
      if (outcome.kind !== 'fails') continue
      if (!showsBug(bug, outcome.failure)) return `fails for another reason:\n${outcome.failure}`
      const { kind } = await outcomeWithoutBug(file, outcome.name, pattern)
      return kind === 'passes' ? null : `${kind} without the bug`
    }
    return outcome.kind
  } finally {
    await rm(program)
  }
}

/** Many bugs share a file, and some share a test. */
const soundPrograms = new Map<string, Promise<string>>()
const soundOutcomes = new Map<string, Promise<Outcome>>()

function outcomeWithoutBug(file: string, name: string, pattern: string): Promise<Outcome> {
  const program = soundPrograms.get(file) ?? compileText(`bugs/${file}`, `import './${file}'`)
  soundPrograms.set(file, program)
  const key = `${file} ${name} ${pattern}`
  const outcome = soundOutcomes.get(key) ?? program.then((path) => outcomeOf(path, name, pattern))
  soundOutcomes.set(key, outcome)
  return outcome
}

/**
 * Ends the process as soon as a test with this title fails. `run` of node:test cannot do that: it loops forever if the
 * process ends in the middle of a message.
 */
export async function outcomeOf(program: string, title: string, namePattern: string): Promise<Outcome> {
  // With this variable, a process reports to a test runner and ignores the reporter.
  const { NODE_TEST_CONTEXT: _, NODE_EXTRA_CA_CERTS: __, ...inherited } = process.env
  const env = { ...inherited, ALL_VARIANTS: 'true' }
  const flags = ['--test-reporter=tap', `--test-name-pattern=${namePattern}`]
  const child = spawn(process.execPath, [...flags, program], { env, stdio: ['pipe', 'pipe', 'ignore'] })
  let ended: Outcome | undefined
  const end = (outcome: Outcome) => {
    ended ??= outcome
    child.kill('SIGKILL')
    // A process that the test has started may keep the pipe open.
    child.stdout.destroy()
  }
  const timeout = setTimeout(end, 15 * 60_000, { kind: 'hangs' })
  let hasPassed = false
  /** The test whose failure the next lines describe. */
  let failed: { readonly name: string; readonly lastLine: string; readonly lines: string[] } | null = null
  let earlierFailure = ''
  createInterface(child.stdout).on('line', (line) => {
    if (failed === null) {
      const result = resultIn(line)
      if (result?.isOk === false) failed = { name: result.name, lastLine: `${result.indent}  ...`, lines: [] }
      else if (result?.name.includes(title)) hasPassed = true
    } else if (line !== failed.lastLine) failed.lines.push(line.trim())
    else {
      // A parent says only that its subtests have failed.
      if (!failed.lines.includes("failureType: 'subtestsFailed'")) earlierFailure = failed.lines.join('\n')
      if (failed.name.includes(title)) end({ kind: 'fails', name: failed.name, failure: earlierFailure })
      failed = null
    }
  })
  await once(child, 'close')
  clearTimeout(timeout)
  return ended ?? { kind: hasPassed ? 'passes' : 'does not run' }
}

/** Null unless this line of TAP reports a test that has run. TAP puts a backslash before `#` and `\` in a name. */
function resultIn(line: string) {
  const [, indent = '', word, name] = /^( *)(ok|not ok) \d+ - (.*)/.exec(line) ?? []
  if (name === undefined || / # (SKIP|TODO)/.test(name)) return null
  return { indent, isOk: word === 'ok', name: name.replace(/\\([#\\])/g, '$1') }
}
