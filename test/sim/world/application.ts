// A simulated application behind its hooks. It may be slow or down, lose answers, and lose its state in a restart. It
// sends and receives its state in parts, and may fail at each of them. It rejects some commands. It checks that
// commands are committed and come in order, and that only skipped ones are missing.
//
// It has the habits of a web server: a broken snapshot may end like a whole one, every route may answer 404 while it is
// down, and a batch may take effect after the node has given up on it.
//
// It may describe itself, run one release after the other, and go wrong. A wrong state keeps the right items, and has a
// flaw beside them, which snapshots carry along. So the checks of the items also hold for an instance that deviates.

import type {
  ApplicationHooks,
  ApplicationState,
  ApplyOutcome,
  HookFailure,
  RestoreOutcome,
} from '../../../src/server/delivery/hooks.ts'
import { judgeApplyAnswer } from '../../../src/server/delivery/http/answers.ts'
import { withoutEndMark } from '../../../src/server/delivery/http/end-mark.ts'
import { type Description, undescribed } from '../../../src/server/delivery/release/machine.ts'
import type { Entry } from '../../../src/server/raft/entry.ts'
import type { Aftermath } from '../disks/aftermath.ts'
import type { Invariants } from '../invariants/invariants.ts'
import { ReferenceItems } from '../invariants/reference-items.ts'
import { decodeState, encodeState, type Flaw, type State } from '../invariants/state-text.ts'
import type { AppProfile } from '../profile.ts'
import type { Random } from './random.ts'
import type { Owner, World } from './world.ts'

/** Commands with this in their text are rejected. */
export const rejectedMark = 'rejected!'

/** Size of the parts in which the body of a snapshot is sent. */
const partBytes = 700
const endMark = 'the end of the state'

/** The position that an application has reported, and when. */
export interface Told {
  readonly position: number
  readonly atMs: number
}

interface Batch {
  readonly after: number
  readonly commands: readonly Entry[]
  /** The application version of each command. */
  readonly versions: readonly number[]
}

/** The last answer to GET /position that one process of the node has received. */
interface Connection {
  description: Description
  starts: number
}

export function isFlawed(result: unknown): boolean {
  return typeof result === 'string' && result.includes('"flawed":true')
}

export class Application {
  readonly #world: World
  readonly #random: Random
  readonly #invariants: Invariants
  readonly #aftermath: Aftermath
  readonly #profile: AppProfile
  readonly #name: string
  #items = new ReferenceItems()
  #position = 0
  #flaw: Flaw | undefined
  #release: number
  #older: State = { items: new ReferenceItems(), position: 0 }
  /** The older states to which restarts have returned, and the commit index at each of these restarts. */
  readonly #setbacks: { readonly position: number; readonly commitIndex: number }[] = []
  /** Number of restarts. */
  #starts = 0
  #told: Told = { position: 0, atMs: 0 }
  /** The application rejects marked commands, which others may accept. */
  #isFaulty: boolean
  /** Whether the release that runs has answered GET /position. */
  hasToldRelease = false
  /** Each command makes the state wrong, also on a replay. */
  hasWrongRules = false
  /** The flaw that it had at its last digest, or at the start of a later comparison. */
  digestedFlaw: Flaw | undefined
  /** How many of its next digests fail. */
  failingDigests = 0
  /** It cannot read a snapshot that holds a wrong state. */
  refusesFlaws = false
  /** While it is down, a web server answers every request with 404. */
  isBehindProxy: boolean
  isDown = false
  delayMs = 0.2
  /** Probability that a request fails, or that its answer is lost or malformed. */
  failureChance = 0
  /** Probability that it applies a batch, and prints a warning before its answer. */
  noiseChance = 0

  constructor(
    { world, invariants, aftermath }: { world: World; invariants: Invariants; aftermath: Aftermath },
    profile: AppProfile,
    name: string,
  ) {
    const random = world.random(`app ${name}`)
    this.#world = world
    this.#random = random
    this.#invariants = invariants
    this.#aftermath = aftermath
    this.#profile = profile
    this.#name = name
    this.isBehindProxy = world.random(`proxy ${name}`).chance(0.5)
    this.#release = profile.machine?.firstRelease ?? 0
    this.#isFaulty = profile.rejecting === 'all' || random.chance(0.5)
  }

  get position(): number {
    return this.#position
  }

  /** The last position that the node has received. The application may have been restarted since. */
  get told(): Told {
    return this.#told
  }

  /** Whether the application rejects marked commands. */
  get isFaulty(): boolean {
    return this.#isFaulty
  }

  /** Whether every application rejects marked commands, and none is ever fixed. */
  get rejectsForGood(): boolean {
    return this.#profile.rejecting === 'all'
  }

