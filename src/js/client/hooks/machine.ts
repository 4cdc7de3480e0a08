// What an application says about its state machine: the version of its rules, and how to compare its instances.
// An instance never takes a command or a snapshot of a version that it does not know.

import { inspect } from 'node:util'
import type { MachineReport } from '../../../common/machine-report.ts'
import { isVersion, versionRange } from '../version.ts'
import { type BeginDigest, beginDigestKey } from './background-digest.ts'
import { Refusal } from './reply.ts'

/** Only `defineMachine` has this key. */
export const reportKey = Symbol('report')

export interface CapabilityOptions {
  readonly [reportKey]?: () => MachineReport
  readonly [beginDigestKey]?: BeginDigest
  /**
   * The newest version of the rules that this code knows. Default: 1. Raise it whenever `apply` changes what a command
   * does, and keep the old rule: `if (meta.version >= 2) … else …`. The cluster switches to a version once every
   * instance knows it.
   */
  readonly version?: number
  /**
   * Whether the same commands always give the same results. Default: true. An instance then stops being ready when its
   * results differ from its earlier results, or from those of the majority. With `false`, that is only a warning.
   */
  readonly deterministic?: boolean
  /**
   * Returns a fingerprint of the whole state, such as its SHA-256, in 1 to 256 characters. Equal states must give equal
   * fingerprints, even after `restore`. Commands wait while this function runs.
   */
  readonly digest?: () => string | Promise<string>
}

/** The field `machine` in the answer to `GET /position`. JSON leaves out what is undefined. */
interface Capabilities {
  readonly version: number | undefined
  readonly deterministic: boolean
  readonly digest: true | undefined
}

const maxDigestLength = 256

/** Throws TypeError. */
export function capabilitiesOf({ version, deterministic = true, digest }: CapabilityOptions): Capabilities {
  if (version !== undefined && !isVersion(version)) throw wrongOption('version', version, versionRange)
  if (typeof deterministic !== 'boolean') throw wrongOption('deterministic', deterministic, 'true or false')
  if (digest !== undefined && typeof digest !== 'function')
    throw wrongOption('digest', digest, 'a function that returns a text for the whole state')
  return { version, deterministic, digest: digest === undefined ? undefined : true }
}

function wrongOption(name: keyof CapabilityOptions & string, value: unknown, wanted: string): TypeError {
  return new TypeError(`Cannot call createHooks with \`${name}: ${inspect(value)}\`: give ${wanted}, or leave it out`)
}

/**
 * The sidecar checks versions too, but the application may have been rolled back since the sidecar last asked.
 * `attempt` completes "Cannot …".
 */
export function unknownVersion(attempt: string, needed: number, known: number): Refusal {
  return new Refusal(
    503,
    `Cannot ${attempt}: it has version ${needed}, and this application knows only versions up to ${known}. ` +
      `Deploy a release of the application with \`version: ${needed}\` or higher.`,
  )
}

/** Returns what `digest` returned. Throws TypeError if the sidecar would refuse it. */
export function checkDigest(digest: unknown): string {
  if (typeof digest === 'string' && digest.length >= 1 && digest.length <= maxDigestLength) return digest
  // The value may be the state itself, which does not belong in a log.
  const returned = typeof digest === 'string' ? `${digest.length} characters` : `a value of type ${typeof digest}`
  throw new TypeError(
    `digest() returned ${returned}: return a text of 1 to ${maxDigestLength} characters, such as a SHA-256 in hex`,
  )
}
