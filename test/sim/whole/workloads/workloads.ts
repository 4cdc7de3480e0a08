// The workloads that a plan names.

import type { Setting, Workload } from '../setting.ts'
import { Commands } from './commands.ts'
import { Hooks } from './hooks.ts'
import { Keys } from './keys.ts'
import { Ledger } from './ledger.ts'
import { Listener } from './listener.ts'
import { Locks } from './locks.ts'
import { Machine } from './machine.ts'
import { Mails } from './mails.ts'
import { Orders } from './orders.ts'
import { Sagas } from './sagas.ts'

export function workloadsOf(setting: Setting): readonly Workload[] {
  const { receiver, workloads } = setting.plan
  const ledger = new Ledger(setting)
  const commands = new Commands(setting)
  const chosen = {
    keys: () => new Keys(setting),
    commands: () => commands,
    locks: () => new Locks(setting),
    mails: () => new Mails(setting, ledger),
    orders: () => new Orders(ledger),
    sagas: () => new Sagas(setting),
  }
  const receiving = {
    none: () => [],
    listener: () => [commands, new Listener(setting)],
    hooks: () => [commands, new Hooks(setting, commands)],
    machine: () => [new Machine(setting, ledger)],
  }
  return [...new Set([ledger, ...receiving[receiver](), ...workloads.map((name) => chosen[name]())])]
}
