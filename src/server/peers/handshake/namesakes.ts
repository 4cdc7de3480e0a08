// Tells a restart of a member from a second process with its name, such as a booted clone of its machine. Both greet
// with a new run. If this node accepted the clone, the original would look like an old copy, and would be told to stop.
//
// So a new run is refused while another run answers, and nothing that it says is remembered. The other run has one
// heartbeat to answer a ping. Without a connection, this node asks at the member's address which run is there.
// A refused run is a namesake, and so are its restarts. A pause or a reboot of the original does not let it in.

import type { Run } from '../../node/ports.ts'
import type { NodeId } from '../../raft/entry.ts'
import type { Dialler } from '../links/dialler.ts'

export interface NamesakesOptions {
  /** How long the other run has to answer. */
  readonly waitMs: number
  /** Where the configuration lists the member. */
  addressOf(id: NodeId): string | undefined
  diallerOf(id: NodeId): Pick<Dialler, 'answers' | 'runId' | 'wasClosed'> | undefined
  /** Resolves with the run of this member that answers at the address, or with null. */
  runAt(id: NodeId, address: string): Promise<string | null>
}

/** A process that says that it is a member. */
export interface Claimant {
  readonly id: NodeId
  readonly run: Run
  /** Where this node has dialled it. For a caller, the address that it announces. */
  readonly address: string
  /** The host from which it calls. Null when this node has dialled it. */
  readonly callsFrom: string | null
}

interface Name {
  /** The run that this node accepted last. */
  holder: Run | null
  /** Ids of refused runs, newest last. */
  namesakes: readonly string[]
  /** When another run last answered in place of a refused one. */
  answeredMs: number
  /** The current series of refusals. */
  refused: { readonly from: string; readonly firstMs: number; readonly lastMs: number } | null
  /** Checks in progress, with the run that each one is for. Calling the function ends the check. */
  readonly checks: Map<() => void, string>
}

const maxNamesakes = 16
/** A refused node dials again within two seconds. After this time without a refusal, it has stopped. */
const reportForMs = 10_000
/** A greeting can outlive its process in a buffer. Only a process that calls again after this time certainly runs. */
const reportAfterMs = 500
/** After this silence of the original, a namesake at another address counts as the member, which was moved there. */
const movedAfterMs = 60_000

export class Namesakes {
  readonly #options: NamesakesOptions
  readonly #names = new Map<NodeId, Name>()

  constructor(options: NamesakesOptions) {
    this.#options = options
  }

  /** Resolves with whether the process must be refused, because another one has its name. */
  async refuses(claimant: Claimant): Promise<boolean> {
    const { id, run, address, callsFrom } = claimant
    const name = this.#nameOf(id)
    if (name.holder?.id === run.id) return false
    const isKnown = isNamesake(name, run)
    const answering = await this.#withinWait(name, run, this.#findRun(claimant, isKnown))
    if (name.holder?.id === run.id || answering === run.id || (answering === null && !isKnown)) return false
    if (answering !== null) name.answeredMs = performance.now()
    else if (await this.#hasMoved(claimant, name)) return false
    const nowMs = performance.now()
    name.namesakes = [...name.namesakes.filter((each) => each !== run.id), run.id].slice(-maxNamesakes)
    const firstMs = name.refused !== null && nowMs - name.refused.lastMs < reportForMs ? name.refused.firstMs : nowMs
    name.refused = { from: callsFrom ?? address, firstMs, lastMs: nowMs }
    return true
  }

  /** The run has passed all checks. */
  accepted(id: NodeId, run: Run): void {
    const name = this.#nameOf(id)
    if (isNamesake(name, run)) name.refused = null
    name.holder = run
    for (const [end, runId] of name.checks) if (runId === run.id) end()
  }

  /** Where a second process with this name runs now, or null. */
  placeOf(id: NodeId): string | null {
    const refused = this.#names.get(id)?.refused ?? null
    if (refused === null || refused.lastMs - refused.firstMs < reportAfterMs) return null
    return performance.now() - refused.lastMs < reportForMs ? refused.from : null
  }

  forgetUnless(isKept: (id: NodeId) => boolean): void {
    for (const id of this.#names.keys()) if (!isKept(id)) this.#names.delete(id)
  }

  /** Resolves with the run that answers as the member now, or with null. */
  async #findRun(claimant: Claimant, isKnown: boolean): Promise<string | null> {
    const { id, address } = claimant
    const dialler = this.#options.diallerOf(id)
    const connected = dialler?.runId ?? null
    if (connected !== null && (await dialler?.answers())) return connected
    // An ordinary restart waits for nothing.
    if (dialler?.wasClosed && !isKnown) return null
    return await this.#runAt(claimant, this.#options.addressOf(id) ?? address)
  }

  async #hasMoved(claimant: Claimant, { answeredMs }: Name): Promise<boolean> {
    if (performance.now() - answeredMs < movedAfterMs) return false
    return (await this.#runAt(claimant, claimant.address)) === claimant.run.id
  }

  async #runAt({ id, run, address, callsFrom }: Claimant, at: string): Promise<string | null> {
    return callsFrom === null && at === address ? run.id : await this.#options.runAt(id, at)
  }

  /** Resolves with null when the time is over, or when the run was accepted over another link. */
  #withinWait({ checks }: Name, run: Run, answer: Promise<string | null>): Promise<string | null> {
    return new Promise((resolve) => {
      const end = (runId: string | null = null) => {
        clearTimeout(timer)
        checks.delete(end)
        resolve(runId)
      }
      // After a busy or paused event loop, timers run before sockets are read. The answer may have come long ago.
      const timer = setTimeout(() => setImmediate(end), this.#options.waitMs).unref()
      checks.set(end, run.id)
      void answer.then(end)
    })
  }

  #nameOf(id: NodeId): Name {
    const name = this.#names.get(id) ?? { holder: null, namesakes: [], answeredMs: 0, refused: null, checks: new Map() }
    this.#names.set(id, name)
    return name
  }
}

/** Whether the run is a refused one, or continues one that the accepted run does not continue. */
function isNamesake({ holder, namesakes }: Name, run: Run): boolean {
  const continues = (later: Run | null, id: string) => later !== null && (later.id === id || later.former.includes(id))
  return namesakes.some((id) => continues(run, id) && !continues(holder, id))
}
