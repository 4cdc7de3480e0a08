// Damaged files of a data directory, and damaged backups. `log verify` and the start must agree on them, and a node
// either refuses to start or works.

import { basename } from 'node:path'
import { entryJson, entryLine } from '../../../src/cli/offline/log-entry.ts'
import { logReport, logScreen } from '../../../src/cli/offline/log-report.ts'
import { since } from '../../../src/common/cluster-version.ts'
import { exitCodes, FatalError, InvalidSnapshotError, ProposalError } from '../../../src/server/base/errors.ts'
import { beginningAfter } from '../../../src/server/raft/beginning.ts'
import { checkBackup, checkContents } from '../../../src/server/recovery/check-backup.ts'
import { restoreDirectory } from '../../../src/server/recovery/new-directory.ts'
import { type Inspection, inspectDirectory } from '../../../src/server/storage/directory/inspect-directory.ts'
import { Cursor } from '../../../src/server/storage/small-files/cursor.ts'
import { KnownPeersFile } from '../../../src/server/storage/small-files/known-peers.ts'
import { snapshotId } from '../../../src/server/storage/snapshots/snapshot-file.ts'
import { OpenSnapshot } from '../../../src/server/storage/snapshots/stored-snapshot.ts'
import { encodeSet, encodeStoreCommand } from '../../../src/server/store/command.ts'
import type { StoreView } from '../../../src/server/store/store.ts'
import { Random } from '../../tools/random.ts'
import { MemoryDisk } from '../../tools/storage/memory-disk.ts'
import { randomCommand } from '../../tools/store/random-commands.ts'
import { withChecksums } from './files/checksums.ts'
import { TimelessNode } from './files/timeless-node.ts'
import { directory } from './lone-node.ts'
import { mutated } from './mutate.ts'
import type { FuzzOptions } from './target.ts'

export const name = 'files'

type Files = ReadonlyMap<string, Buffer>

const backupPath = '/backups/backup'
const timeoutMs = 5000

export async function run({ inputs, seed, progress }: FuzzOptions): Promise<void> {
  const directories = [await writtenByNode(true), await writtenByNode(false)]
  const slotFiles = await otherSlotFiles()
  for (let done = 1; done <= inputs; done++) {
    const inputSeed = seed + done - 1
    const random = new Random(inputSeed)
    const isOtherFile = random.chance(0.05)
    const original = new Map([...random.pick(directories), ...(isOtherFile ? slotFiles : [])])
    const [path, bytes] = random.pick([...(isOtherFile ? slotFiles : original)])
    const damaged = mutated(random, bytes)
    const isCrafted = random.chance(0.5)
    const content = isCrafted ? withChecksums(basename(path), damaged) : damaged
    try {
      const isBackup = snapshotId(basename(path)) !== null && random.chance(0.5)
      if (isBackup) await restore(content)
      else await start(new Map(original).set(path, content), isCrafted)
    } catch (error) {
      const kind = isCrafted ? 'crafted' : 'damaged'
      throw new Error(`A ${kind} ${basename(path)} did harm (--inputs 1 --seed ${inputSeed})`, { cause: error })
    }
    if (done % 100 === 0 || done === inputs) progress(done)
  }
}

/** The files that a real node has written: segments, a snapshot if `hasSnapshot` is true, and all other files. */
async function writtenByNode(hasSnapshot: boolean): Promise<Files> {
  const machine = new MemoryDisk()
  machine.createDirectory(directory)
  const lone = await TimelessNode.open(machine.mount())
  await mustWork(lone)
  const { node } = lone
  const random = new Random(1)
  const write = (payload: Buffer, key: string) => lone.settles(node.propose({ kind: 'store', payload, key }, timeoutMs))
  await write(encodeStoreCommand({ op: 'version', version: since.tables }), 'upgrade')
  for (let n = 1; !hasEveryRow(node.store); n++)
    await write(encodeStoreCommand(randomCommand(random, node.store)), `~0123456789abcdef.${n}.${n}`)
  for (let n = 0; n < 12; n++) {
    const payload = encodeSet(`k${n}`, Buffer.from(JSON.stringify({ n: ['x'.repeat(300)] })), null)
    await write(payload, `key-${n}`)
    if (hasSnapshot && n === 6) await lone.settles(node.takeSnapshot())
  }
  await lone.settles(node.stop(0))
  return machine.files()
}

