// The dates of the certificates that this node has in use for its peers.

import type { DueCertificate } from '../status/certificate.ts'
import { family } from './store-metrics.ts'

export interface DatedCertificate {
  /** `other`: the node's own certificate does not depend on it, as with a second authority during a rotation. */
  readonly kind: DueCertificate['kind'] | 'other'
  /** The beginning of its SHA-256 fingerprint. */
  readonly fingerprint: string
  readonly fromMs: number
  readonly untilMs: number
}

export function certificateMetrics(certificates: readonly DatedCertificate[]): string {
  // The node's own certificate may change every hour, and must not begin a new series each time.
  const labels = ({ kind, fingerprint }: DatedCertificate) =>
    `{kind="${kind}",fingerprint="${kind === 'node' ? '' : fingerprint}"}`
  const samples = (date: 'fromMs' | 'untilMs') => certificates.map((each) => `${labels(each)} ${each[date] / 1000}`)
  const expiry =
    'When a certificate in use expires. `kind` is `node`, `intermediate`, `authority`, or `other` for one outside the chain of this node.'
  return (
    family('certificate_expiry_timestamp_seconds', expiry, samples('untilMs')) +
    family('certificate_start_timestamp_seconds', 'From when a certificate in use is valid.', samples('fromMs'))
  )
}
