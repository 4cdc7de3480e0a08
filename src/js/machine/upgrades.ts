// Brings a machine to a later version. A failure throws, and stops the instance. If the instance went on instead, the
// corrected release would give the later commands other results on its replay.

import { type Contents, copyContents } from './contents.ts'
import { admitState } from './drafts/review.ts'
import { type AddedJobObserver, Effects } from './effects.ts'
import { writing } from './guards.ts'
import { atomicMark, commandNamesOf, type Declaration, thrownText, upgradeOf } from './log-commands.ts'
import type { Rules } from './rules.ts'
import type { Timer } from './timers.ts'
import { kindOf, shortText } from './values.ts'

export interface Upgrading {
  readonly rules: Rules
  readonly contents: Contents
  readonly declared: Declaration
  readonly nowMs: number
}

/**
 * Throws unless this release can do what was declared. A command of an earlier version may be missing until it comes.
 */
export function refuseUnknownRules({ version: known, commands }: Rules, declared: Declaration): void {
  const { version } = declared
  if (version > known)
    throw new Error(`The machine has version ${version}, and this release knows only ${known}. Deploy a later one.`)
  const lacking = version === known ? commandNamesOf(declared).find((name) => !commands.has(name)) : undefined
  if (lacking === undefined) return
  throw new Error(
    `This release lacks the command ${lacking}, which belongs to version ${version}. ` +
      'Deploy a release that has it. To remove or rename a command, raise `version`.',
  )
}

/** Returns `hash`, continued with the effects of the upgrades. */
export function upgrade(upgrading: Upgrading, hash: number, observer: AddedJobObserver): number {
  refuseUnknownRules(upgrading.rules, upgrading.declared)
  refuseMissingUpgrade(upgrading)
  try {
    return runUpgrades(upgrading, hash, observer)
  } catch (cause) {
    const remedy = 'Fix it, and deploy it with the same version. No command runs until then'
    throw new Error(`${failureOf(upgrading.contents, cause)}. ${remedy}.`, { cause })
  }
}

/** Every new version needs one, because only the end of a replay shows which timers are pending. */
export function needsRehearsal(
  { version, isAtomic }: Rules,
  contents: Pick<Contents, 'version' | 'isAtomic'>,
): boolean {
  return contents.version < version || (isAtomic && !contents.isAtomic)
}

/** Tries the way to this release on a copy. Throws what a person must know if it fails. */
export function rehearse(rules: Rules, real: Readonly<Contents>, nowMs: number): void {
  if (rules.version === real.version)
    throw new Error(
      `Commands are atomic by default, but version ${real.version} in this cluster keeps the changes of a command ` +
        `that throws. Set \`version: ${real.version + 1}\` to drop such changes from now on, or \`atomic: false\` to ` +
        'keep them. Then deploy again.',
    )
  const needsState =
    (rules.isAtomic && !real.isAtomic) || [...rules.upgrades.keys()].some((each) => each > real.version)
  refuseLostTimers(rules, (needsState ? upgradedCopy(rules, real, nowMs) : real).timers)
}

/** Throws if this release lacks the command of a timer. The real upgrade cannot, because old logs must replay. */
export function refuseLostTimers({ commands }: Rules, timers: Iterable<Timer>): void {
  for (const { name, command } of timers)
    if (!commands.has(command))
      throw new Error(
        `This release lacks the command ${command}, which the timer ${shortText(name)} will run. ` +
          'Deploy a release that has it. An upgrade can set such timers again, with another function.',
      )
}

function upgradedCopy(rules: Rules, real: Readonly<Contents>, nowMs: number): Contents {
  const contents = copyContents(real)
  // An upgrade may clear or replace these.
  for (const timer of real.timers) if (!rules.commands.has(timer.command)) contents.timers.set(timer)
  try {
    runUpgrades({ rules, contents, declared: upgradeOf(rules), nowMs }, 0, { addedJob() {} })
    return contents
  } catch (cause) {
    const remedy = 'That was a rehearsal on a copy, so nothing has changed. Fix the upgrade or the data, or roll back'
    throw new Error(`${failureOf(contents, cause)}. ${remedy}.`, { cause })
  }
}

function runUpgrades(
  { rules, contents, declared, nowMs }: Upgrading,
  hashBefore: number,
  observer: AddedJobObserver,
): number {
  let hash = hashBefore
  let isChecked = contents.isAtomic
  contents.names = new Set(commandNamesOf(declared))
  for (const [version, run] of rules.upgrades) {
    if (version <= contents.version || version > declared.version) continue
    contents.version = version
    const effects = new Effects(rules, contents, nowMs)
    const returned = effects.during((context) => writing(() => run.call(rules.self, contents.state, context)))
    if (isCopyOf(contents.state, returned)) throw new TypeError('it returns a new state, but must change the old one')
    hash = effects.commit(hash, observer)
    isChecked = false
  }
  contents.version = declared.version
  contents.isAtomic ||= declared.names.includes(atomicMark)
  if (contents.isAtomic && !isChecked)
    contents.state = admitState(contents.state, 'an atomic machine cannot keep this state')
  return hash
}

/** A declaration that release 0.6 has stored lists no upgrades. */
function refuseMissingUpgrade({ rules, contents, declared: { version, upgrades } }: Upgrading): void {
  if (!Array.isArray(upgrades)) return
  const isDue = (each: number) => Number.isInteger(each) && each > contents.version && each <= version
  const lacking = upgrades.find((each) => isDue(each) && !rules.upgrades.has(each))
  if (lacking !== undefined)
    throw new Error(
      `This release lacks upgrade ${lacking}, which the log has run. Deploy a release that has it. ` +
        '"raft-sidecar status" says when you may delete it.',
    )
}

function failureOf({ version }: Contents, cause: unknown): string {
  return `The upgrade to version ${version} has failed: ${thrownText(cause).replace(/\.$/, '')}`
}

/** Recognises `(state) => ({ ...state, bids: [] })`, which would otherwise upgrade nothing in silence. */
function isCopyOf(state: object, returned: unknown): boolean {
  if (typeof returned !== 'object' || returned === null || returned === state || kindOf(returned) !== 'Object')
    return false
  const keys = Object.keys(state)
  const isStored = Object.values(state).includes(returned)
  return !isStored && keys.length > 0 && keys.every((key) => Object.hasOwn(returned, key))
}
