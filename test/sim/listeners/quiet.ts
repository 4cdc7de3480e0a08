// The end of a history with probes, in which no client proposes a command. Idle listeners must be left alone, and a
// database that is loaded from a dump must be filled again.

import { Requests } from '../instances/requests.ts'
import type { Member } from '../member.ts'
import type { Site } from '../site.ts'
import { followAdvice } from './advice.ts'
import type { Host } from './operator.ts'

/** The last barrier may cause a probe for a second, here on the slowest clock. */
const afterBarrierMs = 1400
/** Longer than the pauses between regular probes and between failed ones. */
const idleMs = 2700
/** A dump may be older than the log. Then the operator replaces it, and the node asks again. */
const refillMs = 12_000

export function checkQuietListeners(site: Site, members: readonly Member[]): void {
  const hosts = members as readonly Host[]
  const { world } = site
  world.run(world.nowMs + afterBarrierMs / world.pace, () => false)
  if (site.profile.probing === 'probes') checkIdle(site, hosts)
  if (site.profile.listener !== 'plain') loadDumps(site, hosts)
}

function checkIdle({ world }: Site, hosts: readonly Host[]): void {
  const before = hosts.map(({ listener }) => listener.probes)
  world.run(world.nowMs + idleMs / world.pace, () => false)
  const called = hosts.find(({ listener }, at) => listener.probes !== before[at])
  if (called)
    world.violated('an idle listener gets no calls', `${called.id} probes without a health check or a barrier`)
  world.reached('idle listener left alone')
}

function loadDumps(site: Site, hosts: readonly Host[]): void {
  const { world, profile, invariants } = site
  const random = world.random('dumps in a quiet cluster')
  const requests = new Requests(site, random)
  const loaded = random.shuffled(hosts).slice(0, 1 + random.below(hosts.length))
  for (const host of loaded) {
    const { listener } = host
    listener.goBack(Math.max(listener.database.commands.length - 1 - random.below(random.pick([3, 30])), 0))
    if (profile.probing === 'probes') void requests.ask([host], (node) => node.deliveredBarrier(refillMs, 'read-index'))
  }
  // Microtasks run only after an event.
  world.soon(world.nature, () => {})
  site.await('a dump is refilled without a proposal', refillMs, () => {
    for (const host of loaded) {
      host.listener.checkConfirmed()
      followAdvice(host, hosts)
    }
    // The operator may finish an interrupted skip of the last command during this wait.
    const wanted = invariants.lastTaken(invariants.commitIndex)
    const stale = loaded.find(({ listener }) => listener.position < wanted && !listener.inbox.hasUnknownGap(wanted))
    const blocked = stale?.node?.status().listener?.blocked
    return stale ? `the listener of ${stale.id} is at ${stale.listener.position}, not at ${wanted}: ${blocked}` : null
  })
  world.reached('dump refilled in a quiet cluster')
}
