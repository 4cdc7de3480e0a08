// Damaged, renamed, missing and foreign log files in a backup directory. A restore reaches the end of the log, or it
// names a file and a point that works. With repaired checksums, it may restore other data, which loads or is refused.

import assert from 'node:assert/strict'
import { exitCodes, FatalError, InvalidSnapshotError } from '../../../src/server/base/errors.ts'
import { followLog } from '../../../src/server/recovery/backups/chain.ts'
import { type ListedBackup, listBackups } from '../../../src/server/recovery/backups/listing.ts'
import { type LogFile, LogFileError, logFileNamed, readLogFile } from '../../../src/server/recovery/backups/log-file.ts'
import { encodeSet } from '../../../src/server/store/command.ts'
import { decodeStore } from '../../../src/server/store/snapshot.ts'
import { Cluster, Directory } from '../../tools/backup-directory.ts'
import { Random } from '../../tools/random.ts'
import { withChecksums } from './files/checksums.ts'
import { mutated } from './mutate.ts'
import type { FuzzOptions } from './target.ts'

export const name = 'log-files'

const harms = ['damaged', 'damaged', 'crafted', 'crafted', 'crafted', 'renamed', 'missing', 'foreign'] as const
type Harm = (typeof harms)[number]
type Sample = Awaited<ReturnType<typeof sample>>

export async function run({ inputs, seed, progress }: FuzzOptions): Promise<void> {
  const original = await sample()
  for (let done = 1; done <= inputs; done++) {
    const inputSeed = seed + done - 1
    const random = new Random(inputSeed)
    const harm = random.pick(harms)
    try {
      await restore(random, original, harm)
    } catch (error) {
      throw new Error(`A ${harm} log file did harm (--inputs 1 --seed ${inputSeed})`, { cause: error })
    }
    if (done % 100 === 0 || done === inputs) progress(done)
  }
}

/** A backup at entry 10 with log files through entry 60, and the files of a fork that has the same names and terms. */
async function sample() {
  const [cluster, directory, foreign] = [new Cluster(), new Directory(), new Directory()]
  const fork = cluster.through(5).fork(5)
  for (const [each, files] of [
    [cluster, directory],
    [fork, foreign],
  ] as const) {
    each.elect(cluster.base.term + 2)
    await files.backUp(each.through(10))
    for (let number = 11; number <= 60; number++) {
      const payload = encodeSet(`k${number % 7}`, Buffer.from(`{"n":${number}}`), null)
      if (number % 17 === 0) each.elect(cluster.base.term + number)
      else each.add(number % 2 === 0 ? { key: `key-${number}` } : { kind: 'store', key: `key-${number}`, payload })
    }
    await files.save(each)
  }
  return { cluster, directory, foreign, whole: await directory.restore() }
}

async function restore(random: Random, original: Sample, harm: Harm): Promise<void> {
  const directory = await new Directory().add(original.directory)
  // No reader can know of a last file that is missing.
  const name = random.pick(directory.logs.slice(0, harm === 'missing' ? -1 : undefined))
  const file = await inflict(random, { directory, name, harm }, original)
  const isRead = file !== null && (await isReadable(directory, file))
  const isSame = isRead && original.directory.read(name).equals(directory.read(file.path.replace('/backups/', '')))
  if (harm === 'damaged' || harm === 'renamed') assert.equal(isRead, isSame, 'The reader has accepted the file')

  const { backups, files } = await listBackups(directory.disk, '/backups')
  const start = backups[0] as ListedBackup
  const chain = await followLog({ disk: directory.disk, start, files, later: [], onFile: async () => {} })
  const outcome = await directory.restore().catch(refusal)
  if (typeof outcome !== 'string') {
    assert.ok(isSame || (harm === 'crafted' && isRead), 'The restore has accepted the file')
    assert.equal(outcome.index, original.whole.index)
    const { index, term, timestampMs, clusterTimeMs } = outcome.last
    const metadata = { lastIncluded: { index, term }, timestampMs, clusterTimeMs, configuration: { members: [] } }
    await decodeStore(outcome.store(), metadata, async () => {}).catch((error: unknown) => {
      // The store trusts a committed entry, as it does in a crafted segment. The node then refuses its snapshot.
      if (isSame || !(error instanceof InvalidSnapshotError)) throw error
    })
    if (isSame) assert.deepEqual(outcome.kept, original.whole.kept)
    return
  }
  assert.ok(!isSame, outcome)
  assert.match(outcome, /\d\.log/)
  if (file !== null && !isRead && harm !== 'renamed') assert.ok(outcome.includes(file.path), outcome)
  assert.ok(outcome.includes(`--until ${chain.end.index}.`), outcome)
  const { index, kept } = await directory.restore({ index: chain.end.index })
  assert.equal(index, chain.end.index)
  if (harm === 'crafted') return
  // Every file before the harmed one counts.
  assert.equal(index, logFileNamed('', name)?.first)
  assert.deepEqual(
    kept,
    original.whole.kept.filter((each) => each <= index),
  )
}

/** Resolves with the file that takes the place of the one with this name. */
async function inflict(
  random: Random,
  { directory, name, harm }: { readonly directory: Directory; readonly name: string; readonly harm: Harm },
  { foreign }: Sample,
): Promise<LogFile | null> {
  const bytes = directory.read(name)
  await directory.disk.remove(`/backups/${name}`)
  if (harm === 'missing') return null
  const { first, last } = logFileNamed('', name) as LogFile
  const shift = () => random.pick([-2, -1, 1, 2])
  const indexes = random.pick([
    [first + shift(), last],
    [first, last + shift()],
    [first, 9e15],
  ])
  const newName = harm === 'renamed' ? `${indexes.map((index) => `${index}`.padStart(16, '0')).join('-')}.log` : name
  const damaged = mutated(random, bytes)
  const contents = { damaged, crafted: withChecksums(name, damaged), renamed: bytes, foreign: foreign.read(name) }
  await directory.write(newName, contents[harm])
  return logFileNamed('/backups', newName)
}

async function isReadable({ disk }: Directory, file: LogFile): Promise<boolean> {
  try {
    await readLogFile(disk, file)
    return true
  } catch (error) {
    if (error instanceof LogFileError && error.message.startsWith(file.path)) return false
    throw error
  }
}

/** Returns the message of a refusal, and throws all other errors. */
function refusal(error: unknown): string {
  if (error instanceof FatalError && error.exitCode === exitCodes.dataError) return error.message
  throw error
}
