// What members say about themselves, orders to the leader about the members, and its answers. They are rare and have
// many forms, so they are JSON after the header. Fields that this release does not know are ignored, because a later
// release may add some.

import { type TSchema, Type } from 'typebox'
import { membershipErrorCodes } from '../../base/errors.ts'
import { validatorOf } from '../../base/schema.ts'
import { parseJson } from '../../json/json.ts'
import type {
  MemberReportMessage,
  MembersAnswer,
  MembersOrder,
  MembersRequest,
  MembersResponse,
  RelayedReport,
  RelayedReports,
} from '../../node/peer-messages.ts'
import { memberRoles, voterLimits } from '../../raft/configuration.ts'
import type { Envelope } from '../../raft/messages.ts'
import { MemberProgress, MemberReport } from '../../status/member.ts'
import { type Frame, frame, ProtocolError } from './frames.ts'
import { type Fields, maxUint48, packHeader } from './header.ts'
import { type Ends, messageTypes } from './message-types.ts'
import { shortened, withLimits } from './report-limits.ts'

const maxTimeoutMs = 60_000
const maxBodyBytes = 1024 * 1024
/** A report has a few hundred bytes. That of a leader that all members refuse has 200 KiB. */
export const maxReportsPerFrame = 25

const text = Type.String({ minLength: 1, maxLength: 2000 })
const whole = Type.Integer({ minimum: 0, maximum: maxUint48 })
const literals = <const T extends string>(values: readonly T[]) => Type.Unsafe<T>({ type: 'string', enum: values })

const report = Type.Object({
  unixMs: whole,
  report: withLimits(MemberReport),
  progress: Type.Array(withLimits(Type.Object({ id: text, ...MemberProgress.properties }))),
})

const relayedReports = Type.Array(
  Type.Object({
    ...report.properties,
    id: text,
    ageMs: Type.Number({ minimum: 0 }),
    appUrl: Type.Union([Type.String({ maxLength: 4096 }), Type.Null()]),
  }),
  { maxItems: maxReportsPerFrame },
)

const order = Type.Union([
  Type.Object({
    kind: Type.Literal('join'),
    newcomer: Type.Object({ name: text, incarnation: text, peerAddress: text }),
  }),
  Type.Object({
    kind: Type.Literal('change'),
    change: Type.Union([
      Type.Object({ kind: Type.Literal('add'), peerAddress: text, isForced: Type.Boolean() }),
      Type.Object({ kind: literals(['remove', 'promote', 'demote']), name: text }),
      Type.Object({ kind: Type.Literal('voters'), maxVoters: Type.Enum([...voterLimits]) }),
    ]),
    id: Type.Union([text, Type.Null()]),
    isDryRun: Type.Boolean(),
  }),
])

const answer = Type.Union([
  Type.Object({
    kind: Type.Literal('changed'),
    index: whole,
    members: Type.Array(Type.Object({ id: text, peerAddress: text, role: literals(memberRoles) })),
    tolerance: Type.Object({ before: whole, during: whole, after: whole }),
  }),
  Type.Object({ kind: Type.Literal('refused'), code: literals(membershipErrorCodes), message: text }),
])

export function encodeMemberReport({ term, unixMs, report, progress }: MemberReportMessage): Frame {
  const body = { unixMs, report: shortened(MemberReport, report), progress }
  return frame(packHeader([messageTypes.MemberReport, term]), [jsonOf(body)])
}

export function encodeRelayedReports({ term, reports }: RelayedReports): Frame {
  const body = reports.map((each) => ({ ...each, report: shortened(MemberReport, each.report) }))
  return frame(packHeader([messageTypes.RelayedReports, term]), [jsonOf(body)])
}

export function decodeRelayedReports(term: number, body: Uint8Array, { from, to }: Ends): RelayedReports {
  return { type: 'RelayedReports', from, to, term, reports: decodeJson<RelayedReport[]>(relayedReports, body) }
}

export function decodeMemberReport(term: number, body: Uint8Array, ends: Ends): MemberReportMessage {
  const content = decodeJson<Omit<MemberReportMessage, keyof Envelope | 'type'>>(report, body)
  return { type: 'MemberReport', ...ends, term, ...content }
}

export function encodeMembersRequest({ term, requestId, timeoutMs, order }: MembersRequest): Frame {
  return frame(packHeader([messageTypes.MembersRequest, term, requestId, timeoutMs]), [jsonOf(order)])
}

export function decodeMembersRequest(fields: Fields, term: number, body: Uint8Array, ends: Ends): MembersRequest {
  const requestId = fields.integer('requestId')
  const timeoutMs = fields.integer('timeoutMs', maxTimeoutMs)
  return { type: 'MembersRequest', ...ends, term, requestId, timeoutMs, order: decodeJson<MembersOrder>(order, body) }
}

export function encodeMembersResponse({ term, requestId, answer }: MembersResponse): Frame {
  return frame(packHeader([messageTypes.MembersResponse, term, requestId]), [jsonOf(answer)])
}

export function decodeMembersResponse(fields: Fields, term: number, body: Uint8Array, ends: Ends): MembersResponse {
  const requestId = fields.integer('requestId')
  return { type: 'MembersResponse', ...ends, term, requestId, answer: decodeJson<MembersAnswer>(answer, body) }
}

function jsonOf(value: object): Uint8Array {
  return Buffer.from(JSON.stringify(value))
}

function decodeJson<T>(schema: TSchema, body: Uint8Array): T {
  const value = body.length > maxBodyBytes ? undefined : parseJson(Buffer.from(body).toString())
  const validator = validatorOf(schema)
  if (validator.Check(value)) return value as T
  const [first] = validator.Errors(value)
  throw new ProtocolError(`a message about the members is not valid: ${first?.instancePath} ${first?.message}`)
}
