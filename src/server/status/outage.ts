// Decides which kinds of calls through a node fail. The command line and the dashboard put the answer into words.

import type { Static } from 'typebox'
import type { ProblemName } from '../../common/problem-names.ts'
import type { StatusSchema } from './node.ts'

/**
 * Problems that do not stop writes, even when they are critical. A full store still accepts deletes and commands. Each
 * side of a forked log works if it has a leader, and commands commit without a listener. A lost file stops
 * writes only together with a critical `disk-stalled`. These problems leave `acceptsWrites` true, so that `status
 * --wait` can succeed between the restarts that fix them.
 */
export const allowWrites: readonly ProblemName[] = [
  'history-forked',
  'file-lost',
  'store-full',
  'stores-differ',
  'instances-differ',
  'listener-failing',
  'listener-behind',
]

/** Problems that leave the application's commands without a result. Jobs, keys and locks still work. */
export const ofApplication: readonly ProblemName[] = [
  'instance-set-aside',
  'replay-differs',
  'application-outdated',
  'command-rejected',
  'application-blocked',
  'application-hung',
]

/**
 * Returns which calls through the node fail, or null if none do. `delivered` means only calls with `wait=delivered`.
 */
export function outageOf(status: Static<typeof StatusSchema>): 'writes' | 'commands' | 'delivered' | null {
  const { acceptsWrites, leader, listener, problems } = status
  if (acceptsWrites) return listener?.isStuck ? 'delivered' : null
  const causes = problems.filter(
    ({ name, severity }) =>
      name === 'no-leader' || name === 'no-quorum' || (severity === 'critical' && !allowWrites.includes(name)),
  )
  const isOfApplication = causes.length > 0 && causes.every(({ name }) => ofApplication.includes(name))
  return isOfApplication && leader !== null ? 'commands' : 'writes'
}
