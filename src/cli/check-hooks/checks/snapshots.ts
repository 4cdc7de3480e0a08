// Snapshots of the application's state. With them, the log can be compacted, and an instance can restart with empty
// state.

import { encodingOf } from '../../../server/delivery/http/response.ts'
import type { Entry } from '../../../server/raft/entry.ts'
import { encodingWarning } from '../../../server/storage/snapshots/application-part.ts'
import type { Check } from '../check.ts'
import { Failure, Skip } from '../finding.ts'
import type { FetchedSnapshot } from '../hooks.ts'
import { difference, range, type Subject } from '../subject.ts'

/** More than the default limit of nginx and of most frameworks. */
const largeSnapshotBytes = 4 * 1024 * 1024

export const snapshots: readonly Check[] = [
  {
    name: 'snapshot',
    claim: 'the application returns its state, with the index of the last command in raft-position',
    async run({ subject }) {
      const [first, second] = [await subject.snapshot(), await subject.snapshot()]
      for (const { position } of [first, second]) expectAt(position, subject.log.lastIndex, 'The snapshot')
      await subject.take(subject.log.append(3))
      const after = await subject.snapshot()
      expectAt(after.position, subject.log.lastIndex, 'The snapshot after three more commands')
      if (!first.body.equals(second.body)) {
        return 'two snapshots of the same state differ, so the checks use only the position to see whether a command was applied'
      }
      if (first.body.equals(after.body)) {
        return 'three commands did not change the state, so the checks see little: give commands that change it with --command'
      }
      return undefined
    },
  },
  {
    name: 'snapshot-end',
    claim: 'a node notices a snapshot that was cut short',
    async run({ subject }) {
      const { headers, read } = await subject.openSnapshot()
      await read()
      if ('content-length' in headers || 'raft-end' in headers) return undefined
      throw new Failure(
        'The snapshot has no proof of its end, so a node refuses it: send Content-Length, or repeat the header raft-end and append its text to the state',
      )
    },
  },
  {
    name: 'snapshot-encoding',
    claim: 'no middleware compresses the snapshot',
    async run({ subject }) {
      const { headers, read } = await subject.openSnapshot()
      await read()
      const encoding = encodingOf(headers)
      // Only warn, because the hook may unpack the state itself. The next check tests that.
      if (encoding !== undefined) throw new Skip(encodingWarning(encoding))
      return undefined
    },
  },
  {
    name: 'restore',
    claim:
      'after restoring an older snapshot, the application has its position and state, and returns the same results as before',
    async run({ subject }) {
      const old = await subject.snapshot()
      const later = subject.log.append(4)
      await subject.take(later)
      const expected = await subject.snapshot()
      await subject.restore(old)
      const restoring = `After restoring the snapshot at ${old.position}`
      await expectSnapshot(subject, old, restoring)
      await subject.retake(later, restoring)
      await expectSnapshot(subject, expected, `${restoring} and applying ${range(later)} again`)
      subject.restoresWell = true
      if (await subject.bytesShowState()) return undefined
      return 'equal states can have different bytes in this format, so the checks compare results and digests: give commands whose results depend on the state'
    },
  },
  {
    name: 'restore-newer',
    claim: 'after restoring a snapshot that is ahead of it, the application continues after that snapshot',
    async run({ subject }) {
      const old = await subject.snapshot()
      await subject.take(subject.log.append(3))
      const ahead = await subject.snapshot()
      await subject.restore(old)
      await subject.restore(ahead)
      await expectSnapshot(
        subject,
        ahead,
        `After restoring the snapshot at ${ahead.position} from position ${old.position}`,
      )
      await subject.take(subject.log.append(1))
      return undefined
    },
  },
  {
    name: 'restore-broken-off',
    claim: 'an interrupted restore does not change the state',
    async run({ subject }) {
      const old = await subject.snapshot()
      await subject.take(subject.log.append(3))
      const before = await subject.state()
      const half = old.body.length >> 1
      for (const [what, size] of [
        [`half of a snapshot (${half} bytes)`, half],
        [`a snapshot of ${old.body.length} bytes, one less than its Content-Length`, old.body.length],
      ] as const) {
        const exchange = subject.hooks.beginRestore({
          position: old.position,
          version: subject.log.versionAt(old.position),
          sizeBytes: old.body.length + 1,
        })
        await exchange.write(old.body.subarray(0, size))
        await exchange.cut()
        const changed = difference(before, await subject.stateAfterCut())
        if (changed === null) continue
        throw new Failure(
          `The connection ended after ${what}, and ${changed}: replace the old state only after the last byte has arrived, and compare its size with the header raft-length`,
        )
      }
      // An application without the hook has also changed nothing.
      await subject.restore(old)
      return undefined
    },
  },
  {
    name: 'restore-length',
    claim: 'a snapshot whose size differs from raft-length is refused',
    async run({ subject }) {
      const current = await subject.snapshot()
      if (!subject.restoresWell) throw new Skip('this check needs a working restore hook')
      // The body is a valid state, so a hook that ignores the header comes to no harm.
      const version = subject.log.versionAt(current.position)
      const { status } = await subject.hooks.putSnapshot(current, version, current.body.length + 1)
      if (status >= 400) return undefined
      throw new Skip(
        'the hook ignores the header raft-length, so it would restore a body that a proxy or a framework has dropped: answer 400 unless you have read that many bytes',
      )
    },
  },
  {
    name: 'snapshot-moment',
    claim: 'the application applies commands while a snapshot is read, and the snapshot does not contain them',
    async run({ subject }) {
      const reference = await subject.snapshot()
      const opened = await subject.openSnapshot()
      const later = subject.log.append(3)
      await takeWhileRead(subject, later)
      const body = await opened.read()
      expectAt(opened.position, reference.position, 'A snapshot that was read slowly')
      if ((await subject.snapshotsAreRepeatable()) && !body.equals(reference.body)) {
        throw new Failure(
          `The snapshot at ${opened.position} changed when commands ${range(later)} were applied while it was read: copy the state before you send the headers`,
        )
      }
      if (!subject.restoresWell) return undefined
      await subject.restore({ position: opened.position, body })
      await subject.retake(later, 'After restoring a snapshot that was read while commands were applied')
      return undefined
    },
  },
  {
    name: 'portions',
    claim: 'commands have the same results and effects in one batch and one at a time',
    async run({ subject }) {
      const old = await subject.snapshot()
      if (!subject.restoresWell) throw new Skip('this check needs a working restore hook')
      const later = subject.log.append(6)
      await subject.take(later)
      const together = await subject.snapshot()
      await subject.restore(old)
      for (const command of later) {
        await subject.retake([command], 'When it is sent alone and not in a batch')
      }
      await expectSnapshot(
        subject,
        together,
        `After commands ${range(later)} were sent one at a time and not in one batch`,
      )
      return undefined
    },
  },
]

