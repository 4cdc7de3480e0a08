// Certificates of the members that are not valid, or soon expire. Open connections outlast a certificate, so nothing
// else shows an expiry until a node restarts.

import type { DueCertificate } from '../../../status/certificate.ts'
import { failsHandshakes } from '../../../status/member-state.ts'
import type { NodeStatus } from '../../contract.ts'
import { type FoundProblem, warning } from '../../shared/problem.ts'
import { oneOfEachKind } from './members.ts'

const subjects: Readonly<Record<DueCertificate['kind'], string>> = {
  node: 'The certificate',
  intermediate: 'An intermediate certificate',
  authority: 'The certificate authority',
}

/** The certificates of a cluster usually expire together, so the members share one problem of each kind. */
export function certificateProblems({ members, leader }: NodeStatus): readonly FoundProblem[] {
  // An authority comes first, because a new certificate for the node alone would not help.
  const found = members.flatMap(({ id, report }) =>
    (report?.dueCertificates ?? []).toReversed().map((due) => ({ ...problemOf(id, due), member: id })),
  )
  const isCutOff =
    leader === null && members.some(({ self, report }) => self && report?.dueCertificates?.some(failsHandshakes))
  return oneOfEachKind(found).map((problem) =>
    isCutOff && problem.name === 'certificate-expired' ? { ...problem, severity: 'critical' } : problem,
  )
}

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
