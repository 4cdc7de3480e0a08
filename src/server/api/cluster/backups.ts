// POST /v1/backups records whether a backup has succeeded, and GET /v1/backups/log serves the log that goes with it.
// GET /v1/data-disk identifies the node's data disk, so that backups do not fill it. POST /v1/resume resumes the queues
// and schedules that a restore has paused.

import { type Static, Type } from 'typebox'
import { filedUnder } from '../../../common/backup-topics.ts'
import type { BackupReport } from '../../store/commands/backup-commands.ts'
import { limits } from '../../store/commands/limits.ts'
import { readParameters, refuseBody } from '../bodies/body.ts'
import { Duration, durationOf, integerOf } from '../http/fields.ts'
import { Refusal } from '../http/problem.ts'
import { proposalHeaders } from '../http/proposal-headers.ts'
import { type AddRoute, json } from '../http/route.ts'
import { closed, NoQuery, nullable, Resumed, WaitQuery } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'
import { recordChange } from '../store/recording.ts'
import { changeProblems, changeStore } from '../store/store-calls.ts'

const Count = Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER })

export const BackupReportRequest = Type.Object(
  {
    saved: Type.Optional(
      Type.Object(
        {
          index: Count,
          sizeBytes: Count,
          isComplete: Type.Optional(Type.Boolean({ description: 'false: it came with raft-snapshot-warning' })),
        },
        { ...closed, description: 'The file is completely written and verified' },
      ),
    ),
    failure: Type.Optional(Type.String({ minLength: 1, description: 'Why it failed. The status shows this text' })),
    topic: Type.Optional(
      Type.Enum(['copy', 'earlier'], {
        description:
          'With `failure`, if the backup itself has not failed. `copy`: its copy has, and the next `copied` ends the warning. `earlier`: `failure` names a backup from before this cluster began empty',
      }),
    ),
    copied: Type.Optional(
      Type.Literal(true, { description: "This machine's backups were copied to another one. It takes no other field" }),
    ),
    kept: Type.Optional(
      Type.Object(
        {
          oldestIndex: Count,
          hasDeleted: Type.Boolean({ description: 'This run has deleted older backups' }),
        },
        { ...closed, description: 'Which regular backups still exist. Without it, the status counts only the newest' },
      ),
    ),
    maxAge: Type.Optional(
      Duration('For regular backups: the status warns when the newest one is older. `none` ends that'),
    ),
  },
  { ...closed, $id: 'BackupReport' },
)
export type BackupReportRequest = Static<typeof BackupReportRequest>

const LogQuery = Type.Object(
  {
    from: Type.String({ description: 'Index of the first entry' }),
    confirm: Type.Optional(
      Type.Enum(['true', 'false'], { description: 'Whether to wait up to 10 seconds for a majority. Default: true' }),
    ),
    ...WaitQuery.properties,
  },
  closed,
)

export const DataDiskResponse = Type.Object(
  {
    fileSystem: nullable(Type.String(), 'Identifies the file system until the machine restarts; null when unknown'),
    pastBytes: Type.Integer({
      description: 'Size of the past log before the newest backup, which the node deletes when space runs short',
    }),
    foundedAfter: Type.Optional(
      Type.Integer({ description: 'If this cluster began empty: backups below this index are from another cluster' }),
    ),
  },
  { $id: 'DataDisk' },
)
export type DataDiskResponse = Static<typeof DataDiskResponse>

