// npm run test:faults: faults with real processes. A cluster in namespaces under faults of every kind
// (test/real/faults/), exactly once under SIGKILL (test/tools/cluster/exactly-once/), or one scenario of
// test/tools/cluster/scenarios/.

import { parseArgs } from 'node:util'
import { messageOf } from '../../../src/server/base/errors.ts'
import { isCrash } from '../../sim/driver/crashes.ts'
import { describeMisfit, findMisfits } from '../../sim/driver/misfits.ts'
import { describeReport } from '../../tools/cluster/exactly-once/report.ts'
import { soak } from '../../tools/cluster/exactly-once/soak.ts'
import { type Scenario, type Size, scenarios } from '../../tools/cluster/scenarios/long-forms.ts'
import { Stage } from '../../tools/cluster/scenarios/stage.ts'
import { type Hunt, hunts } from './bugs.ts'
import { groupBy } from './checkers/checker.ts'
import { launch } from './launch.ts'
import { allFaults, faultsFor, faultsNamed } from './plan.ts'
import { receivers } from './programs/settings.ts'
import { hasPassed } from './verdict.ts'

const usage = `Usage: npm run test:faults -- [options]
Without options: two minutes of faults in namespaces, and then 200 SIGKILLs on loopback.
  --seed N      decides which faults happen, and when (default: random); timing still differs between runs
Only the faults in namespaces (Linux; test/README.md lists the tools that they need; disks and delays need root):
  --minutes N   how long new faults begin (default 2)
  --once        instead of --minutes: each fault happens once
  --receiver R  what gets the commands: ${receivers.join(', ')} (default: by the seed)
  --nodes N     3 or 5 (default: 5 for an even seed)
  --only A,B    only these faults, or groups of faults; with "none", any warning of the status is a violation
  --bug NAME    plants a bug, which its checker must catch; with "all", one after the other
Only the SIGKILLs on loopback:
  --kills N     how many processes get SIGKILL (default 200)
  --clients N   how many clients write at the same time (default 8)
Only one scenario, which does not use --seed and --clients:
  --only NAME   one of the scenarios below
  --kills N     each scenario has its own default
  --minutes N   length of soak (default 10) and schedule (default 2); with --kills 0, soak shows whether memory is flat
Faults:
${[...groupBy(allFaults, ({ group }) => group)].map(([group, faults]) => `  ${group.padEnd(16)} ${faults.map(({ name }) => name).join(', ')}`).join('\n')}
Bugs, each after the checker that must catch it:
${hunts.map(({ checker, bug }) => `  ${checker.padEnd(16)} ${bug.name}`).join('\n')}
Scenarios:
${[...scenarios].map(([name, { claim }]) => `  ${name.padEnd(16)} ${claim}`).join('\n')}`

const { values } = parseArgs({
  options: {
    kills: { type: 'string' },
    seed: { type: 'string', default: String(Math.floor(Math.random() * 1_000_000_000)) },
    clients: { type: 'string' },
    only: { type: 'string' },
    minutes: { type: 'string' },
    nodes: { type: 'string' },
    once: { type: 'boolean' },
    receiver: { type: 'string' },
    bug: { type: 'string' },
    help: { type: 'boolean', default: false },
  },
})
if (values.help) {
  console.log(usage)
  process.exit(0)
}
const seed = whole(values.seed)
const kills = values.kills === undefined ? undefined : whole(values.kills)
const minutes = values.minutes === undefined ? undefined : positive(values.minutes)
const nodes = whole(values.nodes ?? (seed % 2 === 0 ? '5' : '3'))
const scenario = scenarios.get(values.only ?? '')
const wantsKills = (values.kills ?? values.clients) !== undefined
const needsNamespaces = (values.nodes ?? values.bug ?? values.receiver ?? values.once) !== undefined
const wantsNamespaces = needsNamespaces || (values.minutes ?? values.only) !== undefined
if (values.once && (minutes !== undefined || values.only === 'none'))
  refuse('--once excludes --minutes and --only none')
if (nodes !== 3 && nodes !== 5) refuse('--nodes takes 3 or 5')
if (scenario === undefined ? wantsKills && wantsNamespaces : needsNamespaces)
  refuse('These options belong to different runs')

// The exit handlers end the processes that the test has started.
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(130))

let startedMs = performance.now()
if (scenario !== undefined) await runScenario(scenario, { kills, minutes })
else if (values.bug !== undefined) await runHunts(values.bug)
else {
  if (!wantsKills && (await runInNamespaces(null))?.every(hasPassed) === false) process.exit(1)
  startedMs = performance.now()
  if (!wantsNamespaces) await runExactlyOnce(seed, kills ?? 200, whole(values.clients ?? '8'))
}

