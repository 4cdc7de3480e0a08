// Everything that is wrong, as this node sees it. The status, the readiness check, the metrics, the command line and
// the dashboard all show these problems, so they never contradict each other.

import { problemNames } from '../../../common/problem-names.ts'
import { type ContainerEngine, forContainer, forService } from '../../base/service-advice.ts'
import type { NodeStatus } from '../contract.ts'
import { type BrokenParts, unguarded, type WatchingPart } from '../shared/broken-parts.ts'
import { openGap } from '../shared/listener-delays.ts'
import { type FoundProblem, type Problem, sentence, warning } from '../shared/problem.ts'
import { applicationProblems } from './problems/application.ts'
import { versionProblems } from './problems/application-version.ts'
import { emptyBeginningProblems } from './problems/backups.ts'
import { brokenPartsOfOthers, ownBrokenParts } from './problems/broken-parts.ts'
import { type CredentialState, certificateProblems, credentialProblems } from './problems/certificates.ts'
import { clusterProblems, countVoters, notAMember } from './problems/cluster.ts'
import { differingInstances } from './problems/differing-instances.ts'
import { failingCalls } from './problems/failing-calls.ts'
import { withFork } from './problems/forks.ts'
import type { ApiUsage } from './problems/limits.ts'
import { listenerProblems } from './problems/listener.ts'
import { machineProblems } from './problems/machine.ts'
import { memberProblems, missingMembers, type NamedMachines } from './problems/members.ts'
import { diskProblems, logProblems } from './problems/own-node.ts'
import { queueProblems } from './problems/queues.ts'
import { storeProblems } from './problems/store.ts'

export {
  type Problem,
  type ProblemName,
  type ReadyCheck,
  type Remedy,
  readyChecks,
  waitReasons,
} from '../shared/problem.ts'

export interface KnownProblem extends Problem {
  /** When the problem began, or when this node first saw it. */
  readonly sinceMs: number
}

/** Settings of this node that its status does not show. */
export interface DiagnosisSettings {
  /** URL at which this node reaches its application. Null without an application. */
  readonly appUrl: string | null
  readonly hasAppHeaders?: boolean
  /** Whether the application is known to have hooks: it has reported a position, or a snapshot holds its state. */
  readonly hasHooks?: () => boolean
  /** The size to which the heap of this process may grow. */
  readonly heapLimitBytes: number
  /** Says why API_TOKENS_FILE cannot be used now. Null without that setting. */
  readonly tokenFile: { readonly problem: string | null } | null
  readonly credentials?: CredentialState | null
  readonly apiUsage?: () => ApiUsage
  readonly machines?: NamedMachines
  /** The newest backup from before this cluster began empty, if this node can read one. */
  readonly earlierBackup?: () => string | null
  /** The NAME of raft-sidecar@NAME, if the node runs as that service. */
  readonly service?: string | null
  readonly engine?: ContainerEngine | null
  /** Catches errors in the code that finds problems. Default: `unguarded`, which rethrows them. */
  readonly brokenParts?: BrokenParts
}

/** Finds this node's current problems, and remembers when each began. */
export class Diagnosis {
  readonly #status: () => NodeStatus
  readonly #settings: DiagnosisSettings
  readonly #unixMs: () => number
  #sinceMs: ReadonlyMap<string, number> = new Map()
  #isStopping = false

  constructor(status: () => NodeStatus, settings: DiagnosisSettings, unixMs: () => number) {
    this.#status = status
    this.#settings = settings
    this.#unixMs = unixMs
  }

  /** From now on the node is not ready, so that load balancers turn away from it while it still answers. */
  noteStop(): void {
    this.#isStopping = true
  }

  /**
   * The problems that exist now, the worst first. Call this regularly, because many problems begin when they are first
   * seen.
   */
  problems(status = this.#status()): readonly KnownProblem[] {
    const nowMs = this.#unixMs()
    const stopping = this.#isStopping ? [warning('stopping', `${status.id} is stopping.`, null, ['shutdown'])] : []
    const found = [...findProblems(status, this.#settings), ...stopping].map(({ ageMs, ...problem }) => {
      const sinceMs = this.#sinceMs.get(keyOf(problem)) ?? nowMs - ageMs
      return { ...problem, sinceMs }
    })
    this.#sinceMs = new Map(found.map((problem) => [keyOf(problem), problem.sinceMs]))
    return found
  }
}

/** Returns the key that identifies a problem from one check to the next. */
function keyOf({ name, member, remedies }: Problem): string {
  // Each queue has its own warning about failed jobs, and the first remedy names that queue.
  return `${name} ${name === 'jobs-failed' ? remedies?.[0]?.queue : member}`
}

