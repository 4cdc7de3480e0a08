// A file and its machines, on which the real loop and the real planners run as they do in commands.ts.

import assert from 'node:assert/strict'
import type { ClusterFlags } from '../../../../src/cli/cluster/commands.ts'
import { type Convergence, converge, type MachineAccess } from '../../../../src/cli/cluster/converge.ts'
import { withKeptSecrets } from '../../../../src/cli/cluster/kept-secrets.ts'
import type { Sighting, Sightings } from '../../../../src/cli/cluster/observe/report.ts'
import { planApply } from '../../../../src/cli/cluster/plan/apply.ts'
import { planGoingBack } from '../../../../src/cli/cluster/plan/going-back.ts'
import {
  type CommandPlan,
  PlanRefusal,
  type PlanStep,
  type RestoreSource,
} from '../../../../src/cli/cluster/plan/plan.ts'
import type { SecretWishes } from '../../../../src/cli/cluster/plan/secrets.ts'
import { clusterStatus } from '../../../../src/cli/cluster/status.ts'
import { CliFailure } from '../../../../src/cli/failure.ts'
import { chooseHere, digestOf, foundIn } from './backups.ts'
import { Draft } from './draft.ts'
import type { Machine } from './machine.ts'
import { Referee } from './referee.ts'
import { reportOf } from './report.ts'
import { carryOut, readSource, StepFailure } from './steps.ts'
import type { Wire } from './wire.ts'
import { World } from './world.ts'

export interface Command extends Omit<ClusterFlags, 'file'> {
  /** Without it, the command is `apply`. */
  readonly verb?: 'restore' | 'recover'
  readonly supplied?: SecretWishes['supplied']
  readonly declines?: boolean
}

export interface Disturbance {
  betweenStages?(): void
  /** The other steps of its stage still run. */
  skips?(step: PlanStep): boolean
  /** Asked at each point inside a step. */
  kills?(machine: Machine): boolean
}

export interface Outcome {
  readonly end: 'done' | 'refused' | 'failed'
  readonly message: string
  readonly output: string
  /** Such as `n1 restart`. */
  readonly steps: readonly string[]
  readonly questions: number
}

/** Falsifies what the planner sees, or what it returns. */
export interface Mistake {
  sees?(sighting: Sighting): Sighting
  plans?(plan: CommandPlan): CommandPlan
}

export class Site {
  readonly world = new World()
  readonly draft = new Draft()
  readonly diary: string[] = []
  readonly outcomes: Outcome[] = []
  mistake: Mistake = {}
  /** Hides the secrets of reports as the real command does, which is too slow for every test. */
  wire: Wire | null = null
  /** The machines whose sudo logs input and output. */
  logged: readonly string[] = []

  add(count = 1): void {
    const { machines } = this.draft
    for (let added = 0; added < count; added++)
      machines.push({ id: `n${machines.length + 1}`, ssh: this.world.addMachine() })
  }

  machine(id: string): Machine {
    return this.world.at(this.draft.entry(id).ssh)
  }

  giveUp(id: string): void {
    this.machine(id).switchOff()
    this.machine(id).isGone = true
  }

  replace(id: string): void {
    this.giveUp(id)
    this.draft.entry(id).ssh = this.world.addMachine()
  }

  /** Makes the machines look as the installer leaves them without tokens. */
  disown(): void {
    for (const machine of this.world.machines) {
      machine.managed = machine.handedToken = null
      machine.secrets = { ...machine.secrets, tokens: [], app: [] }
      machine.reboot()
    }
  }

