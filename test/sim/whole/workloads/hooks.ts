// An application with `createHooks`. Its state names its last command, so each `apply` and each `restore` can check
// that the instance has every command once, in order.

import { isDeepStrictEqual } from 'node:util'
import { SidecarError } from '../../../../src/js/client/client.ts'
import { createHooks, type HooksOptions, type Json } from '../../../../src/js/client/hooks.ts'
import type { Member } from '../../member.ts'
import { Mishap, type Program } from '../program.ts'
import type { Setting, Workload } from '../setting.ts'
import type { Command, Commands } from './commands.ts'

const invariant = 'the instances are equal'

interface State {
  readonly last: number
  readonly count: number
  readonly at: Date
}

/** Revives the date of the state. */
const json: Json = {
  stringify: JSON.stringify,
  parse: (text) => JSON.parse(text, (name, value) => (name === 'at' ? new Date(value) : value)),
}

export class Hooks implements Workload {
  readonly #setting: Setting
  readonly #commands: Commands
  readonly #isDurable: boolean
  readonly #streamsSnapshots: boolean
  readonly #databases = new Map<Member, { state: State }>()
  /** The first state that any instance has had after each command. */
  readonly #states = new Map<number, State>([[0, { last: 0, count: 0, at: new Date(0) }]])

  constructor(setting: Setting, commands: Commands) {
    const random = setting.world.random('hooks')
    this.#setting = setting
    this.#commands = commands
    this.#isDurable = random.chance(0.3)
    this.#streamsSnapshots = random.chance(0.5)
  }

  start(program: Program): void {
    const member = program.member as Member
    const { plan, sidecars } = this.#setting
    const database = (this.#isDurable && this.#databases.get(member)) || { state: this.#states.get(0) as State }
    this.#databases.set(member, database)
    const hooks = createHooks({
      ...this.#snapshotHooks(program, database),
      ...(this.#isDurable && { position: () => database.state.last }),
      secret: plan.secrets.length > 0 ? plan.secrets : null,
      json,
      version: program.release,
      deterministic: true,
      digest: () => `${database.state.last} ${database.state.count}`,
      onError: program.report,
      apply: async (command, { index, timestampMs, version }) => {
        await this.#misbehave(program)
        const { last, count } = database.state
        const isNext = isDeepStrictEqual(this.#setting.commandAt(index), command)
        if (!isNext || this.#setting.commandBefore(index) !== last)
          program.violated(invariant, `it gets ${index} after ${last}`)
        this.#setting.site.invariants.versions.delivered(member.id, index, version)
        database.state = this.#compared(program, { last: index, count: count + 1, at: new Date(timestampMs) })
        return `${(command as Command).mark} at ${index}`
      },
    })
    void hooks.listen(sidecars.appPortOf(member))
    program.closeLast(async () => {
      const relax = program.within('hooks.close', 10_000)
      await hooks.close()
      relax()
    })
    program.repeat('reads its state', 1500, () => program.overlapping(() => this.#read(program)))
  }

  #snapshotHooks(program: Program, database: { state: State }): Pick<HooksOptions, 'snapshot' | 'restore'> {
    async function* parts(): AsyncGenerator<string> {
      await program.sleep(program.random.exponential(300))
      const text = json.stringify(database.state) as string
      yield text.slice(0, 10)
      await program.sleep(program.random.exponential(300))
      yield text.slice(10)
    }
    return {
      snapshot: () => (this.#streamsSnapshots ? parts() : database.state),
      restore: async (snapshot, position) => {
        const state = await snapshot.json<State>()
        if (state.last !== position) program.violated(invariant, `it gets the state of ${state.last} for ${position}`)
        database.state = this.#compared(program, state)
      },
    }
  }

  async #misbehave(program: Program): Promise<void> {
    const { random } = program
    const { isHealed, profile } = this.#setting.site
    await program.sleep(random.exponential(!isHealed && profile.faults.has('slow-application') ? 150 : 10))
    if (!isHealed && profile.faults.has('failing-application') && random.chance(0.05)) throw new Mishap('it is busy')
  }

  #compared(program: Program, state: State): State {
    const first = this.#states.get(state.last) ?? state
    this.#states.set(state.last, first)
    if (!isDeepStrictEqual(state, first)) program.violated(invariant, `it has another state at ${state.last}`)
    return state
  }

  async #read(program: Program): Promise<boolean> {
    const { acknowledged } = this.#commands
    if ((await program.call('barrier', () => program.raft.barrier())) instanceof SidecarError) return false
    const last = this.#databases.get(program.member as Member)?.state.last ?? 0
    if (last < acknowledged)
      program.violated('reads are linearizable', `it reads at ${last}, and lacks ${acknowledged}`)
    return true
  }

  async finish(program: Program): Promise<void> {
    if (program.member !== null) while (!(await this.#read(program))) await program.sleep(1000)
  }
}
