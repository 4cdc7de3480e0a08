// `wait=delivered` needs an application that receives commands, through a listener or hooks. Without one, the answer
// would claim a delivery that never happens.

import type { Node } from '../../node/contract.ts'
import { Refusal } from '../http/problem.ts'

/** Throws Refusal if the request has `wait=delivered`, but this node has no listener or hooks. */
export function requireReceiver(node: Node, wait: string | undefined): void {
  if (wait !== 'delivered' || node.receiver !== 'none') return
  const remedy = 'Set APP_WEBHOOK_URL on this node, or leave out `wait`.'
  throw new Refusal('invalid-parameter', `Cannot use \`wait=delivered\`: this node has no listener or hooks. ${remedy}`)
}