function runInNamespaces(hunt: Hunt | null) {
  const only = values.only ?? hunt?.only
  const named = only === undefined ? allFaults : only === 'none' ? [] : faultsNamed(only.split(','))
  if (named === null) refuse(`Not a scenario, a fault or a group of faults: ${only}`)
  // A group has some faults for every receiver. A fault that is named itself must happen.
  const required = named.filter(({ name }) => only?.split(',').includes(name))
  const possible = receivers.filter((each) => faultsFor(each, required).length === required.length)
  if (possible.length === 0) refuse(`No receiver has all of these faults: ${only}`)
  const wanted =
    values.receiver ?? (hunt === null ? possible[(seed >> 1) % possible.length] : (hunt.receiver ?? 'hooks'))
  const receiver =
    possible.find((each) => each === wanted) ?? refuse(`With these faults, --receiver takes ${possible.join(', ')}`)
  const length = values.once ? null : (minutes ?? hunt?.minutes ?? 2)
  const command = [
    `npm run test:faults -- --seed ${seed} --nodes ${nodes} --receiver ${receiver}`,
    length === null ? '--once' : `--minutes ${length}`,
    ...(only === undefined ? [] : [`--only ${only}`]),
    ...(hunt === null ? [] : [`--bug '${hunt.bug.name}'`]),
  ].join(' ')
  return launch({
    seed,
    minutes: length,
    nodes,
    receiver,
    faults: faultsFor(receiver, named),
    bug: hunt?.bug ?? null,
    command,
  })
}

async function runHunts(name: string): Promise<void> {
  const chosen = hunts.filter(({ bug }) => name === 'all' || name === bug.name)
  if (chosen.length === 0) refuse(`Not a planted bug: ${name}`)
  const misfits = await findMisfits(chosen.map(({ bug }) => bug))
  for (const [bug, reason] of misfits) console.log(describeMisfit(bug, reason))
  if (misfits.size > 0) process.exit(1)
  for (const hunt of chosen) {
    const findings = await runInNamespaces(hunt)
    if (findings === null) continue
    // A process that has crashed makes many checkers fail, whatever the bug was meant to do.
    const crash = findings.flatMap(({ violations }) => violations).find(({ what }) => isCrash(what))
    if (crash !== undefined) console.log(describeMisfit(hunt.bug, crash.what))
    const hasFailed = findings.some(({ checker, violations }) => checker.name === hunt.checker && violations.length > 0)
    const isCaught = hasFailed && crash === undefined
    console.log(`The checker "${hunt.checker}" ${isCaught ? 'caught' : 'MISSED'} the bug "${hunt.bug.name}".\n`)
    if (!isCaught) process.exitCode = 1
  }
}

async function runExactlyOnce(seed: number, kills: number, clients: number): Promise<void> {
  console.log(`seed ${seed}: ${kills} SIGKILLs, ${clients} clients`)
  const report = await soak({ seed, kills, clients, tell: (line) => console.log(line) })
  console.log(`\nseed ${seed}, ${seconds()} s\n${describeReport(report)}`)
  if (report.faults.length > 0) fail(report.faults, report.directory)
  console.log('Exactly once: all three nodes applied each acknowledged write once, in the same order.')
}

async function runScenario(scenario: Scenario, size: Size): Promise<void> {
  console.log(`Checking that ${scenario.claim}.`)
  const stage = await Stage.start(scenario)
  const faults: string[] = []
  try {
    for (const { name, value, atMost } of await scenario.run(stage, size)) {
      const shown = typeof value === 'number' ? Math.round(value).toLocaleString('en') : value
      const line = `${name}: ${shown}${atMost === undefined ? '' : ` (at most ${atMost.toLocaleString('en')})`}`
      console.log(`  ${line}`)
      if (atMost !== undefined && Number(value) > atMost) faults.push(line)
    }
    stage.assertNoCrash()
  } catch (error) {
    faults.push(messageOf(error), ...stage.cluster.surprises)
  }
  if (faults.length > 0) fail(faults, await stage.abandon())
  await stage.close()
  console.log(`Passed in ${seconds()} s.`)
}

function seconds(): number {
  return Math.round((performance.now() - startedMs) / 1000)
}

function fail(faults: readonly string[], directory: string | null): never {
  console.log(`\nFAILED:\n  ${faults.join('\n  ')}\nThe files and the last lines of the processes are in ${directory}`)
  process.exit(1)
}

function whole(text: string): number {
  return /^[0-9]{1,9}$/.test(text) ? Number(text) : refuse(`Not a whole number: ${text}`)
}

function positive(text: string): number {
  return Number.isFinite(Number(text)) && Number(text) > 0 ? Number(text) : refuse(`Not a positive number: ${text}`)
}

function refuse(sentence: string): never {
  console.error(`${sentence}\n${usage}`)
  process.exit(64)
}
