// Turns the events of the test runner into a short report: progress, each failure in full, and a summary.
// What a process prints is shown only if one of its tests fails.

import type { EventData } from 'node:test'
import type { TestEvent } from 'node:test/reporters'
import { inspect } from 'node:util'

/** The test files that each process runs, by the path of its compiled program. */
export type Programs = ReadonlyMap<string, readonly string[]>

/** The fields that the runner adds to the error of a failed test. */
interface Failure extends Error {
  readonly failureType?: string
  readonly exitCode?: number | null
  readonly signal?: string | null
}

const filesPerReason = 3
const slowestFiles = 12
/** A file that takes longer belongs into a folder named `slow`. */
const slowMs = 5000

/** Relies on the order of the runner, which reports all tests of one process before those of the next. */
export class Report {
  readonly #programs: Programs
  readonly #seed: number
  readonly #isExpectedSkip: (reason: string) => boolean
  readonly #counts = { passed: 0, failed: 0, skipped: 0 }
  /** The file of each skipped test, by reason. */
  readonly #skips = new Map<string, string[]>()
  readonly #fileTimes: { readonly file: string; readonly durationMs: number }[] = []
  readonly #replays = new Set<string>()
  readonly #startedPrograms = new Set<string>()
  readonly #endedPrograms = new Set<string>()
  readonly #failedPrograms = new Set<string>()
  /** Output that has not been shown, by program. */
  readonly #output = new Map<string, string>()
  /** The program whose tests are being reported. */
  #program = ''
  /** Titles of the current test and its parents. The first is the path of its file. */
  #titles: readonly string[] = []
  /** The notes of a test (`t.diagnostic`) follow its result. */
  #showsNotes = false

  constructor(programs: Programs, seed: number, isExpectedSkip: (reason: string) => boolean) {
    this.#programs = programs
    this.#seed = seed
    this.#isExpectedSkip = isExpectedSkip
  }

  get hasFailures(): boolean {
    return this.#counts.failed > 0
  }

