// A check tests one claim about an application. The checks run one after the other. Before each, the application gets
// all commands that it lacks.

import { Failure, Skip } from './finding.ts'
import type { Subject } from './subject.ts'

export interface Examination {
  readonly subject: Subject
  /** A second instance to compare with the first. Null: there is none. */
  readonly peer: PeerSubject | null
  /** APP_SECRET, which signs the requests. Null: requests are not signed. */
  readonly secret: string | null
  /** Whether the user has said with --no-secret that any program may call the application. */
  readonly allowsUnsigned: boolean
  /** The commands that the user has given, as templates. */
  readonly samples: readonly string[]
}

export interface PeerSubject {
  readonly subject: Subject
  /** Position of the instance at the start of the run. */
  readonly position: number
}

export interface Check {
  readonly name: string
  /** A sentence that is true if the application passes. */
  readonly claim: string
  /** Whether the other checks make no sense if this one fails. */
  readonly isFundamental?: boolean
  /** Throws Failure or Skip. Returns a remark about a passed check, if there is one. */
  run(examination: Examination): Promise<string | undefined>
}

export interface Checked {
  readonly check: string
  readonly status: 'ok' | 'failed' | 'skipped'
  readonly sentence: string
}

export async function runChecks(
  checks: readonly Check[],
  examination: Examination,
  onFinding: (finding: Checked) => void,
): Promise<readonly Checked[]> {
  const findings: Checked[] = []
  let missing: string | null = null
  for (const check of checks) {
    const finding: Checked =
      missing === null
        ? await runOne(
            check,
            examination,
            findings.some(({ status }) => status === 'failed'),
          )
        : { check: check.name, status: 'skipped', sentence: `the check ${missing} must pass first` }
    if (finding.status === 'failed' && check.isFundamental === true) missing = check.name
    findings.push(finding)
    onFinding(finding)
  }
  return findings
}

async function runOne(check: Check, examination: Examination, hasFailedBefore: boolean): Promise<Checked> {
  const { name, claim, run } = check
  try {
    await examination.subject.settle()
  } catch (error) {
    if (!(error instanceof Failure)) throw error
    const sentence = `the application did not accept the commands that it lacks: ${error.message}`
    return { check: name, status: hasFailedBefore ? 'skipped' : 'failed', sentence }
  }
  try {
    const more = await run(examination)
    return { check: name, status: 'ok', sentence: more === undefined ? claim : `${claim} (${more})` }
  } catch (error) {
    if (error instanceof Skip) return { check: name, status: 'skipped', sentence: error.message }
    if (error instanceof Failure) return { check: name, status: 'failed', sentence: error.message }
    throw error
  }
}
