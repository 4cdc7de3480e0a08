// The machine that the cases with wallets measure.

export interface Wallets {
  readonly rows: number
  readonly isAtomic: boolean
}

interface State {
  readonly wallets: Map<string, { owner: string; cents: number; transfers: number }>
}

const rowsPerCommand = 10_000

const commands = {
  open({ wallets }: State, { from, to }: { from: number; to: number }): void {
    for (let at = from; at < to; at++) wallets.set(`w${at}`, { owner: `user-${at}`, cents: 1_000_000, transfers: 0 })
  },
  transfer({ wallets }: State, { from, to, cents }: ReturnType<typeof randomTransfer>): number {
    const [payer, payee] = [wallets.get(from), wallets.get(to)]
    if (payer === undefined || payee === undefined) throw new Error('There is no such wallet')
    payer.cents -= cents
    payee.cents += cents
    return ++payer.transfers
  },
  scan({ wallets }: State): number {
    let sum = 0
    for (const { cents } of wallets.values()) sum += cents
    return sum
  },
}

export function definitionOf(isAtomic: boolean) {
  return { atomic: isAtomic, state: (): State => ({ wallets: new Map() }), commands }
}

/** The arguments of the calls of `open` that create this many wallets. */
export function* openings(rows: number) {
  for (let from = 0; from < rows; from += rowsPerCommand) yield { from, to: Math.min(from + rowsPerCommand, rows) }
}

export function randomTransfer(rows: number) {
  return { from: `w${Math.floor(Math.random() * rows)}`, to: `w${Math.floor(Math.random() * rows)}`, cents: 1 }
}
