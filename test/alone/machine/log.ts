// A replica with a log that the test writes by hand.

import { beginOf, type LogResult, upgradeOf } from '../../../src/js/machine/log-commands.ts'
import { Replica } from '../../../src/js/machine/replica.ts'
import { type Rules, rulesKey } from '../../../src/js/machine/rules.ts'

export class Log {
  readonly rules: Rules
  readonly replica: Replica
  readonly thrown: string[] = []
  nowMs = 1_000_000

  /** Without a snapshot, it begins a new machine. */
  constructor(machine: object, snapshot?: string) {
    this.rules = machine[rulesKey]
    this.replica = new Replica(this.rules, {
      ran: (command, timer, thrown) => thrown && this.thrown.push(`${timer ?? command}: ${thrown.error.message}`),
      addedJob() {},
    })
    if (snapshot === undefined) this.apply(beginOf(this.rules))
    else this.replica.restore(Buffer.from(snapshot))
  }

  get state() {
    return this.replica.contents.state
  }

  get snapshot(): string {
    return [...this.replica.write()].join('')
  }

  apply(command: unknown, versionInForce = this.rules.version): LogResult {
    return JSON.parse(this.replica.apply(JSON.parse(JSON.stringify(command)), this.nowMs, versionInForce))
  }

  call(name: string, args?: unknown): LogResult {
    return this.apply({ call: name, args })
  }

  /** An empty command after this time. */
  tick(afterMs = 0): LogResult {
    this.nowMs += afterMs
    return this.apply({ machine: 'tick' })
  }

  upgrade(): LogResult {
    return this.apply(upgradeOf(this.rules))
  }

  jobs(queue: string): unknown[] {
    return (this.replica.contents.outboxes.get(queue)?.jobs ?? []).map(({ text }) => JSON.parse(text))
  }
}
