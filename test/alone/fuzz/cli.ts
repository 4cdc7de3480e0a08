// The command line of the fuzzer. Each target runs in its own process. A target that exits, hangs or uses too much
// memory is reported with the command that replays it.

import { fork } from 'node:child_process'
import { createInterface } from 'node:readline'
import type { Readable } from 'node:stream'
import { parseArgs } from 'node:util'
import { compiledPath } from '../../../scripts/build/compile.ts'
import { isGuardedError } from '../../../scripts/harness/guarded-errors.ts'
import type { ProgressReport } from './runner.ts'
import { targets } from './targets.ts'

const usage = `Usage: npm run fuzz -- [options]
  --target NAME    run one target: ${targets.map(({ name }) => name).join(', ')} (default: all)
  --inputs N       how many inputs each target gets (default 100000)
  --seed N         seed of the generated inputs (default: random)`

/** A target that reports no progress for this long counts as hanging. */
const maxSilenceMs = 60_000

/** Returns the exit code: 0 when every target survived every input. */
export async function main(args: readonly string[]): Promise<number> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      target: { type: 'string' },
      inputs: { type: 'string', default: '100000' },
      seed: { type: 'string', default: String(Math.floor(Math.random() * 1_000_000_000)) },
      help: { type: 'boolean', default: false },
    },
  })
  const chosen = targets.filter(({ name }) => values.target === undefined || values.target === name)
  if (values.help || chosen.length === 0) {
    console.log(usage)
    return values.help ? 0 : 1
  }
  const { inputs, seed } = values
  let failed = 0
  for (const { name } of chosen) {
    const startedMs = performance.now()
    const { problem, memory } = await run(name, inputs, seed)
    const seconds = ((performance.now() - startedMs) / 1000).toFixed(1)
    if (problem === null) console.log(`${name}: ${inputs} inputs of seed ${seed}, no failure, ${seconds} s, ${memory}`)
    else {
      failed++
      console.log(`${name} FAILS after ${seconds} s: ${problem}`)
      console.log(`  replay: npm run fuzz -- --target ${name} --inputs ${inputs} --seed ${seed}`)
    }
  }
  return failed === 0 ? 0 : 1
}

interface Outcome {
  /** Null when the target survived. */
  readonly problem: string | null
  /** Memory of the process after the first inputs and after the last ones. */
  readonly memory: string
}

function run(name: string, inputs: string, seed: string): Promise<Outcome> {
  return new Promise((resolve) => {
    const child = fork(compiledPath('test/alone/fuzz/main.ts'), [name, inputs, seed], {
      execArgv: ['--enable-source-maps'],
      stdio: ['inherit', 'pipe', 'inherit', 'ipc'],
    })
    let hasMetBug = false
    createInterface({ input: child.stdout as Readable }).on('line', (line) => {
      console.log(line)
      hasMetBug ||= isGuardedError(line)
    })
    const reports: ProgressReport[] = []
    let hangs = false
    const silence = setTimeout(() => {
      hangs = true
      child.kill('SIGKILL')
    }, maxSilenceMs)
    child.on('message', (report: ProgressReport) => {
      reports.push(report)
      silence.refresh()
    })
    child.on('close', (code, signal) => {
      clearTimeout(silence)
      const done = reports.at(-1)?.done ?? 0
      const memory = `memory ${megabytes(reports[0])} MB, then ${megabytes(reports.at(-1))} MB`
      const problem = () => {
        if (hangs) return `it hung after ${done} inputs`
        if (hasMetBug) return 'its node has logged a bug'
        if (code !== 0) return `its process ended with ${code ?? signal} after ${done} inputs`
        return done < Number(inputs) ? `its process ended after ${done} of ${inputs} inputs` : null
      }
      resolve({ problem: problem(), memory })
    })
  })
}

function megabytes(report: ProgressReport | undefined): number {
  return Math.round((report?.residentBytes ?? 0) / 1e6)
}
