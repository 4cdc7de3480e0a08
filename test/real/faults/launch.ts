// Starts a run in namespaces of its own, judges its history, and writes its report.

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { compiledPath, compileText, sidecarProgram } from '../../../scripts/build/compile.ts'
import { isExpectedSkip } from '../../../scripts/test/expected-skips.ts'
import type { PlantedBug } from '../../sim/bugs/bug.ts'
import type { Fault } from './faults/fault.ts'
import { HistoryFile } from './history.ts'
import { filesOf, type Order } from './order.ts'
import { pageOf } from './report/page.ts'
import { summaryOf } from './report/summary.ts'
import { type Need, namespaces, needs } from './site/needs.ts'
import { type Finding, judge, verdictOf } from './verdict.ts'

export interface LaunchOptions extends Pick<Order, 'seed' | 'minutes' | 'nodes' | 'receiver'> {
  readonly faults: readonly Fault[]
  readonly bug: PlantedBug | null
  /** The command that repeats the run. */
  readonly command: string
}

/** Null when this machine allows no run, or none of the faults. */
export async function launch(options: LaunchOptions): Promise<readonly Finding[] | null> {
  const { seed, minutes, nodes, receiver, bug, command } = options
  process.env.PATH += ':/usr/sbin:/sbin'
  const whyNoRun = needs.namespaces()
  if (whyNoRun !== false) {
    reportSkip(`Skipped all faults: a cluster in namespaces ${whyNoRun}`)
    return null
  }
  const { faults, skipped, hasDisks } = choose(options.faults)
  for (const line of skipped) reportSkip(line)
  if (faults.length === 0 && options.faults.length > 0) return null
  console.log(command)
  const name = `faults-${bug?.name.replaceAll(/\W+/g, '-')}`
  const program = bug === null ? sidecarProgram : await compileText(name, "import './src/main.ts'", bug.patches)
  const programOf = async (role: string) => {
    const source = `test/real/faults/programs/${role}.ts`
    return bug === null
      ? compiledPath(source)
      : await compileText(`${name}-${role}`, `import './${source}'`, bug.patches)
  }
  const [application, worker] = [await programOf('application'), await programOf('worker')]
  const directory = mkdtempSync(join(tmpdir(), 'raft-faults-'))
  await runInside({ seed, minutes, nodes, faults, receiver, hasDisks, program, application, worker, directory })

  const files = filesOf(directory)
  const history = new HistoryFile(files.history).read()
  const findings = judge(history)
  const log = readFileSync(files.log, 'utf8').split('\n')
  writeFileSync(files.report, pageOf({ seed, nodes, command, skipped, history, findings, log }))
  console.log(`\n${summaryOf(history)}`)
  for (const finding of findings) {
    const { checker, count, violations } = finding
    console.log(`  ${checker.name.padEnd(9)} ${verdictOf(finding).padEnd(18)} ${checker.claim} (${count} checked)`)
    for (const { what } of violations.slice(0, 3)) console.log(`      ${what.replaceAll('\n', '\n      ')}`)
  }
  for (const line of skipped) console.log(line)
  console.log(`Report: ${files.report}`)
  return findings
}

function reportSkip(line: string): void {
  console.log(line)
  if (!isExpectedSkip(line, process.env)) process.exitCode = 1
}

function choose(wanted: readonly Fault[]) {
  const asked = new Set<Need>(['disks', ...wanted.flatMap((fault) => fault.needs)])
  const missing = new Map([...asked].map((need) => [need, needs[need]()] as const).filter(([, why]) => why !== false))
  const skipped = [...missing].flatMap(([need, why]) => {
    const names = wanted.filter((fault) => fault.needs.includes(need)).map(({ name }) => name)
    return names.length === 0 ? [] : [`Skipped ${names.join(', ')}: ${why}`]
  })
  const faults = wanted.filter((fault) => !fault.needs.some((need) => missing.has(need))).map(({ name }) => name)
  return { faults, skipped, hasDisks: !missing.has('disks') }
}

async function runInside(order: Order): Promise<void> {
  const program = [process.execPath, compiledPath('test/real/faults/programs/main.ts'), JSON.stringify(order)]
  // In a group of its own, its processes do not get the signals of the terminal.
  const inside = spawn('unshare', [...namespaces, ...program], {
    stdio: ['pipe', 'inherit', 'inherit'],
    detached: true,
  })
  function abandon(): void {
    inside.kill('SIGKILL')
    rmSync(order.directory, { recursive: true, force: true, maxRetries: 5 })
  }
  process.once('exit', abandon)
  const [code] = await once(inside, 'exit')
  process.off('exit', abandon)
  rmSync(join(order.directory, 'machines'), { recursive: true, force: true })
  if (code !== 0) throw new Error(`The run has failed before its verdict. Its records are in ${order.directory}`)
}
