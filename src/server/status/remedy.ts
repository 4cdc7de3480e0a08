// A fix for a problem that the dashboard can offer as a button. No such fix destroys data.

import { Type } from 'typebox'
import { jobStates } from '../store/commands/job-changes.ts'
import type { View } from './fields.ts'

const remedyActions = ['resume-queue', 'retry-failed', 'change-settings', 'show-jobs', 'show-workers'] as const

export const Remedy = Type.Object({
  action: Type.Enum(remedyActions, { description: 'Later releases may add others' }),
  queue: Type.String(),
  state: Type.Optional(Type.Enum([...jobStates], { description: 'For `show-jobs`' })),
  held: Type.Optional(
    Type.Literal(true, { description: 'For `show-jobs`: the filter `held` finds them, in any state' }),
  ),
})
export type Remedy = View<typeof Remedy>
