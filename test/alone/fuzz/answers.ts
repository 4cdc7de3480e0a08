// Sends a real node the answers of an application that breaks the contract in every way. The node must continue. After
// the application answers correctly again, it must have every committed command, in order and once.

import { setImmediate as turnOfEventLoop } from 'node:timers/promises'
import { until } from '../../../scripts/harness/until.ts'
import { connectApplication } from '../../../src/server/delivery/application.ts'
import { systemClock } from '../../../src/server/node/wiring/system-clock.ts'
import { Random } from '../../tools/random.ts'
import { MemoryDisk } from '../../tools/storage/memory-disk.ts'
import { HostileApplication } from './answers/application.ts'
import { JumpingClock, requestTimeoutMs } from './answers/clock.ts'
import { directory, openLoneNode } from './lone-node.ts'
import type { FuzzOptions } from './target.ts'

export const name = 'answers'

/** A node keeps its whole log and all results, so each round takes longer than the one before. */
const answersPerNode = 5000
const answersPerRound = 100
const commandsAtOnce = 20
const maxBatchCommands = 5
const timeoutMs = 60_000
/** A round takes far fewer turns of the event loop, on a machine of any speed. */
const patienceTurns = 5_000_000

export async function run({ inputs, seed, progress }: FuzzOptions): Promise<void> {
  for (let done = 0; done < inputs;) {
    const before = done
    done += await runNode({
      inputs: Math.min(answersPerNode, inputs - before),
      seed: seed + before,
      progress: (count) => progress(before + count),
    })
  }
}

/** Resolves with the number of hostile answers that the node has got. */
async function runNode({ inputs, seed, progress }: FuzzOptions): Promise<number> {
  const clock = new JumpingClock()
  const application = await HostileApplication.start(seed, () => clock.timeOutRequests())
  const { url } = application
  const onFatal = (error: Error) => {
    throw new Error(`The node stopped (--inputs ${answersPerRound} --seed ${application.seed})`, { cause: error })
  }
  const { delivery, leadershipChanged, close } = connectApplication({
    url,
    healthPath: null,
    cluster: 'c',
    node: 'n1',
    timeoutMs: requestTimeoutMs,
    secrets: [],
    maxBatchCommands,
    maxBatchBytes: 1024 * 1024,
    highest: { load: () => 0, save: async () => {} },
    suspicion: { load: () => null, save: async () => {} },
    trust: { load: () => 0, save: async () => {} },
    positionHook: { load: () => false, save: async () => {} },
    acquired: { load: () => 0, save: async () => {} },
    startTerm: 0,
    results: { load: () => [], save: async () => {} },
    replacedStates: { save: () => Promise.reject(new Error('no repair is expected')) },
    clock,
    random: new Random(seed).next,
    logger: { info() {}, warn() {} },
    onFatal,
  })
  const disk = new MemoryDisk()
  disk.createDirectory(directory)
  const node = await openLoneNode({
    disk: disk.mount(),
    clock: systemClock,
    delivery,
    segmentBytes: 1024 * 1024,
    // A snapshot may hold what a hostile answer put into it, so the log stays whole.
    maxLogEntries: 1_000_000_000,
    onFatal,
  })
  await node.start()
  await until('the node to lead', () => node.holdsQuorum())

  const committed: number[] = []
  /** Proposes commands, and returns the index of the last one. */
  const propose = async (count: number) => {
    const payload = Buffer.from('{"n":[1]}')
    const proposals = Array.from({ length: count }, (_, at) =>
      node.proposeCommitted({ kind: 'json', payload, key: `key-${committed.length + at}` }, timeoutMs),
    )
    for (const { index } of await Promise.all(proposals)) committed.push(index)
    return committed.at(-1)
  }
  // Positions that are too high look like a shared database. Delivery then stops, and the next node takes over.
  const isStopped = () => delivery.blocked?.includes('instances share a database') === true
  let done = 0
  while (done < inputs && !isStopped()) {
    const answers = Math.min(answersPerRound, inputs - done)
    application.beHostile(answers)
    leadershipChanged({ event: 'acquired', leader: { id: 'n1' }, term: done + 1 })
    let isSnapshotOver = false
    const over = () => {
      isSnapshotOver = true
    }
    node.takeSnapshot().then(over, over)
    await happens('The application gives its hostile answers', async () => {
      const isIdle = node.appliedIndex('application') === node.commitIndex
      if (isIdle && application.hostileAnswers > 0) await propose(commandsAtOnce)
      return application.hostileAnswers === 0
    })
    await happens('The snapshot is taken or refused', () => isSnapshotOver)
    const last = await propose(1)
    await happens(
      'The application gets every command',
      () => isStopped() || (application.position === last && node.appliedIndex('application') === last),
    )
    const due = isStopped() ? committed.filter((index) => index <= application.position) : committed
    application.check(due, seed + done)
    done += answers
    progress(done)
  }
  await node.stop(0)
  await close()
  application.close()
  return done
}

/** Waits for a condition without pauses, because the application shares this event loop. */
async function happens(what: string, probe: () => boolean | Promise<boolean>): Promise<void> {
  for (let turns = 0; turns < patienceTurns; turns++) {
    if (await probe()) return
    await turnOfEventLoop()
  }
  throw new Error(`This did not happen within ${patienceTurns} turns of the event loop: ${what}`)
}
