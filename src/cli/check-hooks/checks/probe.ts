// A probe is a batch without commands. Any listener can get one, as after a restore, so each must survive it. One that
// answers 409 with its position, or sends `raft-probe: true`, keeps getting probes.

import type { Check } from '../check.ts'
import { Failure, Skip } from '../finding.ts'
import type { Subject } from '../subject.ts'

export const probe: Check = {
  name: 'probe',
  claim: 'the application answers a probe',
  // A listener that has crashed fails every later check.
  isFundamental: true,
  async run({ subject }) {
    const { log, tellsPosition } = subject
    const remedy = `Answer a batch without commands with ${tellsPosition ? '409 and the position' : '2xx and the header raft-probe: true'}, and save nothing`
    await subject.take(log.append(1)).catch((error: unknown) => {
      throw error instanceof Failure ? new Skip(`the application no longer accepts commands: ${error.message}`) : error
    })
    try {
      // A probe's `after` is never the index of a command. It can be below the position, or above it.
      log.leaveOut(1)
      const first = await sendProbe(subject, 1, '')
      const second = await sendProbe(subject, log.lastIndex + 1, '"missed":true,')
      await expectSurvived(subject)
      const refusal = first.refusal ?? second.refusal
      if (refusal !== undefined) throw new Skip(`the application survives a probe, but ${refusal}. ${remedy}`)
      return first.isUnderstood ? undefined : 'without the header raft-probe: true, only a command closes a gap'
    } catch (error) {
      throw error instanceof Failure ? new Failure(`${error.message}. ${remedy}`, { cause: error }) : error
    }
  },
}

interface ProbeAnswer {
  /** Whether a node takes the answer as the listener's word. */
  readonly isUnderstood: boolean
  /** Why a node learns nothing from a listener that has something to tell, or that fails. */
  readonly refusal?: string
}

/** Throws Failure if the answer would mislead a node, or hold its barriers. */
async function sendProbe({ hooks, log, tellsPosition }: Subject, after: number, fields: string): Promise<ProbeAnswer> {
  // The next batch shows whether a missing answer was a crash.
  const answer = await hooks.emptyBatch(after, fields).catch((error: unknown) => {
    if (error instanceof Failure) return error
    throw error
  })
  if (answer instanceof Failure) return refused(answer.message, tellsPosition)
  const outcome = hooks.judgeApply(answer, [])
  if (outcome.type === 'elsewhere') {
    if (outcome.position === log.lastIndex) return { isUnderstood: true }
    throw new Failure(`A probe got a 409 with position ${outcome.position} instead of ${log.lastIndex}`)
  }
  // A node takes 400 and 422 as a refusal of probes, and does not wait for a better answer.
  if (outcome.type !== 'applied') return refused(outcome.reason, tellsPosition && ![400, 422].includes(answer.status))
  const isUnderstood = answer.takesProbes === true
  if (!tellsPosition) return { isUnderstood }
  if (isUnderstood)
    throw new Failure('A probe got a 2xx with raft-probe: true, which tells a node that the listener saves no position')
  return { isUnderstood, refusal: 'answers it with 2xx, so a node does not notice an old database' }
}

function refused(reason: string, holdsBarriers: boolean): ProbeAnswer {
  if (holdsBarriers) throw new Failure(`A probe fails, so barriers can wait until the next command: ${reason}`)
  return { isUnderstood: false, refusal: `refuses it: ${reason}` }
}

/** An application may answer first, and then crash or save the probe's `after`. */
async function expectSurvived(subject: Subject): Promise<void> {
  try {
    await subject.expectPosition(subject.log.lastIndex, 'Then')
    await subject.take(subject.log.append(1))
  } catch (error) {
    if (!(error instanceof Failure)) throw error
    throw new Failure(`The application does not survive a probe. ${error.message}`, { cause: error })
  }
}
