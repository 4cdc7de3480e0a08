// Writes log.jsonl with the library of release 0.6, from the history of this repository:
//   node --import tsx test/alone/machine/released/record.ts

import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { commitOfRelease, extract } from '../../../../scripts/harness/previous-release.ts'
import { first, second } from './program.ts'

const directory = await mkdtemp(join(tmpdir(), 'raft-released-machine-'))
await extract(commitOfRelease('0.6.0'), directory, ['src', 'package.json'])
const [{ Replica }, { rulesOf }, { beginOf, upgradeOf }] = await Promise.all(
  ['replica', 'rules', 'log-commands'].map((name) => import(join(directory, `src/machine/${name}.ts`))),
).finally(() => rm(directory, { recursive: true }))

const replica = new Replica(rulesOf(second), { ran() {}, addedJob() {} })
const lines: string[] = []
let nowMs = 1_000_000

function record(command: unknown, version: number, hasSnapshot = false): void {
  nowMs += 11 * (lines.length % 3)
  const result = replica.apply(structuredClone(command), nowMs, version)
  const snapshot = hasSnapshot ? [...replica.write()].join('') : undefined
  lines.push(`${JSON.stringify({ command, nowMs, version, result, snapshot })}\n`)
}

record({ call: 'collect' }, 1, true)
for (const version of [1, 2]) {
  record(beginOf(rulesOf(first)), version)
  record(upgradeOf(rulesOf(second)), version, true)
  for (let step = 0; step < 30; step++) {
    const call = ['transfer', 'plan', 'transfer', 'reopen', 'plan'][step % 5]
    const args = { from: ['ada', 'bob'][step % 2], to: ['bob', 'typo', 'ada'][step % 3], cents: (step * 37) % 100 }
    record({ call, args }, version, step === 16)
  }
  for (const command of [{ call: 'collect' }, { call: 'fee' }, 'foreign', { machine: 'tick' }]) record(command, version)
  const { start, jobs } = replica.contents.outboxes.get('receipts')
  const move = { queue: 'receipts', id: `move ${version}` }
  record({ machine: 'moving', ...move }, version)
  record({ machine: 'moved', ...move, mark: { count: start.count + 7, hash: 0 } }, version)
  record({ machine: 'moved', ...move, mark: { count: start.count + 7, hash: jobs[6].hash } }, version, true)
}
await writeFile(join(import.meta.dirname, 'log.jsonl'), lines.join(''))