function hasEveryRow({ locks, schedules, queues }: StoreView): boolean {
  return locks.size > 0 && schedules.size > 0 && queues.all().some(({ jobs }) => jobs.byState.running.size > 0)
}

/** The files with the node's knowledge about its peers, and with the position of the application. */
async function otherSlotFiles(): Promise<Files> {
  const machine = new MemoryDisk()
  machine.createDirectory(directory)
  const disk = machine.mount()
  const knownPeers = await KnownPeersFile.open(disk, directory)
  const run = { number: 1, id: 'feedfacefeedface', former: [] }
  await knownPeers.save(new Map([['n2', { incarnation: 'cafe', run, currentTerm: 1, lastIndex: 5 }]]))
  const cursor = await Cursor.open(disk, directory)
  await cursor.highest.save(3)
  return machine.files()
}

async function start(files: Files, isCrafted: boolean): Promise<void> {
  const inspection = await inspectDirectory({ disk: diskOf(files), directory, isHeld: false })
  const looked = { path: directory, heldBy: null, inspection }
  JSON.stringify(logReport(looked))
  logScreen(looked)
  const { cluster = 'c', nodeId = 'n1' } = inspection.metafile?.content?.identity ?? {}
  const isRefused = inspection.verdict.kind === 'damaged' || cluster !== 'c' || nodeId !== 'n1'
  const lone = await TimelessNode.open(diskOf(files)).catch(refusal)
  if ((lone === null) !== isRefused)
    throw new Error(`log verify says ${inspection.verdict.kind}, but the start does not agree`)
  // Without new checksums, the start accepts only data that a node has written, so there is nothing more to check.
  if (lone === null || !isCrafted) return
  await dump(inspection).catch(refusal)
  await problemOf(lone)
}

async function dump({ entries }: Inspection): Promise<void> {
  for await (const entry of entries(0, Number.MAX_SAFE_INTEGER)) {
    entryJson(entry, null)
    entryLine(entry, null)
  }
}

async function restore(backup: Buffer): Promise<void> {
  const disk = diskOf(new Map([[backupPath, backup]]))
  try {
    const checked = await checkBackup(disk, backupPath)
    await checkContents(disk, checked, async () => {})
    await disk.makeDirectory(directory)
    const identity = { cluster: 'c', name: 'n1', incarnation: 'ffeeddccbbaa9988', peerAddress: 'a:1' }
    const state = await OpenSnapshot.open(disk, backupPath, checked.verified)
    const after = beginningAfter(checked.verified.metadata.lastIncluded, Date.now())
    const log = { after, entries: [], segmentBytes: 4096 }
    await restoreDirectory({ disk, directory, identity, state, ...log, mayGoOn: () => {} })
    await state.close()
  } catch (error) {
    if (error instanceof InvalidSnapshotError) return
    throw error
  }
  await mustWork(await TimelessNode.open(disk))
}

function diskOf(files: Files) {
  return MemoryDisk.holding(files).mount()
}

/** Returns null when the directory was refused as damaged, and throws all other errors. */
function refusal(error: unknown): null {
  if (error instanceof FatalError && error.exitCode === exitCodes.dataError) return null
  throw error
}

async function mustWork(lone: TimelessNode): Promise<void> {
  const problem = await problemOf(lone)
  if (problem !== null) throw new Error(`The node does not work: ${problem}`)
}

/**
 * Starts the node and writes a key. Null: both worked. Otherwise the message in which the node says why it cannot use
 * its data.
 */
async function problemOf(lone: TimelessNode): Promise<string | null> {
  const { node, failures } = lone
  const command = { kind: 'store', payload: encodeSet('a', Buffer.from('1'), null) } as const
  const writing = node.start().then(() => node.propose(command, timeoutMs))
  const hasSettled = await lone.settles(writing)
  const [failure] = failures
  if (failure !== undefined) {
    refusal(failure)
    return failure.message
  }
  if (!hasSettled) throw new Error('The node hangs')
  try {
    await writing
    return null
  } catch (error) {
    // For example, a damaged configuration may no longer name this node.
    if (error instanceof ProposalError) return error.message
    throw error
  }
}
