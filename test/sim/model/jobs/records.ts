// The records that a workflow keeps in the meta of its job.

import type { UpdateJob } from '../../../../src/server/store/commands/job-changes.ts'
import type { Meta } from './job.ts'

/** Whether the entry belongs to the data of its job. Workers write only `step:` before cluster version 10. */
export function isStep(name: string): boolean {
  return /^(step[:!#]|wait!|any!|kids[#!])/.test(name)
}

export function isMessage(name: string): boolean {
  return name.startsWith('sent!')
}

/** Whether the job begins again, without its steps, waits and children. */
export function restarts({ json, keepsSteps }: UpdateJob): boolean {
  return json !== undefined && keepsSteps !== true
}

/** A retry gives each step all its tries again, and forgets the outcome of the steps that have failed the job. */
export function withoutFailures(meta: Meta, failedSteps: readonly string[]): Meta {
  const outcomes = failedSteps.flatMap((step) => [`step!${step}`, `kids!${step}`])
  const isKept = (name: string) => !name.startsWith('step#') && !outcomes.includes(name)
  return Object.fromEntries(Object.entries(meta).filter(([name]) => isKept(name)))
}
