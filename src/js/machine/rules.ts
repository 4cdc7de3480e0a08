// Checks what the user gives to defineMachine, and keeps it in the form in which a replica runs it.

import { inspect, types } from 'node:util'
import { refuseUnknown } from '../client/calls/refuse-unknown.ts'
import { isVersion, versionRange } from '../client/version.ts'
import { admitState } from './drafts/review.ts'
import { writeState } from './snapshots/state-writer.ts'
import type { CommandContext, Definition } from './types.ts'

export type RunCommand = (state: object, args: unknown, context: CommandContext) => unknown
export type RunUpgrade = (state: object, context: CommandContext) => unknown

export interface Rules {
  readonly version: number
  /** Whether this release asks for atomic commands. `Contents.isAtomic` says whether they are. */
  readonly isAtomic: boolean
  /** The state of a new cluster, as text. */
  readonly initialState: string
  /** `this` of commands and upgrades. */
  readonly self: object
  readonly commands: ReadonlyMap<string, RunCommand>
  /** In ascending order. */
  readonly upgrades: ReadonlyMap<number, RunUpgrade>
}

/** A machine has its rules under this key. `raft-sidecar/testing` is another bundle, and finds them there. */
export const rulesKey = Symbol.for('raft-sidecar: rules of a machine')

/** `then` would make an instance look like a promise. */
const reservedNames = ['read', 'close', 'then']

/** Throws TypeError. */
export function rulesOf(definition: Definition<unknown, unknown>): Rules {
  if (!isRecord(definition)) throw wrong(`it got ${inspect(definition)}`, 'Give { state, commands }')
  refuseUnknown('defineMachine', definition, {
    version: true,
    state: true,
    commands: true,
    upgrades: true,
    atomic: true,
  })
  const { version = 1, atomic = true, state, commands, upgrades = {} } = definition
  if (!isVersion(version)) throw wrong(`\`version\` is ${inspect(version)}`, `Give ${versionRange}, or leave it out`)
  if (typeof atomic !== 'boolean') throw wrong(`\`atomic\` is ${inspect(atomic)}`, 'Give true or false')
  return {
    version,
    isAtomic: atomic,
    initialState: initialStateOf(state, atomic),
    self: commands,
    commands: commandsOf(commands),
    upgrades: upgradesOf(upgrades, version),
  }
}

function initialStateOf(create: unknown, isAtomic: boolean): string {
  const example = 'Give a function that returns an object, such as () => ({ count: 0 })'
  if (typeof create !== 'function') throw wrong('`state` is not a function', example)
  refuseAsync('`state`', create)
  const state: unknown = create()
  if (typeof state !== 'object' || state === null) throw wrong(`\`state\` returns ${inspect(state)}`, example)
  const cannot = 'Cannot define the machine'
  return [...writeState(isAtomic ? admitState(state, cannot) : state, cannot)].join('')
}

function commandsOf(commands: unknown): ReadonlyMap<string, RunCommand> {
  const entries = isRecord(commands) ? Object.entries(commands) : []
  if (entries.length === 0)
    throw wrong('it has no `commands`', 'Give a plain object of functions, such as { add: (state) => ++state.count }')
  for (const [name, command] of entries) {
    if (reservedNames.includes(name))
      throw wrong(`a command is named \`${name}\``, `Rename it, because ${reservedNames.join(', ')} are reserved`)
    if (typeof command !== 'function')
      throw wrong(`the command \`${name}\` is not a function`, 'Give a function, and keep values in the state')
    refuseAsync(`the command \`${name}\``, command)
  }
  return new Map(entries as [string, RunCommand][])
}

function upgradesOf(upgrades: unknown, newest: number): ReadonlyMap<number, RunUpgrade> {
  const example = 'Give functions by version, such as { 2: (state) => { state.bids = [] } }'
  if (!isRecord(upgrades) || types.isMap(upgrades)) throw wrong('`upgrades` is not a plain object', example)
  const entries = Object.entries(upgrades).map(([key, upgrade]) => {
    const version = Number(key)
    if (!isVersion(version) || version === 1 || String(version) !== key)
      throw wrong(`\`upgrades\` has the key \`${key}\`, which is not a version above 1`, example)
    if (version > newest)
      throw wrong(`upgrade ${version} would never run, because \`version\` is ${newest}`, `Set \`version: ${version}\``)
    if (typeof upgrade !== 'function') throw wrong(`upgrade ${version} is not a function`, example)
    refuseAsync(`upgrade ${version}`, upgrade)
    return [version, upgrade as RunUpgrade] as const
  })
  // Object.entries gives integer keys in ascending order.
  return new Map(entries)
}

function refuseAsync(what: string, run: unknown): void {
  if (!types.isAsyncFunction(run) && !types.isGeneratorFunction(run)) return
  const remedy = 'Make it a plain function. Fetch data before the call, and do slow work in a job with addJob'
  throw wrong(`${what} is ${types.isAsyncFunction(run) ? 'async' : 'a generator'}`, remedy)
}

function isRecord(value: unknown): value is object {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

function wrong(cause: string, remedy: string): TypeError {
  return new TypeError(`Cannot define the machine: ${cause}. ${remedy}.`)
}
