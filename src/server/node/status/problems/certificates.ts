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

/**
 * Returns the problems of certificates that are invalid or expire soon. Members with the same problem are merged into
 * one, because a cluster's certificates usually expire together.
 */
export function certificateProblems({ members, leader }: NodeStatus): readonly FoundProblem[] {
  // Reverse each member's certificates, so that a problem of the certificate authority comes first. A new certificate
  // for the node alone would not fix that problem.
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
  /** Why the node's certificate fails a test handshake against the node's own credentials. Null if it passes. */
  readonly flaw: string | null
}

/** Returns a warning if this node cannot use its credential files, or if other members may refuse its certificate. */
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
  // Report a failed self-test of the certificate only if no peer is reachable: peers may trust other authorities.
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
