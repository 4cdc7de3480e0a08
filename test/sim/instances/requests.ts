// Requests of an operator or a client to any running node. They end with null when the node refuses them, or dies.

import { ProposalError, ReadError, RepairError } from '../../../src/server/base/errors.ts'
import type { RaftNode } from '../../../src/server/node/node.ts'
import type { Member } from '../member.ts'
import type { Site } from '../site.ts'
import type { Random } from '../world/random.ts'

export class Requests {
  readonly #site: Site
  readonly #random: Random
  #commands = 0

  constructor(site: Site, random: Random) {
    this.#site = site
    this.#random = random
  }

  async ask<T>(among: readonly Member[], request: (node: RaftNode) => Promise<T> | null): Promise<T | null> {
    const running = among.filter(({ node }) => node !== null)
    if (running.length === 0) return null
    const member = this.#random.pick(running)
    const died = new Promise<null>((resolve) => member.owner?.whenDead(() => resolve(null)))
    try {
      const answer = await Promise.race([request(member.node as RaftNode), died])
      member.tellCommitIndex()
      return answer
    } catch (error) {
      if (!(error instanceof ProposalError || error instanceof ReadError || error instanceof RepairError))
        this.#site.world.violated('requests fail with their errors', `${member.id}: ${String(error)}`)
      return null
    }
  }

  /** Commits a command that changes no key. */
  propose(node: RaftNode): Promise<{ readonly index: number }> {
    const payload = Buffer.from(JSON.stringify({ op: 'custom', name: `operator ${++this.#commands}` }))
    return node.proposeCommitted({ kind: 'json', payload }, 500 * this.#site.world.pace)
  }

  /** Waits for a random time of this mean length. */
  pause(meanMs: number): Promise<void> {
    const { world } = this.#site
    return new Promise((resolve) => {
      world.after(world.nature, this.#random.exponential(meanMs), resolve)
    })
  }
}