  get isEmpty(): boolean {
    return Object.values(this.#counts).every((count) => count === 0)
  }

  get progress(): string {
    const [ended, all] = [this.#endedPrograms.size, this.#programs.size]
    const text = `${this.#counts.passed} tests have passed, and ${ended} of ${all} processes have ended`
    // A process that hangs is left alone in the end.
    const [only, ...others] = [...this.#startedPrograms].filter((program) => !this.#endedPrograms.has(program))
    if (only === undefined || others.length > 0) return text
    return `${text}. Only the process of ${someOf(this.#programs.get(only) ?? [])} runs`
  }

  /** Returns the text to print for the event, which is mostly empty. */
  add({ type, data }: TestEvent): string {
    switch (type) {
      case 'test:start':
        this.#start(data)
        return ''
      case 'test:pass':
        this.#time(data)
        return this.#pass(data)
      case 'test:fail':
        this.#time(data)
        return this.#fail(data)
      case 'test:stdout':
      case 'test:stderr':
        return this.#print(data.file, data.message)
      case 'test:diagnostic':
        // The runner reports an uncaught error as a note without a test. Its totals, such as `pass 3`, look alike.
        if (data.nesting === 0) return isTotal(data.message) ? '' : this.#print(this.#program, `${data.message}\n`)
        return this.#showsNotes ? indented(`Note: ${data.message}`) : ''
      case 'test:dequeue':
        if (this.#programs.has(data.name)) this.#startedPrograms.add(data.name)
        return ''
      case 'test:complete':
        if (this.#programs.has(data.name)) this.#endedPrograms.add(data.name)
        return ''
      default:
        return ''
    }
  }

  /** The last line has the form `3 passed, 0 failed, 1 skipped`. */
  summary(): string {
    const { passed, failed, skipped } = this.#counts
    const skips = [...this.#skips].map(([reason, files]) => `  ${files.length} × ${reason} (${someOf(files)})`)
    const replays = [...this.#replays].map((command) => `  ${command}`)
    const slowest = this.#fileTimes
      .toSorted((a, b) => b.durationMs - a.durationMs)
      .slice(0, slowestFiles)
      .map(({ file, durationMs }) => `${String(Math.round(durationMs / 1000)).padStart(6)} s  ${file}`)
    return [
      ...(slowest.length > 0 ? ['', 'Slowest files:', ...slowest] : []),
      ...(skips.length > 0 ? ['', 'Skipped:', ...skips] : []),
      ...(replays.length > 0 ? ['', 'To replay the failures:', ...replays] : []),
      '',
      `${passed} passed, ${failed} failed, ${skipped} skipped\n`,
    ].join('\n')
  }

  #start({ name, nesting }: EventData.TestStart): void {
    this.#titles = [...this.#titles.slice(0, nesting), name]
    if (nesting > 0) return
    this.#program = [...this.#programs].find(([, files]) => files.includes(name))?.[0] ?? name
  }

  #time({ name, nesting, details }: EventData.TestPass | EventData.TestFail): void {
    if (nesting === 0 && !this.#programs.has(name) && details.duration_ms > slowMs)
      this.#fileTimes.push({ file: name, durationMs: details.duration_ms })
  }

  #pass({ name, nesting, skip, details }: EventData.TestPass): string {
    this.#showsNotes = false
    if (skip === undefined) {
      if (details.type !== 'suite') this.#counts.passed += 1
      return ''
    }
    const reason = typeof skip === 'string' && skip !== '' ? skip : 'no reason given'
    this.#skips.set(reason, [...(this.#skips.get(reason) ?? []), this.#titles[0] ?? ''])
    if (this.#isExpectedSkip(reason)) {
      this.#counts.skipped += 1
      return ''
    }
    this.#counts.failed += 1
    const advice = 'Install what it needs in .ci/run, or add the reason to scripts/test/expected-skips.ts.'
    const heading = [...this.#titles.slice(0, nesting), name].join(' › ')
    return `\n✖ ${heading}\n${indented(`CI does not allow this skip: ${reason}\n${advice}`)}`
  }

  #fail({ name, nesting, details }: EventData.TestFail): string {
    const error: Failure = details.error
    this.#showsNotes = true
    // The failed subtest has been shown and counted.
    if (error.failureType === 'subtestsFailed') return ''
    this.#counts.failed += 1
    const titles = [...this.#titles.slice(0, nesting), name]
    const filesOfProcess = this.#programs.get(name)
    const files = filesOfProcess ?? titles.slice(0, 1)
    const variants = process.env.ALL_VARIANTS === 'true' ? ' ALL_VARIANTS=true' : ''
    const replay = `TEST_SEED=${this.#seed}${variants} npm test -- ${files.join(' ')}`
    this.#replays.add(replay)
    const heading = filesOfProcess === undefined ? titles.join(' › ') : `the process of ${someOf(files)}`
    if (error.failureType === 'cancelledByParent') return `✖ ${heading}: ${error.message}\n`
    const output = this.#output.get(this.#program)
    this.#output.delete(this.#program)
    this.#failedPrograms.add(this.#program)
    return [
      `\n✖ ${heading}\n`,
      indented(describeFailure(error)),
      indented(`Replay: ${replay}`),
      output === undefined ? '' : indented('Output of its process:') + indented(output, '  | '),
    ].join('')
  }

  /** Output may arrive after the failure that it explains. */
  #print(program: string, text: string): string {
    if (this.#failedPrograms.has(program)) return indented(text, '  | ')
    this.#output.set(program, (this.#output.get(program) ?? '') + text)
    return ''
  }
}

function isTotal(note: string): boolean {
  return /^\w+ [\d.]+$/.test(note)
}

function describeFailure({ cause, message, exitCode, signal }: Failure): string {
  if (signal) return `The process was ended by ${signal}.`
  if (typeof exitCode === 'number') return `The process exited with code ${exitCode}.`
  return typeof cause === 'string' ? cause : cause === undefined ? message : inspect(cause, { depth: 5 })
}

function someOf(files: readonly string[]): string {
  const distinct = [...new Set(files)]
  const more = distinct.length - filesPerReason
  return distinct.slice(0, filesPerReason).join(', ') + (more > 0 ? ` and ${more} more` : '')
}

function indented(text: string, prefix = '  '): string {
  return `${text.trimEnd().replace(/^/gm, prefix)}\n`
}
