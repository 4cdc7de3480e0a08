// What the application says about itself in the field `machine` of its position. Pure.

import type { MachineReport } from '../../../common/machine-report.ts'
import type { Capabilities } from '../../node/shared/application-views.ts'
import { type FailedAttempt, failed, pollMs } from '../shared/obstacle.ts'
import { readReport, WrongField } from './machine-report.ts'

export interface Description {
  /** Null when the application does not describe itself. Undefined when its description cannot be used. */
  readonly machine: Capabilities | null | undefined
  /** What is wrong with the description, as a sentence. */
  readonly problem: string | null
  /** Status details that only applications built with `defineMachine` send. They change from one answer to the next. */
  readonly report?: MachineReport
}

export const undescribed: Description = { machine: null, problem: null }

const maxVersion = 2 ** 31 - 1
const example = 'Answer {"position":N,"machine":{"version":1,"deterministic":true,"digest":false}}'

/** Validates the field `machine` of the application's answer to GET /position: its version, determinism and digests. */
export function judgeCapabilities(value: unknown): Description {
  if (value === undefined || value === null) return undescribed
  if (typeof value !== 'object' || Array.isArray(value)) return wrong('machine', 'an object')
  // Go and Python write null for a field that is not set.
  const given = Object.entries(value).filter(([, field]) => field !== null)
  const { version = 1, deterministic = false, digest = false, report, ...unknown } = Object.fromEntries(given)
  if (!Number.isInteger(version) || version < 1 || version > maxVersion)
    return wrong('machine.version', `a whole number from 1 to ${maxVersion}`)
  if (typeof deterministic !== 'boolean') return wrong('machine.deterministic', 'true or false')
  if (typeof digest !== 'boolean') return wrong('machine.digest', 'true or false')
  // An unknown field only causes a warning: a later library may add fields, but a typo must not go unnoticed.
  const [name] = Object.keys(unknown)
  const field = `The field ${JSON.stringify(name?.slice(0, 50))} in the application's answer to GET /position`
  const problem = name === undefined ? null : `${field} is not a part of \`machine\`, so it is ignored. ${example}`
  const description = { machine: { version, deterministic, digest }, problem }
  try {
    return report === undefined ? description : { ...description, report: readReport(report, 'machine.report') }
  } catch (error) {
    if (!(error instanceof WrongField)) throw error
    // Ignore all of `machine`, including its version: the unreadable `report` may have said that this version is only
    // being tried out.
    return wrong(error.path, error.wanted)
  }
}

/**
 * Returns the failure for an application that is too old for the cluster's rules. It is retried every second, because a
 * deployment may replace the application at any time.
 */
export function outdated(machine: Capabilities | null, version: number): FailedAttempt {
  const known = `The application knows only version ${machine?.version ?? 1} of its rules`
  const reason = `${known}, and the cluster uses version ${version}. Deploy a release that knows version ${version}`
  return failed('outdated', reason, pollMs)
}

/** Returns the failure for a deterministic application that answered this command differently on a replay. */
export function differs(index: number): FailedAttempt {
  const reason = `On a replay, the application answered command ${index} differently than before. Run "raft-sidecar why". If only the wording of results has changed, run "raft-sidecar repair --accept"`
  return failed('differs', reason, pollMs)
}

/** Returns an unusable description, whose problem says that `field` is not `wanted`. */
function wrong(field: string, wanted: string): Description {
  const what = `In the application's answer to GET /position, \`${field}\` is not ${wanted}`
  return { machine: undefined, problem: `${what}, so all of \`machine\` is ignored. ${example}` }
}
