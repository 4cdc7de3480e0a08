// `enqueue`: adds one job, or one for each line of a file.

import { optionRows } from '../../common/job-options.ts'
import { maxChanges } from '../../common/transaction-limits.ts'
import type { Client, Queue } from '../../js/client/client.ts'
import type { CliEnvironment } from '../environment.ts'
import { usageError } from '../failure.ts'
import { given, parseData, parseInput, readData, readInputLines } from '../input.ts'
import { toJson } from '../number-text.ts'
import type { OutputOptions, Printed } from '../sidecar-call.ts'
import { oneLine } from '../terminal.ts'
import type { TimeoutOption } from './commands.ts'
import { givenJobFlags, type JobFlags } from './job-options.ts'

export interface EnqueueOptions extends TimeoutOption, OutputOptions, JobFlags {
  readonly lines?: string
  readonly wait?: boolean
}

/** The client sends this much as one transaction, so an error can name the first line that was not added. */
const linesPerStep = maxChanges
const lengthPerStep = 64 * 1024

export async function* enqueue(
  client: Client,
  name: string,
  data: string | undefined,
  options: EnqueueOptions,
  { stdin, stderr }: CliEnvironment,
): AsyncGenerator<Printed> {
  const { lines, wait, json } = options
  const queue = client.queue(name)
  if (data === undefined && lines !== undefined) {
    const warn = (warning: string) => stderr(`${json ? JSON.stringify({ warning }) : warning}\n`)
    return yield* addLines(queue, await readInputLines(lines, stdin), options, warn)
  }
  if (data === undefined || lines !== undefined) throw usageError('Give either the data of one job or --lines')
  const added = await queue.add(await readData(data, stdin, 'The data'), addOptions(options))
  if (added.existed && !json) stderr(`${whyExisted(options, added.id)}\n`)
  if (!wait) return yield { json: added, text: oneLine(added.id) }
  const result = await queue.result(added.id, { timeoutMs: Number.POSITIVE_INFINITY })
  yield { json: { ...added, result }, text: toJson(result) }
}

async function* addLines(
  queue: Queue,
  lines: readonly string[],
  options: EnqueueOptions,
  warn: (sentence: string) => void,
): AsyncGenerator<Printed> {
  if (/^\s*[[{]\s*$/.test(lines[0] ?? ''))
    throw usageError(
      "Line 1 begins a value on several lines: give one value per line, as `jq -c '.[]'` does for a list",
    )
  const dataAt = (at: number) => parseData(lines[at] as string, `Line ${at + 1}`)
  const overhead = JSON.stringify({ addJob: queue.name, ...addOptions(options), data: 0 }).length
  // This also checks every line before the first one is sent.
  const steps = stepsOf(lines.map((line, at) => (line.trim() === '' ? 0 : overhead + toJson(dataAt(at)).length)))
  const warning = checkTextLines(lines)
  if (warning !== null) warn(warning)
  for (const step of steps) {
    const all = await queue.addMany(step.map(dataAt), addOptions(options)).catch((error: Error) => {
      if (step !== steps[0])
        error.message = `Stopped at line ${Number(step[0]) + 1}, after adding all earlier lines. ${error.message}`
      throw error
    })
    for (const added of all) yield { json: added, text: added.id }
  }
}

/**
 * A line that is not JSON becomes a string, which is rarely wanted for a comment, or a title among JSON objects.
 * Throws for a comment among objects. Returns a warning for the other cases, because they may be meant.
 */
function checkTextLines(lines: readonly string[]): string | null {
  const isNested = (line: string) => /^\s*[[{]/.test(line)
  const hasObjects = lines.some(isNested)
  const comment = lines.findIndex((line) => /^\s*(\/\/|\/\*|#|--(\s|$))/.test(line))
  if (hasObjects && comment !== -1)
    throw usageError(`Line ${comment + 1} is a comment among JSON lines: remove it, or write it as a JSON string`)
  const isText = (line: string) => line.trim() !== '' && !isNested(line) && parseInput(line) === undefined
  const first = hasObjects ? lines.findIndex(isText) : comment
  if (first === -1) return null
  const what = hasObjects ? 'is not JSON, unlike other lines' : 'looks like a comment'
  return `Line ${first + 1} ${what}. Each such line becomes a job with its text as the data`
}

/** The positions of the lines that are not empty, for each request. */
function stepsOf(lengths: readonly number[]): readonly (readonly number[])[] {
  const steps: number[][] = []
  let length = Number.POSITIVE_INFINITY
  for (const [at, own] of lengths.entries()) {
    if (own === 0) continue
    if (length + own > lengthPerStep || steps.at(-1)?.length === linesPerStep) {
      steps.push([])
      length = 0
    }
    steps.at(-1)?.push(at)
    length += own
  }
  return steps
}

function whyExisted({ id, replace }: EnqueueOptions, existing: string): string {
  if (id === existing) return 'Nothing was added, because a job with this id exists'
  if (replace) return 'The job that waits with this unique key has got the new data and due time'
  return 'Nothing was added, because a job with this unique key has not started yet'
}

function addOptions(options: EnqueueOptions) {
  return { ...givenJobFlags(options, optionRows), ...given({ timeoutMs: options.timeout }) }
}
