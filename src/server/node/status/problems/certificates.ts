// Certificates of the members that are not valid, or soon expire, and credentials that this node cannot use. Open
// connections outlast a certificate, so nothing else shows these faults until a node restarts.

import type { DueCertificate } from '../../../status/certificate.ts'
import { failsHandshakes } from '../../../status/member-state.ts'
import type { NodeStatus } from '../../contract.ts'
import { type FoundProblem, sentence, warning } from '../../shared/problem.ts'
import { oneOfEachKind } from './members.ts'

const subjects: Readonly<Record<DueCertificate['kind'], string>> = {
  node: 'The certificate',
  intermediate: 'An intermediate certificate',
  authority: 'The certificate authority',
}

/** The certificates of a cluster usually expire together, so the members share one problem of each kind. */
export function certificateProblems({ members, leader }: NodeStatus): readonly FoundProblem[] {
  // Reverse the list, so that a problem of the certificate authority comes first. A new certificate for the node alone
  // would not fix it.
  const found = members.flatMap(({ id, report }) =>
    (report?.dueCertificates ?? []).toReversed().map((due) => ({ ...problemOf(id, due), member: id })),
  )
  const isCutOff =
    leader === null && members.some(({ self, report }) => self && report?.dueCertificates?.some(failsHandshakes))
  return oneOfEachKind(found).map((problem) =>
    isCutOff && problem.name === 'certificate-expired' ? { ...problem, severity: 'critical' } : problem,
  )
}

export interface CredentialState {
  /** Why the node does not use the credential files that are on disk now. Null when it uses them. */
  readonly problem: string | null
  /** Why the certificate in use fails a handshake with itself. */
  readonly flaw: string | null
}

export function credentialProblems(
  { id, members }: NodeStatus,
  state?: CredentialState | null,
): readonly FoundProblem[] {
  const next = 'Correct the files. The node reads them every ten seconds. With the installer, give it the new files.'
  if (state?.problem) {
    const what = `${id} keeps its previous credentials, and may not connect after a restart. ${sentence(state.problem)}`
    return [warning('credentials-unusable', what, next)]
  }
  const others = members.filter(({ self }) => !self)
  // Peers may trust other authorities than this node does, so one working connection disproves the flaw.
  if (!state?.flaw || others.length === 0 || others.some(({ reachable }) => reachable)) return []
  return [warning('credentials-unusable', `The other members may refuse ${id}. ${sentence(state.flaw)}`, next)]
}

/** Returns the warning for a certificate that expires soon, has expired, or is not valid yet. */
function problemOf(id: string, { kind, state, time }: DueCertificate): FoundProblem {
  const subject = `${subjects[kind]} of ${id}`
  const date = `${time.slice(0, 10)} at ${time.slice(11, 16)} UTC`
  const effect = 'New connections that need it fail.'
  switch (state) {
    case 'expiring': {
      const next = 'Follow "Renew certificates" in docs/operate/security.md.'
      return warning('certificate-expiring', `${subject} expires on ${date}.`, next)
    }
    case 'expired': {
      const next = 'Before you restart any node, follow "Renew expired certificates" in docs/operate/security.md.'
      return warning('certificate-expired', `${subject} expired on ${date}. ${effect}`, next)
    }
    case 'not-yet-valid': {
      const next = `Run \`timedatectl\` on ${id}. If its clock is right, wait, or issue the certificate again.`
      return warning('certificate-expired', `${subject} only becomes valid on ${date}. ${effect}`, next)
    }
    default:
      return state satisfies never
  }
}
