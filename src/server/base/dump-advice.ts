// The words about a dump of a listener's database, for the plan of a restore, its refusal, and the status.
// Only the dump's position is known, and a dump from a history that was given up looks like any other.
// Invariant: no sentence claims more than the position shows, or gives up what may be the only copy of a command.

/** The positions from which a listener can continue in a restored cluster. */
export interface Positions {
  readonly first: number
  readonly last: number
}

/** `below` and `above` lie outside those positions. `inside` lies between them, but matches no command. */
export type Misfit = 'below' | 'above' | 'inside'

const runbook = 'docs/operate/listener-databases.md'
export const ifNoDumpFits = `see "If no dump fits" in ${runbook}`

const verdicts: Readonly<Record<Misfit, string>> = {
  below: 'is too old, or from another history',
  above: 'is newer than the restored log, or from another history, and may be the only copy of some commands',
  inside:
    'is from another history, as with another cluster or after a disk went back, and may be the only copy of some commands',
}

export function misfitOf(position: number, { first, last }: Positions): Misfit {
  return position < first ? 'below' : position > last ? 'above' : 'inside'
}

export function whichDumpsFit({ first, last }: Positions): string {
  return `A dump from this history fits if its position is ${first === last ? last : `between ${first} and ${last}`}`
}

const subjects = {
  dump: { name: 'That dump', keep: 'Keep that dump' },
  database: { name: 'Its database', keep: 'Stop the listener, and keep a dump of that database' },
}

interface Situation {
  /** A restore is given a dump, and a node meets a listener's database. */
  readonly subject: keyof typeof subjects
  /** Null when no range of positions is known. */
  readonly positions: Positions | null
  /** A database that can be copied, such as "the database of n2". Null when the cluster has none. */
  readonly copy?: string | null
  /** What else may help, as sentences. */
  readonly otherwise?: string | null
}

/** Says what a position that does not fit shows, and what to do. The last sentence has no full stop. */
export function explainMisfit(
  misfit: Misfit,
  { subject, positions, copy = null, otherwise = null }: Situation,
): string {
  const { name, keep } = subjects[subject]
  const dump = misfit === 'below' ? 'a later dump' : 'a dump from this history'
  const sources = copy === null ? dump : `a copy of ${copy}, or ${dump}`
  const advice =
    misfit === 'below'
      ? [`Load ${sources}`, otherwise]
      : [otherwise, `To give those commands up, load ${sources}`, `To keep them, ${ifNoDumpFits}`]
  const sentences = [`${name} ${verdicts[misfit]}`, keep, positions && whichDumpsFit(positions), ...advice]
  return sentences.filter(Boolean).join('. ')
}

/** The last resort for a dump that is too old for a cluster that runs already. */
export function repeatTheRestore(position: number): string {
  const repeat = `a restore with --listener-at ${position} may fit, but it LOSES every write since this cluster began`
  return `As a last resort, ${repeat}: see "If a dump is too old" in ${runbook}`
}

/** What a plan says about the databases that do not fit. The plan does not know their positions. */
export const otherDatabases = `Any other listener stops. A database with a lower position ${verdicts.below}. One with a higher position ${verdicts.above}. Keep a dump of it, and ${ifNoDumpFits}`
