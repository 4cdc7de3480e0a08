// The digest of the whole state, with which the cluster compares instances. A digest that depends on anything but the
// state makes equal instances look different.

import type { Check } from '../check.ts'
import { clipped, Failure, Skip } from '../finding.ts'
import type { DigestAnswer } from '../hooks.ts'
import { range, type Subject } from '../subject.ts'

const onlyState = 'compute the digest from the state alone, and sort unordered data'

export const digests: readonly Check[] = [
  {
    name: 'digest',
    claim: 'the application returns a digest with its position, and the same digest until the next command',
    async run({ subject }) {
      expectOffered(subject)
      const before = await stableDigest(subject)
      await subject.take(subject.log.append(3))
      const after = await stableDigest(subject)
      subject.digestsWell = true
      if (before.digest !== after.digest) return undefined
      return 'three commands did not change the digest: let it cover the whole state, or give commands that change it with --command'
    },
  },
  {
    name: 'digest-restore',
    claim: 'the digest is the same after a snapshot is restored, and after commands are applied again',
    async run({ subject }) {
      expectWorking(subject)
      const old = await subject.snapshot()
      if (!subject.restoresWell) throw new Skip('this check needs a working restore hook')
      const before = await subject.hooks.digest()
      const later = subject.log.append(4)
      await subject.take(later)
      const after = await subject.hooks.digest()
      await subject.restore(old)
      const restoring = `After restoring the snapshot at ${old.position}`
      expectSame(await subject.hooks.digest(), before, restoring)
      await subject.take(later)
      expectSame(await subject.hooks.digest(), after, `${restoring} and applying ${range(later)} again`)
      return undefined
    },
  },
  {
    name: 'digest-moment',
    claim: 'the digest waits for the batch in progress',
    async run({ subject }) {
      expectWorking(subject)
      const before = await subject.hooks.digest()
      const batch = subject.log.append(1000)
      const meanwhile = await digestsDuring(subject, subject.take(batch))
      const after = await subject.hooks.digest()
      const torn = meanwhile.find((found) => !isSame(found, before) && !isSame(found, after))
      if (torn === undefined) return undefined
      throw new Failure(
        `While the batch ${range(batch)} was applied, the digest was ${told(torn)}. That is neither the state before the batch nor the one after it: read the position and the state together, between two batches`,
      )
    },
  },
]

/** Compares two instances that have applied the same commands. */
export async function expectSameDigests(subject: Subject, other: Subject): Promise<void> {
  if (!subject.digestsWell) return
  expectSame(await other.hooks.digest(), await subject.hooks.digest(), 'On the second instance')
}

function expectOffered({ description }: Subject): void {
  if (description.machine?.digest === true) return
  throw new Skip('"machine" does not offer a digest: the cluster compares only results, and not the state')
}

function expectWorking(subject: Subject): void {
  expectOffered(subject)
  if (!subject.digestsWell) throw new Skip('the check digest must pass first')
}

async function stableDigest({ hooks, log }: Subject): Promise<DigestAnswer> {
  const found = await hooks.digest()
  if (found.position !== log.lastIndex) {
    throw new Failure(
      `The digest has position ${found.position}, but the last command in the state is ${log.lastIndex}: report the index of the last applied command`,
    )
  }
  expectSame(await hooks.digest(), found, 'At a second request without a command in between')
  return found
}

/** Asks for one digest after the other until `work` has ended. */
async function digestsDuring({ hooks }: Subject, work: Promise<unknown>): Promise<readonly DigestAnswer[]> {
  const found: DigestAnswer[] = []
  let isOver = false
  const end = () => {
    isOver = true
  }
  const ended = work.then(end, end)
  try {
    while (!isOver) found.push(await hooks.digest())
  } finally {
    await ended
  }
  await work
  return found
}

function expectSame(found: DigestAnswer, expected: DigestAnswer, when: string): void {
  if (isSame(found, expected)) return
  throw new Failure(`${when}, the digest is ${told(found)} instead of ${told(expected)}: ${onlyState}`)
}

function isSame(one: DigestAnswer, other: DigestAnswer): boolean {
  return one.position === other.position && one.digest === other.digest
}

function told({ position, digest }: DigestAnswer): string {
  return `${clipped(digest)} at position ${position}`
}
