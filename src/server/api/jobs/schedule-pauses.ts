// POST /v1/schedules/:name/pause and /resume: a schedule stops for a while, and keeps its definition.

import { Type } from 'typebox'
import { refuseBody } from '../bodies/body.ts'
import { plainNameOf } from '../http/fields.ts'
import { proposalHeaders } from '../http/proposal-headers.ts'
import { type AddRoute, json } from '../http/route.ts'
import { Resumed, WaitQuery } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'
import { recordChange } from '../store/recording.ts'
import { changeProblems, changeStore } from '../store/store-calls.ts'

const Paused = Type.Object({ count: Type.Integer({ description: '1, or 0 if an operator had paused it already' }) })

/** Adds the routes that pause and resume a schedule. */
export function addSchedulePauses(route: AddRoute, context: ApiContext): void {
  const common = {
    role: 'application',
    tag: 'schedules',
    query: WaitQuery,
    params: { name: 'Name of the schedule' },
    headers: proposalHeaders,
  } as const

  route(
    'POST /v1/schedules/:name/pause',
    {
      ...common,
      id: 'pauseSchedule',
      summary: 'Pause a schedule',
      description:
        'Its earlier jobs and commands still run, and you can still run it by hand. Neither setting it again nor `POST /v1/resume` ends the pause. This pause replaces that of a restore.',
      answers: { 200: json('No due time runs until the schedule is resumed', Paused) },
      problems: [...changeProblems, 'schedule-not-found'],
    },
    (request) => {
      refuseBody(request.headers)
      const name = plainNameOf('name', request.params.name)
      recordChange(context, request, ['pause-schedule', name])
      return changeStore(context, request, { op: 'pause-schedule', name })
    },
  )

  route(
    'POST /v1/schedules/:name/resume',
    {
      ...common,
      id: 'resumeSchedule',
      summary: 'Resume a schedule that an operator or a restore has paused',
      description: 'Its rule for missed due times applies to those of the pause.',
      answers: { 200: json('The count is 0 if no such schedule was paused', Resumed) },
      problems: changeProblems,
    },
    (request) => {
      refuseBody(request.headers)
      const schedule = plainNameOf('name', request.params.name)
      recordChange(context, request, ['resume-schedule', schedule])
      return changeStore(context, request, { op: 'resume', schedule })
    },
  )
}
