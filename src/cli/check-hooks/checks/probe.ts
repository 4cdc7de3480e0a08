// Says whether APP_WEBHOOK_PROBE is safe for a listener. A node sends probes only with that setting, so a listener that
// refuses one or crashes is still correct, and this check never fails.

import { applyBody } from '../apply-body.ts'
import type { Check } from '../check.ts'
import { Failure, Skip } from '../finding.ts'
import type { Subject } from '../subject.ts'

export const probe: Check = {
  name: 'probe',
  claim: 'the application answers a probe, so APP_WEBHOOK_PROBE=true is safe',
  async run({ subject }) {
    try {
      await sendProbe(subject, '"probe":true,')
      await sendProbe(subject, '"probe":true,"missed":true,')
      // An application may answer first, and then crash or save the probe's `after`.
      await subject.take(subject.log.append(1))
    } catch (error) {
      if (!(error instanceof Failure)) throw error
      const wanted = subject.tellsPosition ? '409 and the position' : '2xx'
      throw new Skip(
        `APP_WEBHOOK_PROBE=true is not safe, so leave it out. ${error.message}. To use it, answer a batch without commands with ${wanted}, and save nothing`,
      )
    }
    return undefined
  },
}

async function sendProbe({ hooks, log, tellsPosition }: Subject, fields: string): Promise<void> {
  const body = applyBody(Number.MAX_SAFE_INTEGER, [], { extra: { batch: fields, command: '' } })
  const outcome = hooks.judgeApply(await hooks.applyBody(body, []), [])
  if (outcome.type === 'applied') {
    if (tellsPosition) throw new Failure('A probe got a 2xx, which tells a node that the listener saves no position')
  } else if (outcome.type !== 'elsewhere') throw new Failure(outcome.reason)
  else if (outcome.position !== log.lastIndex)
    throw new Failure(`A probe got a 409 with position ${outcome.position} instead of ${log.lastIndex}`)
}
