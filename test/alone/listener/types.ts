// The types of commands. This file is only compiled: by `tsc`, and against the installed package.

import { type Client, createClient } from '../../../src/js/client/client.ts'
import { type Apply, createHooks, type HooksOptions } from '../../../src/js/client/hooks.ts'
import { createListener, type ListenerCommand, type TakeBatch } from '../../../src/js/listener/listener.ts'
import { startSidecar, type TestSidecar } from '../../../src/js/testing/testing.ts'

type Command = { readonly type: 'add'; readonly by: number } | { readonly type: 'reset' }
type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false

/** `typeOf(value).is<T>(true)` compiles only if the value has exactly that type, so not for `any`. */
declare function typeOf<Actual>(value: Actual): { is<Expected>(same: Same<Actual, Expected>): void }

const saved = { position: 0, timestamp: null }
const missed = () => {}

export async function aTypedClientProposesOnlyItsCommands() {
  const raft = createClient<Command>()
  typeOf((await raft.propose<number>({ type: 'add', by: 1 })).index).is<number>(true)
  await raft.propose({ type: 'reset' }, { wait: 'committed' })
  await raft.proposeBatch([{ type: 'reset' }, { type: 'add', by: 1 }])
  // @ts-expect-error A field is missing.
  await raft.propose({ type: 'add' })
  // @ts-expect-error There is no such command.
  await raft.propose({ type: 'drop' }, { wait: 'committed' })
  // @ts-expect-error The field has another type.
  await raft.proposeBatch([{ type: 'add', by: '1' }])
  // @ts-expect-error The field has another type.
  await raft.proposeBatch([{ type: 'add', by: '1' }], { wait: 'committed' })
  await raft.schedule('nightly', { every: '1d', command: { type: 'reset' } })
  // @ts-expect-error There is no such command.
  await raft.schedule('nightly', { every: '1d', command: { type: 'drop' } })
  // @ts-expect-error There is no such command.
  await raft.setSchedules('app.', { nightly: { every: '1d', command: { type: 'drop' } } })
  // @ts-expect-error Bytes are not among the commands.
  await raft.propose(new Uint8Array())
  await createClient<Command | Uint8Array>().propose(new Uint8Array())
  return raft satisfies Client
}

export function typedHooksGetTheirCommands() {
  createHooks<Command>({ apply: (command) => typeOf(command).is<Command>(true) })
  createHooks<Command>({ applyBatch: (all) => all.map(({ command }) => typeOf(command).is<Command>(true)) })
  // @ts-expect-error Only one of the commands has this field.
  createHooks<Command>({ apply: (command) => command.by })
  // @ts-expect-error The function takes other commands.
  createHooks<Command>({ apply: (command: string) => command })
}

export function aTypedListenerGetsItsCommands() {
  createListener<Command>({ each: ({ command }) => typeOf(command).is<Command>(true), missed })
  createListener<Command>({
    commit: (take) => take(saved).commands.map((one) => typeOf(one.command).is<Command>(true)),
  })
  createListener<Command | Uint8Array>({ each: ({ command }) => typeOf(command).is<Command | undefined>(true), missed })
  createListener({ commit: (take: TakeBatch<Command>) => take(saved) })
  createListener({ each: (entry: ListenerCommand<Command>) => entry.command.type, missed })
  createListener<Command>({ commit: (take: TakeBatch) => take(saved) })
  createListener<Command>({ each: (entry: ListenerCommand) => entry.index, missed })
  // @ts-expect-error Only one of the commands has this field.
  createListener<Command>({ each: ({ command }) => command.by, missed })
  // @ts-expect-error The function takes other commands.
  createListener<Command>({ commit: (take: TakeBatch<string>) => take(saved) })
}

export async function aTestHasOneTypeForItsClientAndItsListener() {
  const sidecar = await startSidecar<Command>({
    listener: { each: ({ command }) => typeOf(command).is<Command>(true), missed },
  })
  // @ts-expect-error There is no such command.
  await sidecar.client.propose({ type: 'drop' })
  return sidecar satisfies TestSidecar
}

export async function theTypeArgumentOfProposeIsTheResult() {
  for (const raft of [createClient(), createClient<string>()]) {
    const { result } = await raft.propose<{ readonly seats: number }>('count')
    result?.seats.toFixed()
    // @ts-expect-error The result has no such field.
    result?.rows
    const [first] = await raft.proposeBatch<number>(['count'])
    // @ts-expect-error The result is a number.
    if (first && 'result' in first) first.result?.length
  }
}

export async function withoutATypeACommandIsUnknown(apply: Apply, options: HooksOptions) {
  const raft: ReturnType<typeof createClient> = (await startSidecar()).client
  for (const command of [1, null, { any: 'thing' }, new Uint8Array()]) await raft.propose(command)
  createHooks(options)
  createHooks({ apply })
  createHooks({ apply: (command) => typeOf(command).is<unknown>(true) })
  createHooks({ applyBatch: (all) => all.map(({ command }) => typeOf(command).is<unknown>(true)) })
  createListener({ each: ({ command }) => typeOf(command).is<unknown>(true), missed })
  createListener({ commit: (take) => take(saved).commands.map(({ command }) => typeOf(command).is<unknown>(true)) })
  interface Stored extends ListenerCommand {
    readonly storedAt: number
  }
  return { index: 1, term: 1, timestamp: '', bytes: '', storedAt: 0 } satisfies Stored
}
