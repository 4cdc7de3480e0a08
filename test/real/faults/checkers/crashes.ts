// A process ends only when it is told to, or with the exit code that its fault explains.

import { eventsOf } from '../history.ts'
import { type Checker, violation } from './checker.ts'

export const crashes: Checker = {
  name: 'crashes',
  claim: 'No process ends without a cause',
  count: (history) => eventsOf(history, 'signal').filter(({ signal }) => /KILL|TERM/.test(signal)).length,
  check: (history) => eventsOf(history, 'crash').map((crash) => violation(crash.what, crash)),
  damage: {
    what: 'a sidecar ends with exit code 70',
    apply: ({ operations, events }) => ({
      operations,
      events: [...events, { type: 'crash', node: 'n1', atMs: events.at(-1)?.atMs ?? 0, what: 'Exit code 70' }],
    }),
  },
}
