// The code in which slow/own-reason.test.ts plants its bugs.

export interface Account {
  readonly owner?: { readonly name: string }
  readonly balance: number
}

export function withdraw(account: Account, amount: number): Account {
  const left = account.balance - amount
  if (left < 0) return account
  return { ...account, balance: left }
}

export function nameOf({ owner }: Account): string {
  if (owner === undefined) return 'nameless'
  return owner.name
}
