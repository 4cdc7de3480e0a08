// The operator of the listeners deploys broken releases, restores old backups of their databases, redelivers and skips.
// It checks that each answer of a node says what has really happened.

import { RedeliveryError, SkipError } from '../../../src/server/base/errors.ts'
import { nodeName } from '../../../src/server/raft/configuration.ts'
import { Requests } from '../instances/requests.ts'
import type { Member } from '../member.ts'
import type { Site } from '../site.ts'
import type { SimListener } from '../world/listener.ts'
import type { Random } from '../world/random.ts'
import { followAdvice } from './advice.ts'
import { isMarked } from './inbox.ts'

export type Host = Member & { readonly listener: SimListener }

export class ListenerOperator {
  readonly #site: Site
  readonly #random: Random
  readonly #requests: Requests

  constructor(site: Site) {
    this.#site = site
    this.#random = site.world.random('operator of listeners')
    this.#requests = new Requests(site, this.#random)
  }

  async run(): Promise<void> {
    const site = this.#site
    if (site.profile.probing === 'probes and a health check') void this.#restartListeners()
    if (site.profile.hasCrowdedDisks) void this.#stopAllListeners()
    const everyMs = this.#random.pick([30, 100, 500])
    for (await this.#requests.pause(everyMs); !site.isHealed; await this.#requests.pause(everyMs))
      this.#act(this.#random.pick(this.#hosts))
    for (const { listener } of this.#hosts) listener.isBroken = false
    for (;;) {
      await this.#requests.pause(300)
      for (const host of this.#hosts) {
        followAdvice(host, this.#hosts)
        // An interrupted skip would hold its command for half a minute.
        const held = host.node?.store.skips.held.find(
          ({ index }) => index > (host.node?.status().listener?.deliveredIndex ?? 0),
        )
        if (held !== undefined) await this.#skip(host, held.index, 'plain')
      }
    }
  }

  /** Each restart that the health check notices causes a probe. A busy cluster would otherwise send hardly any. */
  async #restartListeners(): Promise<void> {
    const site = this.#site
    const random = site.world.random('restarts of listeners')
    const requests = new Requests(site, random)
    for (await requests.pause(100); !site.isHealed; await requests.pause(100)) {
      const { listener } = random.pick(this.#hosts)
      listener.isDown = true
      const { length } = listener.database.commands
      if (listener.savesPosition && random.chance(0.2)) listener.goBack(Math.max(length - 1 - random.below(3), 0))
      await requests.pause(50)
      listener.isDown = false
    }
  }

  /** All disks are nearly full during the faults, and all listeners are down for long stretches. */
  async #stopAllListeners(): Promise<void> {
    const site = this.#site
    const requests = new Requests(site, site.world.random('outages of listeners'))
    for (let isDown = false; !site.isHealed; isDown = !isDown) {
      for (const { disk, listener } of this.#hosts) {
        disk.isNearlyFull = true
        listener.isDown = isDown
      }
      await requests.pause(isDown ? 800 : 300)
      if (this.#hosts.some(({ node }) => node?.status().compactionBlocked?.includes('no listener has taken')))
        site.world.reached('commands refused for lack of a listener')
    }
    for (const { disk } of this.#hosts) disk.isNearlyFull = false
  }

  get #hosts(): readonly Host[] {
    return this.#site.members as Host[]
  }

  get #timeoutMs(): number {
    return this.#random.pick([100, 500, 1500]) * this.#site.world.pace
  }

  #act(host: Host): void {
    const { listener, node } = host
    const random = this.#random
    if (node?.receiver !== 'listener') return
    followAdvice(host, this.#hosts)
    const { commands } = listener.database
    const kept = Math.max(commands.length - 1 - random.below(random.pick([3, 30])), 0)
    const dice = random.next()
    if (dice < 0.3) {
      const after = random.chance(0.8) ? (commands[kept - 1]?.index ?? 0) : random.below(node.commitIndex + 3)
      void this.#redeliver(host, after)
    } else if (dice < 0.7) {
      const marked = listener.inbox.commandsBetween(0, node.commitIndex).filter(isMarked)
      const chosen = marked.find(({ index }) => index > listener.position) ?? marked.at(-1)
      if (chosen !== undefined) void this.#skip(host, chosen.index, random.pick(['plain', 'strict'] as const))
    } else if (dice < 0.9) {
      const isBroken = random.chance(0.4)
      for (const each of random.pick([[host], this.#hosts])) each.listener.isBroken = isBroken
    } else if (listener.savesPosition) listener.goBack(kept)
  }

  async #redeliver(host: Host, after: number): Promise<void> {
    const { world } = this.#site
    const { answers, inbox } = host.listener
    const [count, position] = [answers.length, host.node?.status().listener?.position ?? 0]
    world.tell(host.id, `app   is to get the commands after ${after} again`)
    const told = await this.#requests.ask([host], (node) =>
      node.redeliver(after, this.#timeoutMs).catch(nullFor(RedeliveryError)),
    )
    if (told === null || told.outcome === 'failing') return
    const answer = answers.slice(count).at(-1)
    const outcome = answer?.after === after || answer?.isMissed ? answer.outcome : null
    const isTrue =
      told.outcome === 'overruled'
        ? outcome?.type === 'elsewhere' && outcome.position === told.position
        : told.outcome === 'taken'
          ? outcome?.type === 'acknowledged'
          : inbox.commandsBetween(after, position).length === 0
    if (!isTrue)
      world.violated('a redelivery reports the first answer', `${host.id} says ${told.outcome} after ${after}`)
    world.reached(`redelivery: ${told.outcome}`)
  }

  async #skip(host: Host, index: number, mode: 'plain' | 'strict'): Promise<void> {
    const { world, invariants } = this.#site
    const command = host.listener.inbox.entryAt(index)
    const owners = this.#hosts.map(({ owner }) => owner)
    const told = await this.#requests.ask([host], (node) =>
      node.skip(index, mode, this.#timeoutMs).catch(nullFor(SkipError)),
    )
    if (told === null) return
    const violated = (what: string) =>
      world.violated('a skip reports true states', `The ${mode} skip of ${index} at ${host.id} ${what}`)
    if (invariants.committed(index)?.skippedAt !== told.index) violated(`is not entry ${told.index}`)
    for (const [at, { id, listener }] of this.#hosts.entries()) {
      const state = told.applications[nodeName(id)]
      const hasNamesake = this.#hosts.some((other) => other.id !== id && nodeName(other.id) === nodeName(id))
      if (state === undefined || hasNamesake) continue
      const isTrue = {
        applied: mode === 'plain' && listener.inbox.has(command),
        unknown: mode === 'plain',
        // A node that was killed may have forgotten a delivery.
        waiting: !(owners[at]?.isAlive && listener.taken.has(index)),
        rejected: false,
        'no-application': false,
      }[state]
      if (!isTrue) violated(`says ${state} of ${id}`)
      else if (state === 'waiting' && listener.inbox.has(command)) world.excuse('forgotten delivery')
      if (state !== 'no-application' && state !== 'rejected') world.reached(`skip: listener ${state}`)
    }
    if (mode === 'strict') world.reached('strict skip')
  }
}

function nullFor(refusal: typeof SkipError | typeof RedeliveryError): (error: unknown) => null {
  return (error) => {
    if (error instanceof refusal) return null
    throw error
  }
}
