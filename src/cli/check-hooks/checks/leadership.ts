// The leadership hook is optional. An application that offers it must acknowledge changes, because a sidecar repeats
// them until then.

import type { Check } from '../check.ts'
import { Failure, Skip } from '../finding.ts'

const changes = [
  { event: 'changed', leader: 'n2', term: 7, fencingToken: 7 },
  { event: 'acquired', leader: 'n1', term: 8, fencingToken: 8 },
  { event: 'lost', leader: null, term: 9, fencingToken: 9 },
  { event: 'changed', leader: 'n3', term: 9, fencingToken: 9 },
]

export const leadership: readonly Check[] = [
  {
    name: 'leadership',
    claim: 'the application accepts changes of leadership',
    async run({ subject }) {
      for (const message of changes) {
        const { status } = await subject.hooks.leadership(message)
        if (status === 404 || status === 405 || status === 501) {
          throw new Skip('there is no leadership hook: the application can still ask its sidecar with GET /v1/leader')
        }
        if (status < 200 || status > 299) {
          throw new Failure(
            `The application answered ${status} to ${JSON.stringify(message)}: answer 204, or 404 if it does not need the hook`,
          )
        }
      }
      return undefined
    },
  },
]
