// Brings the cluster to the version of this release. The upgrade is first rehearsed on a copy of the current state.
// Until that has passed, the node keeps the instance from being ready, so a bad upgrade halts a deployment at its first
// instance.

import { type MachineReport, reportLimits } from '../../common/machine-report.ts'
import { nowMs } from '../client/clock.ts'
import type { FirstCommand } from './beginning.ts'
import { Chore, idle } from './chore.ts'
import type { Contents } from './contents.ts'
import { thrownText, upgradeOf } from './log-commands.ts'
import type { MachineParts } from './parts.ts'
import { needsRehearsal, rehearse } from './upgrades.ts'

const askForVersionMs = 500
/** A command may correct the data, so a failed rehearsal is repeated. It blocks the process, so that is rare. */
const retry = { leastMs: 5000, factor: 20 }

type Rehearsal =
  | { readonly state: 'due' | 'passed' }
  | { readonly state: 'failed'; readonly message: string; readonly againAtMs: number }

export class Upgrader {
  readonly #parts: MachineParts
  readonly #beginning: FirstCommand
  readonly #chore: Chore
  #rehearsal: Rehearsal = { state: 'due' }

  constructor(parts: MachineParts, beginning: FirstCommand) {
    this.#parts = parts
    this.#beginning = beginning
    this.#chore = new Chore(() => this.#step(), parts.report)
  }

  wake(): void {
    this.#chore.runIn(0)
  }

  stop(): void {
    this.#chore.stop()
  }

  describe(): MachineReport {
    const { replica, rules } = this.#parts
    if (replica.isDamaged) return {}
    // An instance that has no state yet may get one of any version.
    const contents = replica.contents ?? { version: 1, isAtomic: false }
    const rehearsal = this.#rehearsal
    const error = rehearsal.state === 'failed' ? rehearsal.message.slice(0, reportLimits.messageLength) : null
    return {
      ...(this.#isRehearsalDue(contents) && { rehearsal: { error } }),
      ...(contents.version < rules.version && { stateVersion: contents.version }),
    }
  }

  get #contents(): Contents {
    return this.#parts.replica.contents as Contents
  }

  /** A pass ends with the upgrade, because another release may have proposed that version without atomic commands. */
  #isRehearsalDue(contents: Pick<Contents, 'version' | 'isAtomic'>): boolean {
    const { rules } = this.#parts
    return needsRehearsal(rules, contents) && (this.#rehearsal.state !== 'passed' || contents.version >= rules.version)
  }

  /** It asks instead of waiting for a command, because an idle cluster delivers none. */
  async #step(): Promise<number> {
    const { client, rules, catchUp } = this.#parts
    await this.#beginning.wait()
    if (!(await this.#rehearseIfDue())) return retry.leastMs
    if (!needsRehearsal(rules, this.#contents)) return idle
    const { machine } = await client.status()
    if ((machine?.version ?? 1) < rules.version) return askForVersionMs
    // A replay may still come to the upgrade.
    await catchUp()
    if (this.#contents.version < rules.version) await client.propose(upgradeOf(rules), { version: rules.version })
    return askForVersionMs
  }

  /** Resolves with whether the upgrade may go ahead. */
  async #rehearseIfDue(): Promise<boolean> {
    const { rules, catchUp, report } = this.#parts
    const before = this.#rehearsal
    if (!this.#isRehearsalDue(this.#contents)) return true
    if (before.state === 'failed' && nowMs() < before.againAtMs) return false
    await catchUp()
    const startedMs = nowMs()
    try {
      if (needsRehearsal(rules, this.#contents)) rehearse(rules, this.#contents, Date.now())
      this.#rehearsal = { state: 'passed' }
    } catch (error) {
      const message = thrownText(error)
      this.#rehearsal = { state: 'failed', message, againAtMs: nowMs() + retry.factor * (nowMs() - startedMs) }
      if (before.state !== 'failed' || before.message !== message) report(error)
    }
    // For a barrier, the node asks for the position, and so learns the outcome without delay.
    await catchUp()
    return this.#rehearsal.state === 'passed'
  }
}
