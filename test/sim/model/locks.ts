// The expected locks: one list of all claims in the order of the log. The first claim of each lock holds it.

import type { Now } from '../../../src/server/store/entry-context.ts'
import type { StoreView } from '../../../src/server/store/store.ts'
import type { Findings } from './findings.ts'

interface ClaimName {
  readonly lock: string
  readonly session: string
  readonly claim: string
}

interface Claim extends ClaimName {
  state: 'waiting' | 'held' | 'revoked'
  token: number
}

export class ModelLocks {
  readonly #findings: Findings
  readonly #now: Now
  #claims: Claim[] = []
  /** The last holder of each lock in the production store. */
  readonly #seen = new Map<string, { readonly index: number; readonly token: number }>()

  constructor(findings: Findings, now: Now) {
    this.#findings = findings
    this.#now = now
  }

  holderOf(lock: string): Claim | undefined {
    return this.#claims.find((each) => each.lock === lock)
  }

  find({ lock, session, claim }: ClaimName): Claim | undefined {
    return this.#claims.find((each) => each.lock === lock && each.session === session && each.claim === claim)
  }

  join({ lock, session, claim }: ClaimName): void {
    const isFree = this.holderOf(lock) === undefined
    this.#claims.push({ lock, session, claim, state: isFree ? 'held' : 'waiting', token: isFree ? this.#now.index : 0 })
  }

  remove(leaves: (claim: Claim) => boolean): void {
    this.#claims = this.#claims.filter((claim) => !leaves(claim))
    for (const claim of this.#claims) {
      if (claim.state !== 'waiting' || claim !== this.holderOf(claim.lock)) continue
      claim.state = 'held'
      claim.token = this.#now.index
      this.#findings.reached('lock passed on')
    }
  }

  compare(store: StoreView): void {
    const claims = [...store.locks.from('')]
    for (const holder of claims.filter(({ state }) => state !== 'waiting')) {
      const last = this.#seen.get(holder.lock)
      if (last !== undefined && last.index !== holder.index && holder.token <= last.token)
        this.#findings.violated('tokens only grow', `${holder.lock} has the token ${holder.token} after ${last.token}`)
      this.#seen.set(holder.lock, holder)
    }
    const found = describe(claims.map((claim) => ({ ...claim, claim: claim.id })))
    const expected = describe(this.#claims)
    if (found !== expected) this.#findings.violated('locks follow their line', `${found} instead of ${expected}`)
  }
}

function describe(claims: readonly Claim[]): string {
  const texts = claims.map(({ lock, session, claim, state, token }) => `${lock} ${session} ${claim} ${state} ${token}`)
  return `[${texts.sort().join(', ')}]`
}
