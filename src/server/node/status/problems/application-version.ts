// The version of the application's rules: an instance that is too old for it, and the members that hold it back.

import type { NodeStatus } from '../../contract.ts'
import type { InstanceReport, MachineStatus, VersionHolder } from '../../shared/application-views.ts'
import { critical, type FoundProblem, sentence, some, warning } from '../../shared/problem.ts'

const reasons: Readonly<Record<VersionHolder['reason'], { readonly what: string; readonly next: string }>> = {
  older: { what: 'an older application', next: 'Deploy the new version on NAMES.' },
  'not-answering': { what: 'no valid answer from the application', next: 'Start or fix the application on NAMES.' },
  unreachable: { what: 'not reachable', next: 'Start NAMES, or remove what is gone with `raft-sidecar remove`.' },
  'no-application': { what: 'no application', next: 'Set APP_URL on NAMES.' },
  rehearsing: { what: 'the upgrade is not rehearsed yet', next: 'Wait for the rehearsal on NAMES.' },
  'rehearsal-failed': { what: 'a failed rehearsal', next: 'Halt the deployment, and run `raft-sidecar why` on NAMES.' },
}

export function versionProblems({ members }: NodeStatus, machine: MachineStatus): readonly FoundProblem[] {
  const { version, newestVersion, heldBackBy } = machine
  const problems: FoundProblem[] = []
  const own = members.find(({ self }) => self)?.report?.instance
  if (own?.machineProblem) problems.push(warning('machine-invalid', sentence(own.machineProblem), null))
  if (isOutdated(own, version)) {
    const what = `The application knows only version ${own?.knownVersion} of its rules, and the cluster uses version ${version}. So it gets no commands.`
    problems.push(critical('application-outdated', what, deploy(version), ['application']))
  }
  const [member, ...others] = members.flatMap(({ id, self, report }) =>
    !self && isOutdated(report?.instance, version) ? [id] : [],
  )
  if (member !== undefined) {
    const what = `The application on ${some([member, ...others])} does not know version ${version} of its rules. So it gets no commands.`
    problems.push({
      ...warning('application-outdated', what, deploy(version)),
      member,
      ...(others.length > 0 && { others }),
    })
  }
  if (heldBackBy.length > 0) {
    const { what, next } = describeHolders(heldBackBy)
    const state = `The cluster still uses version ${version} of the application's rules.`
    problems.push(warning('application-upgrade-pending', `${state} Version ${newestVersion} waits for ${what}.`, next))
  }
  return problems
}

export function isOutdated(instance: InstanceReport | undefined, version: number): boolean {
  return (instance?.knownVersion ?? version) < version
}

/** `what` names the members with their reasons, and is a part of a sentence. */
export function describeHolders(holders: readonly VersionHolder[]): { readonly what: string; readonly next: string } {
  const groups = Object.entries(reasons).flatMap(([reason, { what, next }]) => {
    const names = some(holders.flatMap((holder) => (holder.reason === reason ? [holder.id] : [])))
    return names === '' ? [] : [{ reason, what: `${names} (${what})`, next: next.replace('NAMES', names) }]
  })
  // Deploying a release that fails its rehearsal would leave no instance ready.
  const halt =
    groups.find(({ reason }) => reason === 'rehearsal-failed') ?? groups.find(({ reason }) => reason === 'rehearsing')
  return {
    what: groups.map(({ what }) => what).join(', '),
    next: halt?.next ?? groups.map(({ next }) => next).join(' '),
  }
}

function deploy(version: number): string {
  return `Deploy a release of the application with version ${version} or later. The version of a cluster never falls.`
}