  /** Rejects when an invariant breaks. */
  async run(command: Command = {}, disturbance: Disturbance = {}): Promise<Outcome> {
    const { world, diary } = this
    world.barred = this.draft.read().removed.map(({ id }) => this.machine(id))
    const referee = new Referee(world, command)
    const steps: string[] = []
    let questions = 0
    let violation: unknown
    diary.push(`$ ${JSON.stringify(command)}`)
    const say = (line: string) => {
      diary.push(line)
      referee.hear(line)
      if (!/^\d+\. /.test(line)) return
      world.elect()
      disturbance.betweenStages?.()
    }
    const line = this.wire?.open([this.draft.read(), command.supplied ?? null], () => this.#observe(command))
    const machines: MachineAccess = {
      sudoLogs: async (ids) => this.logged.filter((id) => ids.includes(id)).map((id) => `sudo LOGS on ${id}`),
      sourcesOf: (value, receivers) => line?.sourcesOf(value, receivers) ?? [],
      fetchSecrets: async (value, receivers) => line?.fetch(value, receivers),
      observe: async () => {
        world.elect()
        referee.noteObservation()
        return line?.observe() ?? this.#observe(command)
      },
      tryOut: async ({ on, source }) => {
        if (on === null) return chooseHere(world, source as RestoreSource)
        assert(!command.dryRun || !command.backup, 'a dry run sends a backup')
        assert(!command.backup || command.allowSudoLog || !this.logged.includes(on), 'sudo logs a backup')
        const log = readSource(world, this.machine(on), source)
        if (log === null) return { refusal: 'It lacks that point.' }
        return source.kind === 'restore' ? foundIn(log) : { last: log.last, timestamp: log.timestamp, text: '' }
      },
      carryOut: async (step) => {
        try {
          steps.push(`${step.on} ${kindOf(step)}`)
          this.#carryOut(line?.send(step) ?? step, referee, disturbance)
        } catch (error) {
          // The loop would report it as an ordinary failure of the step.
          if (!(error instanceof StepFailure)) violation ??= error
          throw error
        }
      },
    }
    const agrees = command.dryRun ? null : async () => ++questions > 0 && !command.declines
    const ending = await converge({
      machines,
      plan: this.#planner(command),
      agrees,
      allowsSudoLog: command.allowSudoLog === true,
      say,
      pause: async () => world.settle(),
    }).then(
      () => ({ end: 'done', message: '' }) as const,
      (error: unknown) => {
        if (violation || !(error instanceof CliFailure)) throw violation ?? error
        say(error.message)
        return { end: error instanceof PlanRefusal ? 'refused' : 'failed', message: error.message } as const
      },
    )
    if (command.dryRun || command.declines) assert(steps.length === 0, 'a step runs without consent')
    // Rule 20 starts members first, and an application needs its token before the restart that a refusal asks for.
    if (ending.end === 'refused')
      assert(
        steps.every((step) => / (start|release|hand-over|roll-back)/.test(step)),
        'a refusal follows a change',
      )
    const outcome = { ...ending, output: referee.output, steps, questions }
    this.outcomes.push(outcome)
    return outcome
  }

  status(): string {
    const machines = this.draft.machines.map(({ id, ssh, isRemoved = false }) => ({ id, ssh, isRemoved }))
    const outline = { name: 'orders', machines, readPackage: assert.fail, readRest: assert.fail }
    this.world.elect()
    return String(clusterStatus(outline, this.#observe({ verb: 'recover' })).text)
  }

  #observe({ verb }: Command): Sightings {
    const dials = verb ? this.draft.wanted.map(({ id, ssh }) => ({ id, peerAddress: ssh })) : null
    return new Map(
      this.draft.machines.map(({ id }) => {
        const options = { readsOld: verb !== undefined, dials }
        const sighting = this.machine(id).isOn
          ? { report: reportOf(this.world, this.machine(id), options) }
          : { error: 'timeout', answers: false }
        return [id, this.mistake.sees?.(sighting) ?? sighting]
      }),
    )
  }

  #carryOut(step: PlanStep, referee: Referee, { skips, kills }: Disturbance): void {
    const machine = this.machine(step.on)
    if (!machine.isOn || skips?.(step)) throw new StepFailure('The connection was lost.')
    this.#giveUpSilentMajority()
    const action = withKeptSecrets(step.action, machine)
    assert(!JSON.stringify(action).includes('<keep:'), 'an agent takes "keep" for a secret')
    const check = referee.watch(machine, action)
    for (const _ of carryOut(this.world, machine, action))
      if (kills?.(machine)) throw new StepFailure('The step was killed.')
    check()
  }

  /**
   * An operator that goes on without any data has declared the silent, removed machines gone. No command can see them.
   * A minority of their cluster may still return, because it must do no harm.
   */
  #giveUpSilentMajority(): void {
    if (this.draft.wanted.some(({ id }) => this.machine(id).data)) return
    const silent = this.world.barred.filter(({ isOn, isGone }) => !isOn && !isGone)
    for (const machine of silent) {
      const { data } = machine
      if (data && silent.filter((each) => each.isIn(data)).length > data.members.length / 2) machine.isGone = true
    }
  }

  #planner(command: Command): Convergence['plan'] {
    const { verb, backup = null, until, listenerAt, paused, from = null, without = [], gone = [] } = command
    const { again, dryRun: isDryRun = false, verbose: isVerbose = false } = command
    const files = { digest: backup && digestOf(this.world, backup), isFile: /^\d/.test(backup ?? '') }
    const { supplied = { peer: [], app: [], tokens: [] } } = command
    const file = this.draft.read()
    const secrets = { fresh: (name: string) => `hush-${name}-${this.outcomes.length}`, supplied }
    const way =
      verb === 'restore'
        ? { kind: verb, backup, ...files, until, listenerAt, paused, again }
        : ({ kind: 'recover', from, without } as const)
    return (seen, { trials, isRepeat }) => {
      const plan = verb
        ? planGoingBack(file, seen, {
            ...secrets,
            command: JSON.stringify(command),
            way,
            gone,
            trials,
            isRepeat,
            isDryRun,
            isVerbose,
          })
        : planApply(file, seen, isRepeat ? secrets : { ...command, ...secrets })
      return 'stages' in plan ? (this.mistake.plans?.(plan) ?? plan) : plan
    }
  }
}

export function kindOf({ action }: PlanStep): string {
  return action.type === 'set-up' ? action.node : action.type
}
