// Lets machines leave at the same moment, and checks that each of them succeeds.

import type { Member } from '../member.ts'
import type { World } from '../world/world.ts'

/** A line of leaving members moves while one of them has left within this time. */
const movingMs = 2000

/**
 * Each member leaves with an entry of its own, and waits only for a limited time (see LEAVE_ON_STOP). So on a
 * slow network, a member without a vote may give up at the end of a line that still moves.
 */
export function leaveTogether(world: World, members: readonly Member[]): void {
  let leftMs = Number.NEGATIVE_INFINITY
  for (const member of members) {
    void member.leave().then((why) => {
      if (why === null) leftMs = world.nowMs
      else if (!why.endsWith('in time') || member.isVoter || world.nowMs - leftMs > movingMs)
        world.violated('machines leave in order', `${member.id} stays, because ${why}`)
      else world.excuse('failed leave')
    })
  }
}
