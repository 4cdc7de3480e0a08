// npm run test:faults [-- --kills 200 --seed N --clients 8]: exactly once under SIGKILL, with real processes. See
// test/cluster/exactly-once/.

import { parseArgs } from 'node:util'
import { describeReport } from '../test/cluster/exactly-once/report.ts'
import { soak } from '../test/cluster/exactly-once/soak.ts'

const usage = `Usage: npm run test:faults -- [options]
  --kills N    how many processes get SIGKILL (default 200)
  --seed N     decides which processes are killed, and when (default: random); timing still differs between runs
  --clients N  how many clients write at the same time (default 8)`

const { values } = parseArgs({
  options: {
    kills: { type: 'string', default: '200' },
    seed: { type: 'string', default: String(Math.floor(Math.random() * 1_000_000_000)) },
    clients: { type: 'string', default: '8' },
    help: { type: 'boolean', default: false },
  },
})
if (values.help) {
  console.log(usage)
  process.exit(0)
}
const [kills, seed, clients] = [values.kills, values.seed, values.clients].map(whole)
if (kills === undefined || seed === undefined || clients === undefined) throw new Error(usage)

// The exit handlers end the processes that the test has started.
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(130))

console.log(`seed ${seed}: ${kills} SIGKILLs, ${clients} clients`)
const startedMs = performance.now()
const report = await soak({ seed, kills, clients, tell: (line) => console.log(line) })
console.log(`\nseed ${seed}, ${Math.round((performance.now() - startedMs) / 1000)} s\n${describeReport(report)}`)
if (report.faults.length > 0) {
  console.log(
    `\nFAILED:\n  ${report.faults.join('\n  ')}\nThe files and the last lines of the processes are in ${report.directory}`,
  )
  process.exit(1)
}
console.log('Exactly once: all three nodes applied each acknowledged write once, in the same order.')

function whole(text: string): number {
  if (/^[0-9]{1,9}$/.test(text)) return Number(text)
  console.error(`Not a whole number: ${text}\n${usage}`)
  process.exit(64)
}
