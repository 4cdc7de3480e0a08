// The parts of a job that both its record and the event of its worker show.

import { type Static, Type } from 'typebox'
import { stringJson } from '../../json/json.ts'
import type { Parent } from '../../store/jobs/job.ts'
import type { Meta } from '../../store/jobs/meta.ts'

export const MetaResponse = Type.Record(Type.String(), Type.Unknown(), {
  description: 'Its progress, its saved steps as `step:NAME`, and what else was set',
})

export const ParentResponse = Type.Object(
  { queue: Type.String(), id: Type.String(), step: Type.String(), position: Type.Integer() },
  { description: 'The job that has added it as a child' },
)

export function parentResponse({ queue, id, step, position }: Parent): Static<typeof ParentResponse> {
  return { queue, id, step, position }
}

/** The values stay the texts that they were given as. */
export function metaJson({ entries }: Meta): string {
  return `{${[...entries].map(([name, json]) => `${stringJson(name)}:${json}`).join(',')}}`
}