/** Returns all problems that the status shows, the worst first. */
export function findProblems(status: NodeStatus, settings: DiagnosisSettings): readonly FoundProblem[] {
  const { brokenParts = unguarded, service = null, engine = null } = settings
  const found = brokenParts.run('status', () => collectProblems(status, settings, brokenParts)) ?? []
  const all = [...found, ...ownBrokenParts(status, brokenParts.names)].sort((a, b) => rankOf(a) - rankOf(b))
  return all.map((problem) => {
    const { what, next } = problem
    return {
      ...problem,
      what: forService(what, service),
      next: next && forContainer(forService(next, service), engine),
    }
  })
}

/** Runs every problem check on the status. A bug in one group of checks does not hide the other groups' problems. */
function collectProblems(
  status: NodeStatus,
  settings: DiagnosisSettings,
  brokenParts: BrokenParts,
): readonly FoundProblem[] {
  const { id, leader, members, commitIndex, disk, application, machine, listener } = status
  const of = (part: WatchingPart, find: () => readonly FoundProblem[]) => brokenParts.run(part, find) ?? []
  if (!members.some((member) => member.self)) return withFork(status, [notAMember(status)])
  const view = {
    commitIndex,
    url: settings.appUrl,
    hasHeaders: settings.hasAppHeaders,
    hasHooks: settings.hasHooks?.(),
    waitingProposals: status.pendingProposals,
  }
  const problems = [
    ...of('status.cluster', () => clusterProblems(status)),
    ...of('status.disk', () => diskProblems({ id, disk, isNeeded: leader === null || leader.self }, status)),
    ...of('status.log', () => logProblems(status)),
    ...of('status.application', () => [
      ...(application === null ? [] : applicationProblems('The application', application, view)),
      ...(machine === undefined ? [] : [...differingInstances(status, machine), ...versionProblems(status, machine)]),
      ...machineProblems(status),
    ]),
    ...of('status.listener', () => (listener === undefined ? [] : listenerProblems('The listener', listener, status))),
    ...of('status.members', () => [
      ...memberProblems(status),
      ...missingMembers(status, settings.machines),
      ...certificateProblems(status),
      ...credentialProblems(status, settings.credentials),
    ]),
    ...brokenPartsOfOthers(status),
    ...of('status.store', () => storeProblems(status, settings.heapLimitBytes, settings.apiUsage?.())),
    ...of('status.backups', () => emptyBeginningProblems(status.store, settings.earlierBackup?.() ?? null)),
    ...of('status.queues', () => queueProblems(status.store.queues, status.store.pausedByRestore.queues > 0)),
  ]
  if (settings.tokenFile?.problem) {
    const what = `${id} keeps its previous tokens, and would not start again. ${sentence(settings.tokenFile.problem)}`
    problems.push(warning('token-file-unusable', what, 'Correct the file. `raft-sidecar tokens FILE` checks it.'))
  }
  const known = withoutFollowUpProblems(withFork(status, problems), id)
  return [...known, ...of('status.members', () => failingCalls(status, known))]
}

/**
 * Drops `application-blocked` and `application-behind` for members that also have `replay-differs` or
 * `application-outdated`. That problem is the cause, so the advice of the dropped problems would be wrong.
 */
function withoutFollowUpProblems(problems: readonly FoundProblem[], own: string): FoundProblem[] {
  const causes = problems.filter(({ name }) => name === 'replay-differs' || name === 'application-outdated')
  const explained = causes.flatMap(({ member, others = [] }) => [member ?? own, ...others])
  const isConsequence = ({ name, member }: Problem) =>
    (name === 'application-blocked' || name === 'application-behind') && explained.includes(member ?? own)
  return problems.filter((problem) => !isConsequence(problem))
}

/** Returns a problem's sort key: critical problems first, and then the order of `problemNames`. */
function rankOf({ name, severity }: Problem): number {
  return problemNames.indexOf(name) + (severity === 'critical' ? 0 : problemNames.length)
}

/** Describes the worst problem in one or two sentences, or says that there is none. */
export function summarize({ leader, members, listener }: NodeStatus, problems: readonly Problem[]): string {
  const worst = problems[0]
  if (worst !== undefined) return sentencesOf(worst)
  if (listener?.ownPosition === null) return `The cluster works. ${sentence(openGap)}`
  if (members.length === 1) return 'All is well: the only member leads.'
  const { voters } = countVoters(members)
  const votes = voters === members.length ? '' : ` ${voters} of them ${voters === 1 ? 'votes' : 'vote'}.`
  return `All is well: ${leader?.id} leads, and all ${members.length} members are reachable.${votes}`
}

/** Joins what is wrong and what to do into one text. */
export function sentencesOf({ what, next }: Problem): string {
  return next === null ? what : `${what} ${next}`
}
