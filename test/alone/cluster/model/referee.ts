// The invariants of one run of a command. world.ts checks that there is one cluster, and that it keeps its writes.

import assert from 'node:assert/strict'
import type { MachineAction } from '../../../../src/cli/cluster/plan/plan.ts'
import { shownListenerUrl } from '../../../../src/server/config/urls.ts'
import type { Machine } from './machine.ts'
import type { Command } from './site.ts'
import type { World } from './world.ts'

export class Referee {
  output = ''
  readonly #world: World
  /** The nodes that the command has found stopped or has restarted, and has not waited for. */
  readonly #unready = new Set<Machine>()

  /** The restore that the operator has typed. */
  readonly #restore: Command | null
  readonly #mayGoBack: boolean

  constructor(world: World, command: Command) {
    const { verb, backup, again } = command
    this.#world = world
    this.#restore = verb === 'restore' ? command : null
    // No command looks for a removed machine that does not answer.
    const known = world.machines.filter((each) => !each.isGone && (each.isOn || !world.barred.includes(each)))
    const exists = known.some((each) => each.isEnabled && each.data?.cluster === world.cluster)
    const isRepeat = exists && verb === 'restore' && world.foundedBy !== null && repeats(command, world.foundedBy)
    const isRefresh = backup === 'production' && world.isBehindProduction
    this.#mayGoBack = !isRepeat || isRefresh || again === world.cluster
  }

  hear(line: string): void {
    assert(!line.includes('hush'), 'a secret is in the output')
    this.output += `${line}\n`
  }

  noteObservation(): void {
    for (const machine of this.#world.machines)
      if (machine.leader || !machine.data) this.#unready.delete(machine)
      else if (!machine.process) this.#unready.add(machine)
  }

  /** Call this before a step, and its result after the step has succeeded. */
  watch(machine: Machine, action: MachineAction): () => void {
    const { machines, acknowledged } = this.#world
    const { settings, leader, process } = machine
    const wasLockedOut = machine.locksApplicationOut()
    const restarts = action.type === 'set-up' && action.node !== 'keep'
    const peers = restarts && leader ? machines.filter((each) => each.leader && each.connectsTo(machine)) : []
    const isAnotherDown = leader && [...this.#unready].some((each) => each !== machine && each.isIn(leader.data))
    return () => {
      if (action.type !== 'hold') assert(!isAnotherDown || machine.process === process, 'a second voter stops')
      if (restarts) this.#unready.add(machine)
      if (action.type === 'wait') this.#unready.delete(machine)
      if (action.type === 'begin') {
        assert(this.#mayGoBack, 'a repeated restore goes back a second time')
        this.#world.foundedBy = this.#restore
        this.#checkLosses(acknowledged)
      }
      if (action.type === 'hand-over' && leader && machine.secrets.tokens.length > 0)
        assert(
          machine.secrets.tokens.some(({ token }) => token === action.token),
          'an application gets a token that its node refuses',
        )
      assert(wasLockedOut || !machine.locksApplicationOut(), 'an application is locked out')
      assert(
        peers.every((each) => each.connectsTo(machine)),
        'a peer is locked out',
      )
      for (const [name, value] of Object.entries(settings)) {
        const shown = name === 'APP_WEBHOOK_URL' ? shownListenerUrl(value) : `${value} ->`
        assert(
          machine.settings[name] === value || this.output.includes(`${name}: ${shown}`),
          'a setting changes unannounced',
        )
      }
    }
  }

  /** Writes that no disk holds any longer were lost before the command. */
  #checkLosses(before: readonly number[]): void {
    const { machines, acknowledged: kept } = this.#world
    const logs = machines.filter(({ isGone, isEnabled }) => !isGone && isEnabled).flatMap(({ old }) => old)
    const lost = before.filter((each) => !kept.includes(each) && logs.some(({ writes }) => writes.includes(each)))
    const points = [...this.output.matchAll(/every write after (?:\S+ \()?entry (\d+)/g)]
    const isAnnounced = (write: number) => points.some(([, index]) => write > Number(index))
    assert(
      lost.every(isAnnounced) || /LOSES .* (Earlier writes|and earlier ones)/.test(this.output),
      'a write is lost unannounced',
    )
  }
}

/** A repeat may leave out --listener-at and --[no-]paused. */
function repeats({ backup, until, listenerAt, paused }: Command, first: Command): boolean {
  const hasOtherDump = listenerAt !== undefined && listenerAt !== first.listenerAt
  const hasOtherPause = paused !== undefined && paused !== (first.paused ?? true)
  return backup === first.backup && until === first.until && !hasOtherDump && !hasOtherPause
}
