// Customers that ask to be forgotten. Each has a marked value, which is written, deleted and erased. Once an erasure
// has reported success, no file of a member may hold the mark again, whether that file is durable or not.

import { since } from '../../../src/common/cluster-version.ts'
import { ProposalError, ReadError } from '../../../src/server/base/errors.ts'
import type { AppliedCommand } from '../../../src/server/node/contract.ts'
import type { RaftNode } from '../../../src/server/node/node.ts'
import { describeErasure } from '../../../src/server/node/status/erasure-holders.ts'
import type { Erasure } from '../../../src/server/status/erasure.ts'
import { encodeSet, encodeStoreCommand } from '../../../src/server/store/command.ts'
import type { Member } from '../member.ts'
import type { Site } from '../site.ts'
import type { Random } from '../world/random.ts'

export function filesWith({ id, disk }: Member, mark: string): string[] {
  return [...disk.files, ...disk.durableFiles]
    .filter(([, { cache, durable }]) => cache.bytes.includes(mark) || durable.bytes.includes(mark))
    .map(([path]) => `${id}:${path}`)
}

export class Customers {
  readonly erased: string[] = []
  /** The last answer about an erasure. */
  holders: Erasure['holders'] = []
  readonly #site: Site
  readonly #random: Random
  #count = 0

  constructor(site: Site) {
    this.#site = site
    this.#random = site.world.random('customers')
  }

  /** Resolves with the mark. */
  async add(): Promise<string> {
    for (;;) {
      // A write with an unknown outcome may take effect after the delete, so its mark is given up.
      const mark = `<customer ${++this.#count}>`
      if (await this.#write(encodeSet(mark, Buffer.from(`"${mark}"`), null))) return mark
    }
  }

  /** Resolves when the erasure has reported success. */
  async forget(mark: string): Promise<void> {
    // The delete does not name the whole mark, because it may be repeated after the erasure.
    await this.#insist(encodeStoreCommand({ op: 'delete-prefix', prefix: mark.slice(0, -1) }))
    const { index } = await this.#insist(encodeStoreCommand({ op: 'erase' }))
    for (;;) {
      const erasure = await this.#ask((node) => describeErasure(node, index, this.#timeoutMs))
      this.holders = erasure?.holders ?? this.holders
      if (erasure?.holders.length === 0) break
    }
    this.erased.push(mark)
    this.check()
  }

  check(): void {
    const members = this.#site.members.filter(({ isMember, hasDeparted }) => isMember || hasDeparted)
    for (const mark of this.erased) {
      const files = members.flatMap((member) => filesWith(member, mark))
      if (files.length > 0) this.#site.world.violated('erased data is gone', `${mark} is in ${files}`)
    }
  }

  /** On the slowest disks, an erasure takes over a second, so impatient repeats would only queue up. */
  get #timeoutMs(): number {
    return this.#site.isHealed ? 30_000 : 1000
  }

  async #insist(payload: Buffer): Promise<AppliedCommand> {
    return (await this.#write(payload)) ?? (await this.#insist(payload))
  }

  #write(payload: Buffer): Promise<AppliedCommand | null> {
    return this.#ask(async (node) =>
      node.store.version < since.erasures ? null : await node.propose({ kind: 'store', payload }, this.#timeoutMs),
    )
  }

  /** Asks any member, after a pause. Null when it fails or dies. */
  async #ask<Answer>(request: (node: RaftNode) => Promise<Answer>): Promise<Answer | null> {
    const { world, members } = this.#site
    await new Promise<void>((resolve) => world.after(world.nature, this.#random.between(5, 60), resolve))
    const { node, owner } = this.#random.pick(members.filter(({ isMember }) => isMember))
    if (node === null || owner === null || owner.isPaused) return null
    const died = new Promise<null>((resolve) => owner.whenDead(() => resolve(null)))
    return await Promise.race([request(node), died]).catch((error: unknown) => {
      if (error instanceof ProposalError || error instanceof ReadError) return null
      throw error
    })
  }
}
