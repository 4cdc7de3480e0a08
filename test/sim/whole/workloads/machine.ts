// An application with `defineMachine`. Its users transfer money, read and watch the state, and deploy new versions.

import { isDeepStrictEqual } from 'node:util'
import { SidecarError } from '../../../../src/js/machine/machine.ts'
import type { Member } from '../../member.ts'
import type { Program } from '../program.ts'
import type { Setting, Workload } from '../setting.ts'
import { type Bank, bankOf, money, type Transfer } from './bank.ts'
import type { Ledger } from './ledger.ts'

type Instance = Awaited<ReturnType<ReturnType<typeof bankOf>['start']>>

/** A call first waits for the state, and a read may need two barriers and a command. Each gets the whole timeout. */
const rules = { timeoutMs: 5 * 30_000, mayFailEarly: true, expects: ['command-failed'] }

export class Machine implements Workload {
  readonly #setting: Setting
  readonly #ledger: Ledger
  /** The release whose upgrade throws, or 0. */
  readonly #faultyRelease: number
  readonly #instances = new Map<Program, { readonly instance: Instance; watched: number }>()
  /** The result of each transfer that has succeeded. */
  readonly #numbers = new Map<string, number>()
  readonly #failed = new Set<string>()
  /** The first state that any read has seen, by version and number of transfers. */
  readonly #states = new Map<string, Bank>()

  constructor(setting: Setting, ledger: Ledger) {
    this.#setting = setting
    this.#ledger = ledger
    this.#faultyRelease = setting.world.random('machine').pick([0, 0, 2])
  }

  start(program: Program): void {
    const { sidecars, plan } = this.#setting
    const { release, owner } = program
    const member = program.member as Member
    const starting = bankOf(release, release === this.#faultyRelease).start({
      url: sidecars.apiUrlOf(member),
      port: sidecars.appPortOf(member),
      label: owner.name,
      onError: (error) => this.#report(program, error),
      secret: plan.secrets.length > 0 ? plan.secrets : null,
    })
    program.closeLast(async () => {
      const relax = program.within('machine.close', rules.timeoutMs)
      await (await starting).close()
      relax()
    })
    program.run('starts its machine', async () => {
      const instance = await starting
      this.#instances.set(program, { instance, watched: 0 })
      const burst = () =>
        Array.from({ length: program.random.pick([1, 1, 3]) }, () => this.#transfer(program, instance))
      program.repeat('transfers money', 4000, () => Promise.all(burst()))
      program.repeat('reads the bank', 1500, () => this.#read(program, instance))
      void this.#watch(program, instance)
    })
  }

  /**
   * A deployment may come before the first command. The newer release then begins the state with its version, and an
   * older one must refuse it until it is replaced.
   */
  #report(program: Program, error: unknown): void {
    const version = Number(/The machine has version (\d+), and this release knows only/.exec(String(error))?.[1])
    if (!(version > program.release && version === this.#firstVersion())) program.report(error)
  }

  #firstVersion(): number | undefined {
    const { site } = this.#setting
    for (const member of site.members) member.tellCommitIndex()
    for (let index = 1; index <= site.invariants.commitIndex; index++) {
      const { machine, version } = Object(this.#setting.commandAt(index))
      if (machine === 'begin') return version
    }
    return undefined
  }

  async #transfer(program: Program, instance: Instance): Promise<void> {
    const { random } = program
    const mark = program.mark('t')
    const flaw = random.chance(0.2) ? { flaw: random.pick(['throws', 'lingers'] as const) } : {}
    const transfer: Transfer = { mark, from: random.below(3), to: random.below(3), cents: random.below(50), ...flaw }
    const number = await program.call('transfer', () => instance.transfer(transfer), rules)
    const effects = [mark, `confirmation of ${mark}`]
    if (!(number instanceof SidecarError)) {
      this.#numbers.set(mark, number)
      for (const effect of effects) this.#ledger.expect(effect)
    } else if (number.code === 'command-failed' || number.outcome === 'not_applied') {
      this.#failed.add(mark)
      for (const effect of effects) this.#ledger.forbid(effect)
      if (number.code === 'command-failed' && transfer.flaw !== 'throws')
        program.violated('calls fail only for a reason', `${mark} fails: ${number.message}`)
    }
  }

  async #read(program: Program, instance: Instance): Promise<boolean> {
    const acknowledged = [...this.#numbers]
    // A careless reader sorts in place.
    const look = (state: Readonly<Bank>, { version }: { version: number }) => ({
      state: structuredClone({ ...state, accounts: [...state.accounts] }),
      seal: state.seal,
      poorest: state.accounts.sort((a, b) => a - b)[0],
      version,
    })
    const seen = await program.call('read', () => instance.read(look), rules)
    if (seen instanceof SidecarError) return false
    const { state, seal, version } = seen
    const lacking = acknowledged.find(([mark, number]) => state.transfers.get(mark) !== number)
    if (lacking) program.violated('reads are linearizable', `it does not see ${lacking[0]} as number ${lacking[1]}`)
    const failed = [...this.#failed].find((mark) => state.transfers.has(mark))
    const sum = state.accounts.reduce((total, cents) => total + cents, state.fees)
    if (failed || sum !== money)
      program.violated('a command takes effect as a whole', `it sees ${failed ?? `${sum} cents`}`)
    const name = `${state.transfers.size} transfers in version ${version}`
    const first = this.#states.get(name) ?? state
    this.#states.set(name, first)
    if (
      !isDeepStrictEqual(state, first) ||
      !Buffer.isBuffer(seal) ||
      new Set(state.upgrades).size < state.upgrades.length
    )
      program.violated('the instances are equal', `it sees another state after ${name}`)
    return true
  }

  async #watch(program: Program, instance: Instance): Promise<void> {
    const own = this.#instances.get(program) as { watched: number }
    while (!program.isStopping) {
      try {
        for await (const count of instance.watch(({ transfers }) => transfers.size)) own.watched = count
      } catch (error) {
        this.#report(program, error)
      }
      await program.sleep(1000)
    }
  }

  async finish(program: Program): Promise<void> {
    const instance = this.#instances.get(program)?.instance
    if (instance !== undefined) while (!(await this.#read(program, instance))) await program.sleep(1000)
  }

  missing(): string | null {
    const count = Math.max(0, ...this.#numbers.values())
    const late = [...this.#instances].find(([{ owner }, { watched }]) => owner.isAlive && watched < count)
    return late === undefined
      ? null
      : `the watch of ${late[0].owner.name} shows ${late[1].watched} of ${count} transfers`
  }
}