  /** Deploys a release that accepts marked commands, as an operator does when other applications accept them. */
  fix(): void {
    this.#isFaulty = false
    this.#world.tell(this.#name, 'app   is FIXED')
    this.restart()
  }

  /** Restarts with the release from before `fix`. */
  undoFix(): void {
    this.#isFaulty = true
    this.restart()
  }

  get release(): number {
    return this.#release
  }

  deploy(release: number): void {
    this.#release = release
    this.hasToldRelease = false
    this.#world.tell(this.#name, `app   gets release ${release}`)
    this.restart()
  }

  /** Restarts with other rules, and forgets to raise the version. */
  changeRules(areWrong: boolean): void {
    this.hasWrongRules = areWrong
    this.#world.tell(this.#name, `app   gets the ${areWrong ? 'WRONG' : 'right'} rules`)
    this.restart()
  }

  get flaw(): Flaw | undefined {
    return this.#flaw
  }

  /** Whether its state is wrong, or the one to which it returns in a restart. */
  get holdsFlaw(): boolean {
    return this.#flaw !== undefined || (this.#profile.memory === 'rewinds' && this.#older.flaw !== undefined)
  }

  goWrong(flaw: Flaw): void {
    if (this.#flaw === undefined) this.#world.tell(this.#name, `app   goes WRONG at ${this.#position}: ${flaw}`)
    this.#flaw = flaw
    this.#invariants.instances.wentWrong(this.#name)
  }

  get #knownVersion(): number {
    return Math.max(this.#release, 1)
  }

  valueOf(key: string): string | null {
    return this.#items.all.get(key)?.valueJson ?? null
  }

  get items(): ReferenceItems {
    return this.#items
  }

  restart(): void {
    this.#starts++
    if (this.#profile.memory === 'durable') return
    const { items, position, flaw }: State =
      this.#profile.memory === 'none' ? { items: new ReferenceItems(), position: 0 } : this.#older
    if (position > 0 && position < this.#position)
      this.#setbacks.push({ position, commitIndex: this.#invariants.commitIndex })
    this.#flaw = flaw
    this.#items = items.copy()
    this.#position = position
    this.#world.tell(this.#name, `app   restarts at ${this.#position}`)
  }

  /** Whether a restart after the commit of this entry has brought back a state from before it. */
  wentBackBefore(index: number): boolean {
    return this.#setbacks.some(({ position, commitIndex }) => position < index && index <= commitIndex)
  }

  heal(): void {
    this.isDown = false
    this.delayMs = 0.2
    this.failureChance = 0
    this.noiseChance = 0
  }

  /** The hooks, as one process of the node calls them. */
  hooksFor(owner: Owner): ApplicationHooks {
    const connection: Connection = { description: undescribed, starts: this.#starts }
    const isReconnected = () => connection.starts !== this.#starts
    return {
      // Without the hook, its 404 takes one request, and the empty batch another one.
      position: () =>
        this.#profile.lacksPositionHook
          ? this.#pause(owner).then(() => this.#ask(owner, connection))
          : this.#ask(owner, connection),
      get description() {
        return connection.description
      },
      get isReconnected() {
        return isReconnected()
      },
      digest: () => this.#digest(owner),
      apply: (after, commands, versionAt) => {
        const versions = commands.map(({ index }) => versionAt?.(index) ?? 1)
        // Each restart closes the connection, so only a request that is on its way may meet another release.
        this.#expect(Math.max(...versions), this.#knownVersion)
        return this.#request(owner, { after, commands, versions })
      },
      snapshot: () => this.#state(owner),
      restore: (state) => {
        // A snapshot has its own connection, and the application may restart while the node opens the file.
        this.#expect(state.version ?? 1, connection.description.machine?.version ?? 1)
        return this.#restore(owner, state)
      },
      close: async () => {},
    }
  }

  #expect(version: number, known: number): void {
    if (version > known) this.#violated('instances get only versions that they know', `gets version ${version}`)
  }

  /** As the libraries do. */
  #refuses(version: number): boolean {
    if (version > this.#knownVersion) this.#world.reached('rolled-back application refused a request')
    return version > this.#knownVersion
  }

  /** Each version computes its digest in another way. */
  async #digest(owner: Owner): ReturnType<ApplicationHooks['digest']> {
    await this.#pause(owner)
    if (this.isDown || this.#random.chance(this.failureChance)) throw new Error('connection refused')
    if (this.#release === 0) throw new Error('no digest is offered')
    if (this.failingDigests-- > 0) throw new Error('out of order')
    if (this.#flaw !== undefined) this.#invariants.instances.gaveWrongAnswer(this.#name)
    this.digestedFlaw = this.#flaw
    return { position: this.#position, digest: `${this.#release} ${this.#items.digest} ${this.#flaw}` }
  }

  #state(owner: Owner): Promise<ApplicationState | null> {
    return new Promise((resolve, reject) => {
      this.#world.after(owner, this.#latencyMs(), () => {
        if (this.isDown || this.#random.chance(this.failureChance)) reject(new Error('connection refused'))
        else if (!this.#profile.offersSnapshots) resolve(null)
        else {
          const text = encodeState({ items: this.#items, position: this.#position, flaw: this.#flaw })
          const body = withoutEndMark(this.#parts(owner, Buffer.from(text + endMark)), endMark)
          resolve({ position: this.#position, body })
        }
      })
    })
  }

  async *#parts(owner: Owner, text: Buffer): AsyncGenerator<Uint8Array> {
    const starts = this.#starts
    for (let from = 0; from < text.length; from += partBytes) {
      await this.#pause(owner)
      if (this.isDown || this.#starts !== starts || this.#random.chance(this.failureChance * 0.3)) {
        if (this.isBehindProxy) return
        throw new Error('the connection was closed')
      }
      yield text.subarray(from, from + partBytes)
    }
  }

  async #restore(owner: Owner, { position, version = 1, body }: ApplicationState): Promise<RestoreOutcome> {
    if (!this.#profile.offersSnapshots) return { type: 'not-offered' }
    const starts = this.#starts
    const parts: Uint8Array[] = []
    for await (const part of body) {
      parts.push(Buffer.from(part))
      await this.#pause(owner)
      if (this.isDown || this.#starts !== starts || this.#random.chance(this.failureChance * 0.3)) return unavailable
    }
    if (this.#refuses(version)) return unavailable
    const text = Buffer.concat(parts).toString()
    if (this.refusesFlaws && decodeState(text)?.flaw) return { ...unavailable, retryAfterMs: 30_000 }
    this.#invariants.versions.restoring(this.#name, position, version)
    this.#invariants.restored(this.#name, position, text)
    const state = decodeState(text)
    if (state !== null) {
      this.#items = state.items
      this.#position = state.position
      this.#takeFlawOf(state)
      this.#world.tell(this.#name, `app   is restored to ${position}`)
    }
    await this.#pause(owner)
    return this.#random.chance(this.failureChance) ? unavailable : { type: 'restored' }
  }

  #takeFlawOf({ items, position, flaw }: State): void {
    // A restore replaces the whole state, so no restart returns to a wrong one from before.
    if (this.#older.flaw !== flaw) this.#older = { items: items.copy(), position, flaw }
    if (flaw !== undefined && !this.#invariants.instances.flawed.has(this.#name))
      this.#world.reached('wrong state spread')
    this.#flaw = flaw
    if (flaw !== undefined) this.#invariants.instances.copiedFlaw(this.#name, flaw)
  }

  #pause(owner: Owner): Promise<void> {
    return new Promise((resolve) => {
      this.#world.after(owner, this.#latencyMs(), resolve)
    })
  }

  #ask(owner: Owner, connection: Connection): Promise<number> {
    return new Promise((resolve, reject) => {
      this.#world.after(owner, this.#latencyMs(), () => {
        if (this.isDown || this.#random.chance(this.failureChance)) reject(new Error('connection refused'))
        else {
          this.#told = { position: this.#position, atMs: this.#world.nowMs }
          this.#describe(connection)
          resolve(this.#position)
        }
      })
    })
  }

  #describe(connection: Connection): void {
    const { deterministic = false, digest = false } = this.#profile.machine ?? {}
    const version = this.#release
    connection.description =
      version === 0 ? undescribed : { machine: { version, deterministic, digest }, problem: null }
    connection.starts = this.#starts
    this.hasToldRelease = true
    this.#invariants.versions.reported(this.#name, version)
    this.#invariants.instances.rewound(this.#name, this.#position)
  }

  #request(owner: Owner, batch: Batch): Promise<ApplyOutcome> {
    return new Promise((resolve) => {
      // A command that may be skipped is never late, because GET /position must wait for its batch.
      if (this.#random.chance(this.failureChance * 0.2) && !batch.commands.some(({ payload }) => isMarked(payload))) {
        const starts = this.#starts
        this.#world.after(owner, this.#latencyMs(), () => resolve({ ...unavailable, cause: 'timeout' }))
        this.#world.after(this.#world.nature, this.#random.exponential(100), () => {
          if (this.#starts === starts) this.#take(owner, batch)
        })
        return
      }
      // A request on its way arrives, even if the node that sent it dies.
      this.#world.after(this.#world.nature, this.#latencyMs(), () => {
        const outcome = this.#take(owner, batch)
        const told = { position: this.#position, atMs: this.#world.nowMs }
        this.#world.after(owner, this.#latencyMs(), () => {
          if (outcome.type === 'applied' || outcome.type === 'elsewhere') this.#told = told
          for (const [at, result] of outcome.type === 'applied' ? outcome.results.entries() : [])
            this.#invariants.instances.answered(this.#name, (batch.commands[at] as Entry).index, isFlawed(result))
          resolve(outcome)
        })
      })
    })
  }

  #latencyMs(): number {
    return this.delayMs * (0.5 + this.#random.exponential(0.5))
  }

  #take(owner: Owner, { after, commands, versions }: Batch): ApplyOutcome {
    if (this.isDown && this.isBehindProxy)
      return judgeApplyAnswer({ status: 404, retryAfter: null, body: '' }, commands, 0)
    if (this.isDown || this.#refuses(Math.max(...versions))) return unavailable
    const failure = this.#random.chance(this.failureChance) ? this.#random.pick(['before', 'after', 'malformed']) : null
    if (failure === 'before') return unavailable
    if (failure === 'malformed')
      return { type: 'failed', kind: 'malformed', reason: 'not the answer that was expected', retryAfterMs: null }
    if (after !== this.#position) return { type: 'elsewhere', position: this.#position }
    const marked = commands.find(({ payload }) => isMarked(payload))
    if (marked !== undefined && this.#isFaulty)
      return { type: 'rejected', index: marked.index, reason: 'it is not supported' }
    // A late request of a dead process must not apply a marked command, because the next process may already let the
    // cluster skip it.
    if (marked !== undefined && !owner.isAlive) return unavailable
    const results = commands.map((command, at) => JSON.stringify(this.#apply(command, versions[at] as number)))
    if (this.noiseChance > 0 && this.#random.chance(this.noiseChance))
      return judgeApplyAnswer(
        { status: 200, retryAfter: null, body: `Deprecated: {"results":[${results}]}` },
        commands,
        0,
      )
    return failure === 'after' ? unavailable : { type: 'applied', results }
  }

  #apply(command: Entry, version: number): unknown {
    const { index, term, kind, payload } = command
    const committed = this.#invariants.committed(index)
    if (committed?.entry.term !== term && !this.#aftermath.hasBegun) {
      this.#violated('state machine safety', `gets entry ${index} of term ${term}, which is not committed`)
      return null
    }
    if (committed?.skippedAt) this.#violated('skipped commands are not delivered', `gets ${index}`)
    this.#invariants.versions.delivered(this.#name, index, version)
    if (index > this.#position) {
      const previous = this.#previous(command)
      if (previous !== this.#position && !this.#hasOnlySkippedAfter(previous))
        this.#violated(
          'commands are delivered in order',
          `is at ${this.#position} and gets ${index}, after ${previous}`,
        )
      if (this.#random.chance(0.05))
        this.#older = { items: this.#items.copy(), position: this.#position, flaw: this.#flaw }
      if (this.hasWrongRules) this.goWrong('shown')
      const result = this.#items.apply(kind, payload, index)
      this.#position = index
      return {
        ...result,
        ...(version > 1 && { version }),
        ...(this.#flaw === 'shown' && index % 3 > 0 && { flawed: true }),
      }
    }
    this.#violated('commands are applied once', `is at ${this.#position} and gets ${index} again`)
    return null
  }

  /** The position at which it must be before this command. After a fork, any marked command may have been skipped. */
  #previous(command: Entry): number {
    if (!this.#aftermath.hasBegun) return this.#invariants.lastTaken(command.index - 1)
    const between = this.#aftermath.commandsBetween(this.#name, this.#position, command)
    return between.findLast((each) => !isMarked(each.payload))?.index ?? this.#position
  }

  /** Whether its node was removed, and every command that it has applied after this one was skipped later. */
  #hasOnlySkippedAfter(command: number): boolean {
    const invariants = this.#invariants
    return invariants.lastTaken(this.#position) === command && invariants.wasSkippedWithout(this.#name, this.#position)
  }

  #violated(invariant: string, message: string): void {
    this.#world.violated(invariant, `The application of ${this.#name} ${message}`)
  }
}

const unavailable: HookFailure = {
  type: 'failed',
  kind: 'unavailable',
  reason: 'the application is down',
  retryAfterMs: null,
}

function isMarked(payload: Uint8Array): boolean {
  return Buffer.from(payload.buffer, payload.byteOffset, payload.byteLength).includes(rejectedMark)
}
