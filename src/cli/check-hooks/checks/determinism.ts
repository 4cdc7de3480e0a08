// Two instances that get the same log must reach the same state, even if they get it in different batches. The
// cluster compares results by their exact text, and stops a `deterministic` instance whose text differs.

import type { Entry } from '../../../server/raft/entry.ts'
import type { Check, PeerSubject } from '../check.ts'
import { clippedText, Failure, Skip } from '../finding.ts'
import type { Subject } from '../subject.ts'
import { expectSameDigests } from './digests.ts'

const why =
  'take the time from the "timestamp" of the command, sort unordered data, and do not use random numbers, host names or clocks'

export const determinism: readonly Check[] = [
  {
    name: 'determinism',
    claim: 'two instances that get the same log return the same results and reach the same state',
    async run({ subject, peer }) {
      if (peer === null)
        throw new Skip('there is no second instance: start one and give the URL of its hooks with --peer')
      const other = peer.subject
      await begin(subject, peer)
      await compareResults(subject, other)
      await expectSameDigests(subject, other)
      const [mine, its] = [await subject.hooks.snapshot(), await other.hooks.snapshot()]
      if (mine === null || its === null)
        return 'only the results were compared, because the application offers no snapshots'
      if (mine.body.equals(its.body)) return undefined
      if (await subject.snapshotsAreRepeatable()) {
        const at = mine.body.findIndex((byte, position) => byte !== its.body[position])
        const offset = at < 0 ? mine.body.length : at
        await exchangeStates(subject, other)
        return `the snapshots differ from byte ${offset} on, but each instance continues correctly from the snapshot of the other`
      }
      await exchangeStates(subject, other)
      return 'two snapshots of the same state differ, but each instance continues correctly from the snapshot of the other'
    },
  },
]

export const exactResults: readonly Check[] = [
  {
    name: 'deterministic',
    claim: 'the application gives each command the same result, character for character',
    async run({ subject, peer }) {
      const ofPeer = peer?.subject.results ?? new Map<number, string>()
      if (!subject.restoresWell && ofPeer.size === 0)
        throw new Skip('this check needs a working restore hook, or a second instance with --peer')
      for (const [index, text] of ofPeer) expectSameText(subject, index, text, 'On the second instance')
      if (subject.restoresWell) await replay(subject)
      if (subject.description.machine?.deterministic === true) return undefined
      return '"machine" does not say "deterministic", so an instance whose results differ keeps serving clients'
    },
  },
]

async function replay(subject: Subject): Promise<void> {
  const old = await subject.snapshot()
  const batch = subject.log.append(100)
  await subject.take(batch)
  await subject.restore(old)
  const outcome = await subject.deliver(batch)
  subject.resultsOf(outcome, batch)
  const texts = outcome.type === 'applied' ? outcome.results : []
  for (const [at, { index }] of batch.entries()) expectSameText(subject, index, texts[at] ?? 'null', 'In a replay')
}

function expectSameText(subject: Subject, index: number, text: string, where: string): void {
  const first = subject.results.get(index)
  if (first === undefined || first === text) return
  const met = `${where}, command ${index} returns ${clippedText(text)}, but it returned ${clippedText(first)} the first time`
  const remedy = `write equal results as equal text, ${why}`
  if (subject.description.machine?.deterministic === true)
    throw new Failure(`${met}. The sidecar would stop this instance or set it aside: ${remedy}`)
  throw new Skip(
    `${met}. Hooks that are declared deterministic, as our libraries do by default, would be stopped: ${remedy}`,
  )
}

/** Brings both instances to the same state: both are new, or the second restores a snapshot of the first. */
async function begin(subject: Subject, { subject: other, position }: PeerSubject): Promise<void> {
  const now = await other.hooks.position()
  if (now !== position)
    throw new Failure(
      `The second instance went from position ${position} to ${now} without a command, so the instances share a database, and a node stops delivery: change to a listener, or give each instance its own database`,
    )
  if (position === subject.log.start) return
  const snapshot = await subject.hooks.snapshot()
  const outcome =
    snapshot === null ? null : await other.hooks.restore(snapshot, subject.log.versionAt(snapshot.position))
  if (outcome?.type === 'restored') return
  throw new Skip(
    `the second instance started at position ${position} and the first at ${subject.log.start}: start both with empty state`,
  )
}

/** Sends the second instance the same commands in different batches. */
async function compareResults(subject: Subject, other: Subject): Promise<void> {
  const held = await other.hooks.position()
  const log = subject.log.after(held)
  for (let from = 0, size = 1; from < log.length; from += size, size = Math.min(size * 2, 1000)) {
    const batch = log.slice(from, from + size)
    await expectSameResults(subject, other, batch, 'The')
  }
}

/** Sends the second instance commands that the first one has already applied. */
async function expectSameResults(subject: Subject, other: Subject, batch: readonly Entry[], beginning: string) {
  const found = subject.differentResult(batch, await other.take(batch))
  if (found === null) return
  const { index, result, firstResult } = found
  throw new Failure(
    `${beginning} first instance returned ${firstResult} for command ${index}, and the second ${result}: ${why}`,
  )
}

async function exchangeStates(subject: Subject, other: Subject): Promise<void> {
  const [mine, its] = [await subject.snapshot(), await other.snapshot()]
  await other.restore(mine)
  await subject.restore(its)
  const batch = subject.log.append(4)
  await subject.take(batch)
  await expectSameResults(subject, other, batch, 'After each instance had restored the snapshot of the other, the')
}
