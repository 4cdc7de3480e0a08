// What a TypeScript application imports as `raft-sidecar/machine`: a state and a few functions become a replicated
// service with timers and jobs. It uses only the client and the hooks.

import { Connected } from './connected.ts'
import type { Look } from './reading.ts'
import { type Rules, rulesKey, rulesOf } from './rules.ts'
import { Running } from './running.ts'
import type {
  CommandOptions,
  Commands,
  ConnectOptions,
  Definition,
  Machine,
  ReadOptions,
  StartOptions,
  WatchOptions,
} from './types.ts'

export { SidecarError } from '../client/error.ts'
export { copy } from './drafts/copy.ts'
export type {
  Command,
  CommandContext,
  CommandOptions,
  Commands,
  Connection,
  ConnectOptions,
  Definition,
  Instance,
  Machine,
  MachineJobOptions,
  ReadOptions,
  StartOptions,
  WatchOptions,
} from './types.ts'

/** Throws TypeError for a wrong definition. */
export function defineMachine<State extends object, All extends Commands<State>>(
  definition: Definition<State, All>,
): Machine<State, All> {
  const rules = rulesOf(definition as Definition<unknown, unknown>)
  const start = async (options?: StartOptions) => instanceOf(rules, await Running.start(rules, options))
  const connect = (options?: ConnectOptions) => callsOf(rules, new Connected(options))
  return { start, connect, [rulesKey]: rules } as Machine<State, All>
}

function instanceOf(rules: Rules, running: Running): object {
  return {
    read: (look: Look, options?: ReadOptions) => running.read(look, options),
    watch: (look: Look, options?: WatchOptions) => running.watches.open(look, options),
    // A machine from before `watch` may have a command of that name.
    ...callsOf(rules, running),
  }
}

function callsOf(rules: Rules, target: Running | Connected): object {
  const calls = [...rules.commands.keys()].map((name) => [
    name,
    (args: unknown, options?: CommandOptions) => target.call(name, args, options),
  ])
  return { ...Object.fromEntries(calls), close: () => target.close() }
}