export function addBackups(route: AddRoute, context: ApiContext): void {
  route(
    'POST /v1/backups',
    {
      id: 'reportBackup',
      role: 'operator',
      tag: 'cluster',
      summary: 'Report that a backup was saved, was copied, or has failed',
      description:
        'A download alone does not count as a backup. Give one of `saved`, `copied` and `failure`. Do not report an unconfirmed backup as saved.',
      query: WaitQuery,
      headers: proposalHeaders,
      body: { 'application/json': BackupReportRequest },
      answers: { 200: json('Every node knows the outcome', Type.Object({})) },
      problems: changeProblems,
    },
    async (request) => {
      const form = '{"saved":{"index":40,"sizeBytes":1234},"maxAge":"3h"} or {"failure":"The disk is full"}'
      const report = await readParameters(request, context, BackupReportRequest, form)
      const { id, store } = context.node.status()
      if (report.copied) {
        if (Object.keys(report).length > 1) throw new Refusal('invalid-parameter', '`copied` takes no other field.')
        // The id names the data directory too, so a machine that takes over the name does not inherit this copy.
        return await changeStore(context, request, { op: 'backup-copied', member: context.node.memberId })
      }
      const [member, outcome, given] = [filedUnder(id, report.topic), outcomeOf(report), parseMaxAgeMs(report)]
      // The store remembers a failure only if its report has a maximum age.
      const maxAgeMs = given === undefined && report.topic ? (store.backups.maxAgeMs ?? undefined) : given
      return await changeStore(context, request, { op: 'backup', member, maxAgeMs, outcome, kept: report.kept })
    },
  )

  route(
    'GET /v1/backups/log',
    {
      id: 'downloadLog',
      role: 'operator',
      tag: 'cluster',
      summary: 'Download committed entries for a backup directory',
      description:
        '`raft-sidecar snapshot --with-log` uses this. For the next part, ask from the last entry of the answer on. The audit log does not record these downloads.',
      query: LogQuery,
      answers: {
        200: {
          description:
            'About 4 MiB of log records. Empty if this node does not have the first entry, or an erasure follows it',
          content: { 'application/octet-stream': Type.Unknown() },
        },
      },
      answerHeaders: ['raft-log-through', 'raft-log-term-id', 'raft-log-confirmed'],
      problems: ['too-many-streams'],
      hasHead: false,
    },
    async (request, reply) => {
      const from = integerOf('from', request.query.from, 0, Number.MAX_SAFE_INTEGER)
      const confirm = request.query.confirm !== 'false'
      const read = async () => {
        const { records, ...page } = await context.node.readLogPage(from, confirm)
        return { ...page, body: Buffer.from(records.buffer, records.byteOffset, records.length) }
      }
      await context.answers.make(reply, 'monitoring', read, ({ body, termId, through, isConfirmed }) => {
        reply
          .headers({
            'content-type': 'application/octet-stream',
            'cache-control': 'no-store',
            'raft-log-through': through,
            'raft-log-term-id': termId,
            'raft-log-confirmed': String(isConfirmed),
          })
          .send(body)
      })
    },
  )

  route(
    'GET /v1/data-disk',
    {
      id: 'getDataDisk',
      role: 'read',
      tag: 'cluster',
      summary: "Identify the disk of this node's data",
      description: '`raft-sidecar snapshot --keep` uses this to leave room for the node.',
      query: NoQuery,
      answers: { 200: json('The disk of the data directory', DataDiskResponse) },
      problems: [],
    },
    () => context.dataDisk(),
  )

  route(
    'POST /v1/resume',
    {
      id: 'resumeAll',
      role: 'application',
      tag: 'jobs',
      summary: 'Resume all queues and schedules that a restore has paused',
      description:
        'Queues that were paused in the backup stay paused, and so do schedules that an operator has paused.',
      query: WaitQuery,
      headers: proposalHeaders,
      answers: { 200: json('They run again', Resumed) },
      problems: changeProblems,
    },
    (request) => {
      refuseBody(request.headers)
      recordChange(context, request, ['resume-all'])
      return changeStore(context, request, { op: 'resume', schedule: null })
    },
  )
}

/** Returns the reported backup as saved or failed. Throws Refusal unless the report says exactly one of both. */
function outcomeOf({ saved, failure, topic }: BackupReportRequest): BackupReport['outcome'] {
  if (topic && failure === undefined) throw new Refusal('invalid-parameter', '`topic` needs `failure`.')
  if (saved !== undefined && failure === undefined) return { kind: 'saved', isComplete: true, ...saved }
  if (saved === undefined && failure !== undefined)
    return { kind: 'failed', reason: failure.slice(0, limits.backupFailureLength) }
  throw new Refusal('invalid-parameter', 'A report needs exactly one of `saved`, `copied` and `failure`.')
}

/** Parses the backup age at which the status warns. Null for `none`, and undefined if the report gives no age. */
function parseMaxAgeMs({ maxAge }: BackupReportRequest): BackupReport['maxAgeMs'] {
  if (maxAge === undefined) return undefined
  return maxAge === 'none' ? null : durationOf('maxAge', maxAge, 1000)
}
