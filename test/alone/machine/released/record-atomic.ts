// Writes atomic-log.jsonl with the library of release 0.7, from the history of this repository:
//   node --import tsx test/alone/machine/released/record-atomic.ts

import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { commitOfRelease, extract } from '../../../../scripts/harness/previous-release.ts'
import { commandAt, program } from './atomic-program.ts'

const directory = await mkdtemp(join(tmpdir(), 'raft-released-machine-'))
await extract(commitOfRelease('0.7.0'), directory, ['src', 'package.json'])
const [{ Replica }, { rulesOf }, { beginOf }, { writeForDigest }] = await Promise.all(
  ['replica', 'rules', 'log-commands', 'snapshots/format'].map(
    (name) => import(join(directory, `src/machine/${name}.ts`)),
  ),
).finally(() => rm(directory, { recursive: true }))

const replica = new Replica(rulesOf(program), { ran() {}, addedJob() {} })
const lines = Array.from({ length: 401 }, (_, index) => {
  const command = index === 0 ? beginOf(rulesOf(program)) : commandAt(index)
  const result = replica.apply(command, 0, 1)
  const texts = index % 200 === 0 ? [replica.write(), writeForDigest(replica.contents)] : []
  const [snapshot, digest] = texts.map((portions) => [...portions].join(''))
  return `${JSON.stringify({ command, result, snapshot, digest })}\n`
})
await writeFile(join(import.meta.dirname, 'atomic-log.jsonl'), lines.join(''))
