// Checks the requests to one listener: commands come in order, `after` names the previous one, and none is left out
// without `missed` or without a cause. The reference is the history of the sending node, which exists after a fork too.

import { since } from '../../../src/common/cluster-version.ts'
import type { ListenerRequest } from '../../../src/server/delivery/listener/parts.ts'
import type { DeliveredBarrier } from '../../../src/server/node/contract.ts'
import { type Entry, isCommand } from '../../../src/server/raft/entry.ts'
import type { Member, Surroundings } from '../member.ts'
import { rejectedMark } from '../world/application.ts'
import { type Call, isProbe } from './probes.ts'

/** Broken listeners reject these commands, and operators skip no others. */
export function isMarked({ payload }: Entry): boolean {
  return Buffer.from(payload).includes(rejectedMark)
}

export class Inbox {
  /** Whether a request has left out commands. */
  hasMissed = false
  /** The newest command that the listener has ever had. */
  newestHeard = 0
  readonly #around: Surroundings
  readonly #member: Member
  /** The commands that the listener has ever had, or whose loss it has accepted. */
  readonly #heard = new Set<Entry>()
  /** Whether a probe has ever said `missed`. */
  #wasToldByProbe = false

  constructor(around: Surroundings, member: Member) {
    this.#around = around
    this.#member = member
  }

  entryAt(index: number): Entry | undefined {
    return this.#around.disks.branches.entryAt(this.#member.id, index)
  }

  hear(commands: readonly Entry[]): void {
    for (const command of commands) this.#heard.add(command)
    this.newestHeard = Math.max(this.newestHeard, commands.at(-1)?.index ?? 0)
  }

  has(command: Entry | undefined): boolean {
    return command !== undefined && this.#heard.has(command)
  }

  /** The commands in this range that are not skipped. */
  commandsBetween(after: number, through: number): Entry[] {
    const { invariants, aftermath } = this.#around
    const isSkipped = (entry: Entry) =>
      aftermath.hasBegun ? isMarked(entry) : (invariants.committed(entry.index)?.skippedAt ?? null) !== null
    const entries = Array.from({ length: through - after }, (_, at) => this.entryAt(after + 1 + at) ?? [])
    return entries.flat().filter((entry) => isCommand(entry) && !isSkipped(entry))
  }

  /** The commands through this index that follow the last one which the listener has heard. */
  #lacking(through: number): Entry[] {
    let after = through
    while (after > 0 && !this.has(this.entryAt(after))) after--
    return this.commandsBetween(after, through)
  }

  /**
   * Whether an empty database was told by a probe that it lacks commands, all from before the cluster version of
   * listeners. Its node cannot tell that from a cluster that has never had a command, so barriers pass. A listener
   * that names no position may have refilled itself since, which its node cannot see either.
   */
  hasUnknownGap(through: number): boolean {
    const { id, listener } = this.#member
    if (!this.#wasToldByProbe || listener === null) return false
    const { invariants, gaps } = this.#around
    const last = this.commandsBetween(0, through).at(-1)?.index ?? Infinity
    const isRefilled = !listener.savesPosition && listener.position === last
    if (listener.position !== 0 && !isRefilled) return false
    const isExcused = listener.hasGoneBack || gaps.mayMiss(id, last)
    return last < invariants.model.indexOfVersion(since.listeners) && isExcused
  }

  check(request: Call): void {
    this.#member.listener?.excuseForeignPosition()
    if (!isProbe(request)) this.#checkOrder(request)
    else if (this.#around.profile.isProbeAuto) this.#checkAutoProbe(request)
    if (isProbe(request) && request.isMissed) this.#wasToldByProbe = true
    const lacking = this.#lacking(request.through)
    const last = lacking.at(-1)
    if (last === undefined) return
    this.hasMissed = true
    if (isProbe(request)) this.#around.world.reached('probe told of a gap')
    const gap = `gets ${request.commands[0]?.index ?? 'a probe'}, and lacks ${lacking[0]?.index} through ${last.index}`
    if (!request.isMissed) this.#violated('a listener is told of each gap', gap)
    if (!this.#around.gaps.mayMiss(this.#member.id, last.index)) this.#violated('the log is kept for listeners', gap)
    else this.#around.world.excuse('listener gap')
  }

  /** The node has answered a proposal with `wait=delivered`. */
  checkDelivered(index: number): void {
    this.#member.listener?.excuseForeignPosition()
    if (!this.has(this.entryAt(index))) this.#violated('a delivered command has arrived', `lacks ${index}`)
    this.#around.world.reached('proposal delivered')
  }

  checkBarrier({ index, position }: DeliveredBarrier): void {
    this.#member.listener?.excuseForeignPosition()
    const [lacking] = [...this.#lacking(index), ...this.commandsBetween(position, index)]
    if (lacking === undefined || this.hasUnknownGap(index)) return
    const barrier = `the barrier at ${index} has passed with position ${position}`
    this.#violated('a delivered command has arrived', `is not at ${lacking.index}, but ${barrier}`)
  }

  /** Any code may get such a probe, and may save its `after`. */
  #checkAutoProbe({ after, through, isMissed }: Call): void {
    const named = this.entryAt(after)
    if (after > Math.max(through, 1) || (named && isCommand(named)))
      this.#violated('a probe matches no position', `gets a probe after ${after}, and has entries through ${through}`)
    if (this.#member.listener?.allowsProbes) return
    if (!isMissed) this.#violated('only a listener that allows probes gets one', 'gets a probe without a gap')
    this.#around.world.reached('probe to a listener that knows none')
  }

  #checkOrder({ after, isMissed, commands }: ListenerRequest): void {
    const { invariants } = this.#around
    const invariant = 'a listener gets its commands in order'
    const named = this.entryAt(after)
    if (after > 0 && !(named && isCommand(named))) this.#violated(invariant, `is told that ${after} is a command`)
    let previous = after
    for (const { index, term } of commands) {
      const committed = invariants.committed(index)
      if (committed?.entry.term !== term)
        this.#violated('state machine safety', `gets entry ${index} of term ${term}, which is not committed`)
      if ((committed?.skippedAt ?? Infinity) <= (this.#member.node?.store.appliedIndex ?? 0))
        this.#violated('a skipped command stays skipped', `gets ${index}`)
      const wanted = this.commandsBetween(previous, index - 1).at(-1)?.index ?? previous
      // A snapshot does not know the commands from before the cluster version of listeners.
      // Only a listener without a position can acknowledge a gap in a probe.
      const isTold = isMissed || (after === 0 && this.#wasToldByProbe && !this.#member.listener?.savesPosition)
      const mayBeUnknown = isTold && previous === after && wanted < invariants.model.indexOfVersion(since.listeners)
      if (index <= previous || this.entryAt(index)?.term !== term || (previous !== wanted && !mayBeUnknown))
        this.#violated(invariant, `gets ${index}/t${term} after ${previous}, not after ${wanted}`)
      previous = index
    }
  }

  #violated(invariant: string, message: string): void {
    this.#around.world.violated(invariant, `The listener of ${this.#member.id} ${message}`)
  }
}
