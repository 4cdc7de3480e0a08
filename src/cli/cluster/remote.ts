// The operator's side of the machines: connects to all of them, takes their locks, and asks their agents.

import { stat } from 'node:fs/promises'
import { basename } from 'node:path'
import { messageOf } from '../../server/base/errors.ts'
import type { AgentRequest } from './agent.ts'
import { nameOnMachine, tryRestore } from './backup.ts'
import type { MachineAccess } from './converge.ts'
import { type Deb, debFacts } from './deb.ts'
import type { SettingValues } from './file.ts'
import { isTooOld } from './floor.ts'
import { type FilteredReport, HiddenSecrets, reportFilter } from './hidden-secrets.ts'
import type { ReportOptions } from './observe/inspect.ts'
import { reportVersion, type ServiceReport, type Sighting, type Sightings } from './observe/report.ts'
import { type PlanStep, type RestoreSource, refusePlan, type SourceTrial, type TrialOutcome } from './plan/plan.ts'
import { jumpHostOf } from './questions.ts'
import type { ClusterOutline } from './read-file.ts'
import { debHome, installedDebScript } from './service.ts'
import { LoginError, SshSession, shellWord } from './ssh.ts'
import { sudoFinding, sudoQuestion } from './sudo-log.ts'

export interface RemoteOptions {
  readonly outline: ClusterOutline
  /** The machines' own packages. Null for a command that only reads, and uses the installed agent if it can. */
  readonly packages: ReadonlyMap<string, Deb> | null
  readonly inspection: ReportOptions
  /** The operator's own files. The secrets in them need not be fetched. */
  readonly known?: unknown
  readonly hasTerminal: boolean
  say(line: string): void
}

interface Link {
  readonly session: SshSession
  /** The directory of the agent's package, as a word for the shell. */
  home?: string
  installedBuild?: string
  old?: ServiceReport['old']
  /** The variables that size the heap for a restore or a recovery. */
  heap?: string
  readonly uploaded: Set<string>
}

const waitMs = 5 * 60_000

export class RemoteMachines implements MachineAccess {
  readonly #options: RemoteOptions
  readonly #links = new Map<string, Link | LoginError>()
  readonly #secrets = new HiddenSecrets()

  constructor(options: RemoteOptions) {
    this.#options = options
    this.#secrets.learn(options.known ?? null)
  }

