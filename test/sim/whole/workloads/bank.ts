// The rules of an atomic state machine: a bank with timers and jobs. Each release has the next version.

import { defineMachine } from '../../../../src/js/machine/machine.ts'
import { Mishap } from '../program.ts'
import { ledgerQueue } from './ledger.ts'

export const money = 300

export interface Transfer {
  readonly mark: string
  readonly from: number
  readonly to: number
  readonly cents: number
  /** `throws` fails halfway. `lingers` uses the state after the command has ended. */
  readonly flaw?: 'throws' | 'lingers'
}

export function emptyBank() {
  return {
    accounts: [money, 0, 0],
    /** The number of each transfer, by its mark. */
    transfers: new Map<string, number>(),
    fees: 0,
    upgrades: [] as number[],
    seal: Buffer.from('seal'),
  }
}

export type Bank = ReturnType<typeof emptyBank>

/** `isFaulty`: the upgrade to this version throws, so the version must never come into force with this release. */
export function bankOf(release: number, isFaulty: boolean) {
  const upgradeTo = (version: number) => (state: Bank) => {
    if (isFaulty && version === release) throw new Mishap('the upgrade is wrong')
    state.upgrades.push(version)
  }
  const versions = Array.from({ length: release - 1 }, (_, at) => at + 2)
  return defineMachine({
    version: release,
    state: emptyBank,
    commands: {
      transfer(state, { mark, from, to, cents, flaw }: Transfer, { setTimer, addJob, random, version }) {
        const { accounts, transfers } = state
        const fee = version - 1
        accounts[from] = (accounts[from] ?? 0) - cents - fee
        addJob(ledgerQueue, mark)
        setTimer(mark, Math.round(random() * 3000), this.confirm, mark)
        if (flaw === 'throws') throw new Mishap('the transfer is wrong')
        if (flaw === 'lingers') void Promise.resolve().then(() => accounts.push(1))
        accounts[to] = (accounts[to] ?? 0) + cents
        state.fees += fee
        transfers.set(mark, transfers.size + 1)
        return transfers.size
      },
      confirm: (_, mark: string, { addJob }) => addJob(ledgerQueue, `confirmation of ${mark}`),
    },
    upgrades: Object.fromEntries(versions.map((version) => [version, upgradeTo(version)])),
  })
}