/**
 * The checks cannot build a large state in the application's format, so they append spaces to a small one. The
 * application may refuse that content, but not its size.
 */
export const largeSnapshot: Check = {
  name: 'large-snapshot',
  claim: 'a snapshot of 4 MiB is not refused for its size',
  async run({ subject }) {
    const current = await subject.snapshot()
    if (!subject.restoresWell) throw new Skip('this check needs a working restore hook')
    const { position } = current
    const body = Buffer.alloc(Math.max(largeSnapshotBytes, current.body.length), ' ')
    current.body.copy(body)
    const { status } = await subject.hooks
      .putSnapshot({ position, body }, subject.log.versionAt(position))
      .catch((error) => {
        throw error instanceof Failure
          ? new Skip(`a snapshot was padded with spaces to 4 MiB, and ${error.message}`)
          : error
      })
    if (status === 413) {
      throw new Failure(
        'PUT /snapshot with 4 MiB was answered 413, so a new instance could not get a state of that size: remove the limit for this route, in nginx with client_max_body_size 0',
      )
    }
    if (status >= 400 && (await acceptsPadding(subject, current))) {
      throw new Failure(
        `PUT /snapshot with 4 MiB was answered ${status}, although a smaller one with the same padding was restored: remove the limit for the size of the body, in Django by reading it with request.read()`,
      )
    }
    await subject.restore(current)
    return status < 300
      ? undefined
      : `the answer was ${status}, perhaps because the check padded the snapshot with spaces`
  },
}

async function acceptsPadding({ hooks, log }: Subject, { position, body }: FetchedSnapshot): Promise<boolean> {
  const padded = { position, body: Buffer.concat([body, Buffer.alloc(1024, ' ')]) }
  const answer = await hooks.putSnapshot(padded, log.versionAt(position)).catch(() => null)
  return answer !== null && answer.status < 300
}

async function takeWhileRead(subject: Subject, commands: readonly Entry[]): Promise<void> {
  try {
    await subject.take(commands)
  } catch (error) {
    if (!(error instanceof Failure)) throw error
    throw new Failure(
      `The application did not accept commands ${range(commands)} while a snapshot was read: ${error.message}. Continue to apply commands after you have sent the headers of the snapshot`,
      { cause: error },
    )
  }
}

function expectAt(position: number, expected: number, what: string): void {
  if (position === expected) return
  throw new Failure(
    `${what} has raft-position ${position}, but the last command in the state is ${expected}: read the state and its position in one transaction`,
  )
}

async function expectSnapshot(subject: Subject, expected: FetchedSnapshot, when: string): Promise<void> {
  await subject.expectPosition(expected.position, when)
  const found = await subject.snapshot()
  expectAt(found.position, expected.position, `${when}, the snapshot`)
  if (!(await subject.bytesShowState()) || found.body.equals(expected.body)) return
  const unread =
    found.body.length < expected.body.length
      ? '. If the state is empty, the hook has not read the body: compare its size with the header raft-length'
      : ''
  throw new Failure(
    `${when}, the snapshot differs from the expected one (${found.body.length} bytes, expected ${expected.body.length}): restore the whole state and nothing else${unread}`,
  )
}