  async connect(): Promise<void> {
    const machines = this.#options.outline.machines.filter(({ ssh }) => ssh !== null)
    const open = async ({ id, ssh }: (typeof machines)[number], mayAsk: boolean) => {
      const session = await SshSession.open(String(ssh), mayAsk).catch((error: LoginError) => error)
      this.#links.set(id, session instanceof SshSession ? { session, uploaded: new Set() } : session)
    }
    // A login that ends at a question counts as a failure, and after four of those OpenSSH 9.8 refuses the operator.
    // So only one login finds out whether a jump host asks.
    const openGroup = async ([first, ...others]: typeof machines) => {
      if (first === undefined) return
      await open(first, false)
      const link = this.#links.get(first.id)
      if (link instanceof LoginError && link.hasQuestion) for (const { id } of others) this.#links.set(id, link)
      else await Promise.all(others.map((machine) => open(machine, false)))
    }
    const ways = await Promise.all(machines.map(async (machine) => (await jumpHostOf(String(machine.ssh))) ?? machine))
    await Promise.all([...new Set(ways)].map((way) => openGroup(machines.filter((_, at) => ways[at] === way))))
    // Questions of several connections would mix on one terminal.
    for (const machine of machines) {
      const link = this.#links.get(machine.id)
      if (link instanceof LoginError && (link.hasQuestion || (link.needsPerson && this.#options.hasTerminal)))
        await open(machine, true)
    }
  }

  /** Locks the machines in the order of their names, so that one of two operators gets all of them. */
  async lock(operator: string): Promise<void> {
    for (const id of [...this.#links.keys()].sort()) {
      if (this.#links.get(id) instanceof LoginError) continue
      const holder = (seconds: number) =>
        this.#link(id)
          .session.run(
            `if flock -w ${seconds} 9; then printf %s ${shellWord(`${operator} for ${id}`)} >$lock; else grep . $lock || echo another operator; fi`,
          )
          .catch((error: unknown) => refusePlan(`Cannot lock ${id}: ${messageOf(error)}`))
      const first = await holder(0)
      if (first === '') continue
      if (first.startsWith(operator))
        refusePlan(`${first.split(' ').at(-1)} and ${id} are the same machine. Correct \`ssh\` in the file.`)
      this.#options.say(`Waiting for the lock of ${first}.`)
      // The session of a command that was cut off ends within that time.
      const second = await holder(35)
      if (second !== '')
        refusePlan(
          `Another command holds the lock: ${second}. Try again when it has ended. If it was killed, its last step still runs there.`,
        )
    }
  }

  async close(): Promise<void> {
    await Promise.all([...this.#links.values()].map((link) => link instanceof LoginError || link.session.close()))
  }

  async observe(): Promise<Sightings> {
    this.#secrets.forgetHolders()
    const look = async (id: string): Promise<Sighting> => {
      try {
        return { report: await this.#report(id, []) }
      } catch (error) {
        return { error: messageOf(error), answers: !(error instanceof LoginError) || error.answers }
      }
    }
    return new Map(await Promise.all([...this.#links.keys()].map(async (id) => [id, await look(id)] as const)))
  }

  async sudoLogs(ids: readonly string[]): Promise<readonly string[]> {
    const byText = new Map<string, string[]>()
    for (const [id, link] of this.#links) {
      if (!ids.includes(id)) continue
      // No secret travels through a connection that has ended.
      const text = link instanceof LoginError ? null : sudoFinding(await link.session.run(sudoQuestion).catch(() => ''))
      if (text !== null) byText.set(text, [...(byText.get(text) ?? []), id])
    }
    return [...byText].map(([text, logged]) => `${logged.sort().join(', ')}: ${text}`)
  }

  sourcesOf(value: unknown, receivers: readonly string[] = []): readonly string[] {
    return [...this.#secrets.missingIn(value, receivers).keys()]
  }

  /** Resolves with `value`, in which each placeholder has become its secret. */
  async fetchSecrets<Value>(value: Value, receivers: readonly string[] = []): Promise<Value> {
    try {
      for (const [id, digests] of this.#secrets.missingIn(value, receivers)) await this.#report(id, digests)
      return this.#secrets.reveal(value)
    } catch (error) {
      return refusePlan(`Cannot fetch the secrets from the machines: ${messageOf(error)} Repeat the command.`)
    }
  }

  async tryOut(trial: SourceTrial): Promise<TrialOutcome> {
    const { on, source, settings } = trial
    const { backup = null, files = [] } = source.kind === 'restore' ? source : {}
    if (on === null) return await tryRestore(String(backup), { source: source as RestoreSource, settings }, null)
    try {
      this.#link(on).heap = heapVariables(settings)
      const isFile = backup !== null && !(await stat(backup)).isDirectory()
      for (const path of files) await this.#upload(on, path, isFile ? 'backup' : `backup/${nameOnMachine(path)}`)
      // A trial does not need this URL, which may hold a key.
      const { APP_WEBHOOK_URL: _, ...open } = settings
      return await this.#ask(on, { type: 'trial', on, source, settings: open })
    } catch (error) {
      return refusePlan(`Cannot check the data of ${on}: ${messageOf(error)}`)
    }
  }

  async carryOut({ on, action }: PlanStep): Promise<void> {
    if (action.type === 'set-up' && action.setup.package.build !== this.#link(on).installedBuild)
      await this.#upload(on, action.setup.package.path, action.setup.package.build)
    this.#secrets.learn(action)
    // The agent waits only for seconds, so that the lock of a killed command is soon free.
    for (let told = '', endMs = performance.now() + waitMs; ;) {
      const reason = await this.#ask<string | null>(on, action)
      if (reason === null) return
      // The copy of a large backup may take any time.
      if (action.type !== 'back-up' && performance.now() > endMs) throw new Error(reason)
      if (reason.replace(/\d/g, '') !== told) this.#options.say(`   Waiting for ${on}: ${reason}`)
      told = reason.replace(/\d/g, '')
    }
  }

  #link(id: string): Link {
    const link = this.#links.get(id) ?? new Error(`${id} has no \`ssh\`.`)
    if (link instanceof Error) throw link
    return link
  }

  async #upload(id: string, path: string, name: string): Promise<void> {
    const { session, uploaded } = this.#link(id)
    if (!uploaded.has(name)) await session.upload(path, name)
    uploaded.add(name)
  }

  /** The report has only those secrets whose digests are `wanted`. */
  async #report(id: string, wanted: readonly string[]): Promise<ServiceReport> {
    const link = this.#link(id)
    const request = { type: 'report', ...this.#options.inspection, knownOld: link.old ?? [] } as const
    const report = this.#secrets.read(id, await this.#ask<FilteredReport>(id, request, wanted))
    link.old = report.old
    return report
  }

  /** Every request leaves through this method, so no placeholder reaches a machine, and no report is unfiltered. */
  async #ask<Answer>(id: string, request: AgentRequest, wanted: readonly string[] = []): Promise<Answer> {
    const link = this.#link(id)
    const text = JSON.stringify(this.#secrets.reveal(forPreviousAgent(request)))
    link.home ??= await this.#findAgent(id)
    const heap = request.type === 'trial' || request.type === 'begin' ? link.heap : ''
    const agent = `${link.home}/bin/raft-sidecar --agent ${shellWord(this.#options.outline.name)} request ${reportVersion} "$uploads"`
    const call = `printf %s ${shellWord(text)} | ${heap} ${agent}`
    const filtered = `report=$(${call})
printf '%s\\n' ${shellWord(this.#secrets.filterOptions(wanted))} "$report" | ${link.home}/runtime/node -e ${shellWord(reportFilter)}`
    // A command that only reads also shows the other machines while a disk hangs.
    const maxSeconds = this.#options.packages === null ? waitMs / 1000 : undefined
    const output = await link.session.run(request.type === 'report' ? filtered : call, maxSeconds)
    // Node.js may have printed a warning first.
    return JSON.parse(output.slice(output.lastIndexOf('\n') + 1))
  }

  /** Another release is only unpacked. If it were installed, a reboot would start it before the operator has agreed. */
  async #findAgent(id: string): Promise<string> {
    const { outline, packages } = this.#options
    const link = this.#link(id)
    const needs = 'The command needs Debian or Ubuntu with systemd.'
    const facts = await link.session.run(
      `[ -d /run/systemd/system ] && dpkg --print-architecture || { echo ${needs}; exit 1; }; echo; ${installedDebScript}`,
    )
    const [architecture, control = '', checksums = ''] = facts.split('\n\n')
    const installed = debFacts(control, checksums)
    link.installedBuild = installed.build
    const own = packages?.get(id)
    if (own ? own.build === installed.build : !isTooOld(installed.release)) return debHome
    const deb = own ?? (await outline.readPackage())
    if (deb.architecture !== architecture)
      throw new Error(
        `Its processor is ${architecture}, but ${basename(deb.path)} is for ${deb.architecture}. Name a \`package\` for ${architecture}.`,
      )
    await this.#upload(id, deb.path, deb.build)
    const file = `"$uploads/${deb.build}"`
    await link.session.run(`${libatomicCheck(file, deb.architecture)}\ndpkg-deb --extract ${file} "$uploads/root"`)
    return `"$uploads/root${debHome}"`
  }
}

/** Without that package, the agent would not start, and dpkg would refuse the deb. The deb says whether it needs it. */
function libatomicCheck(file: string, architecture: string): string {
  const refusal =
    'It lacks the package libatomic1, which Node.js needs. Run this there, and repeat the command: sudo apt-get update && sudo apt-get install libatomic1'
  return `if dpkg-deb --field ${file} Pre-Depends | grep -qw libatomic1; then
  dpkg-query --status libatomic1:${architecture} 2>/dev/null | grep -q '^Status: .* ok installed' || { echo ${shellWord(refusal)}; exit 1; }; fi`
}

/** Without this field, the previous release's agent would stop the node at once, and let the installer start it. */
function forPreviousAgent(request: AgentRequest): unknown {
  if (request.type !== 'set-up') return request
  return { ...request, setup: { ...request.setup, package: { ...request.setup.package, hasAgent: true } } }
}

function heapVariables({ MAX_STORE_BYTES: limit = '', NODE_OPTIONS: options = '' }: SettingValues): string {
  const heap = options.match(/--max[-_]old[-_]space[-_]size=\d+/g)?.at(-1) ?? ''
  return `MAX_STORE_BYTES=${shellWord(limit)} NODE_OPTIONS=${heap}`
}
