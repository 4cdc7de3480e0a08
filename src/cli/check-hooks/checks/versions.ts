// An application that describes itself in `machine`. It must refuse what a newer release of it has written, because it
// may have been rolled back since the sidecar asked for its version.

import type { Capabilities } from '../../../server/node/shared/application-views.ts'
import type { Check } from '../check.ts'
import { Failure, Skip } from '../finding.ts'
import { difference, last, range, type State, type Subject } from '../subject.ts'

const maxVersion = 2 ** 31 - 1

export const versions: readonly Check[] = [
  {
    name: 'machine',
    claim: 'the application describes itself in the field "machine" of its position, in every answer',
    async run({ subject }) {
      if (subject.description.problem !== null) throw new Failure(subject.description.problem)
      const first = JSON.stringify(machineOf(subject))
      const now = JSON.stringify((await subject.hooks.describe()).machine)
      if (now === first) return first
      throw new Failure(`machine was ${first} at the start, and is ${now} now: send the same in every answer`)
    },
  },
  {
    name: 'newer-command',
    claim: 'the application answers 503 to a batch with a version that it does not know, and applies nothing of it',
    async run({ subject }) {
      const newer = newerVersion(subject)
      const batch = subject.log.append(2)
      const before = await subject.state()
      const body = subject.bodyOf(batch, { versionAt: (index) => (index === last(batch).index ? newer : newer - 1) })
      const { status } = await subject.hooks.applyBody(body, batch)
      const what = `The batch ${range(batch)}, whose last command has version ${newer},`
      await expectRefused(subject, { before, status, what, remedy: 'check all versions before you apply a command' })
      await subject.take(batch)
      return undefined
    },
  },
  {
    name: 'newer-snapshot',
    claim: 'the application answers 503 to a snapshot with a version that it does not know, and keeps its state',
    async run({ subject }) {
      const newer = newerVersion(subject)
      const old = await subject.snapshot()
      if (!subject.restoresWell) throw new Skip('this check needs a working restore hook')
      await subject.take(subject.log.append(3))
      const before = await subject.state()
      const { status } = await subject.hooks.putSnapshot(old, newer)
      const what = `A snapshot with raft-version ${newer}`
      await expectRefused(subject, { before, status, what, remedy: 'check the header before you change the state' })
      return undefined
    },
  },
]

function machineOf({ description }: Subject): Capabilities {
  if (description.machine !== null && description.machine !== undefined) return description.machine
  throw new Skip('the check machine must pass first')
}

function newerVersion(subject: Subject): number {
  const { version } = machineOf(subject)
  if (version === maxVersion) throw new Skip(`no version is higher than ${maxVersion}`)
  return version + 1
}

interface Attempt {
  readonly before: State
  readonly status: number
  /** The request, as the subject of a sentence. */
  readonly what: string
  readonly remedy: string
}

async function expectRefused(subject: Subject, { before, status, what, remedy }: Attempt): Promise<void> {
  if (status !== 503) {
    const { version } = machineOf(subject)
    throw new Failure(`${what} was answered ${status}: answer 503 to a version above ${version}, and change nothing`)
  }
  const changed = difference(before, await subject.state())
  if (changed !== null) throw new Failure(`${what} was answered 503, but ${changed}: ${remedy}`)
}
