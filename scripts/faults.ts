// npm run test:faults: faults with real processes. By default, exactly once under SIGKILL (test/cluster/exactly-once/).
// With --only, one scenario of test/cluster/scenarios/.

import { parseArgs } from 'node:util'
import { messageOf } from '../src/errors.ts'
import { describeReport } from '../test/cluster/exactly-once/report.ts'
import { soak } from '../test/cluster/exactly-once/soak.ts'
import { type Scenario, type Size, scenarios } from '../test/cluster/scenarios/long-forms.ts'
import { Stage } from '../test/cluster/scenarios/stage.ts'

const usage = `Usage: npm run test:faults -- [options]
  --kills N    how many processes get SIGKILL (default 200; scenarios have their own defaults)
  --seed N     decides which processes are killed, and when (default: random); timing still differs between runs
  --clients N  how many clients write at the same time (default 8)
  --only NAME  runs one of the scenarios below instead, which do not use --seed and --clients
  --minutes N  length of soak (default 10) and schedule (default 2); with --kills 0, soak shows whether memory is flat
Scenarios:
${[...scenarios].map(([name, { claim }]) => `  ${name.padEnd(16)} ${claim}`).join('\n')}`

const { values } = parseArgs({
  options: {
    kills: { type: 'string' },
    seed: { type: 'string', default: String(Math.floor(Math.random() * 1_000_000_000)) },
    clients: { type: 'string', default: '8' },
    only: { type: 'string' },
    minutes: { type: 'string' },
    help: { type: 'boolean', default: false },
  },
})
if (values.help) {
  console.log(usage)
  process.exit(0)
}
const kills = values.kills === undefined ? undefined : whole(values.kills)
const minutes = values.minutes === undefined ? undefined : positive(values.minutes)
if (minutes !== undefined && values.only === undefined) refuse('--minutes needs --only soak or --only schedule')

// The exit handlers end the processes that the test has started.
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(130))

const startedMs = performance.now()
if (values.only === undefined) await runExactlyOnce(whole(values.seed), kills ?? 200, whole(values.clients))
else await runScenario(scenarios.get(values.only) ?? refuse(`Not a scenario: ${values.only}`), { kills, minutes })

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
