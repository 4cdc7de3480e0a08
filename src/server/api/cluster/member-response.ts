// A member as the list of members and the status show it.

import type { Static } from 'typebox'
import { MemberSchema, type MemberStatus } from '../../status/member.ts'

export const MemberResponse = MemberSchema
export type MemberResponse = Static<typeof MemberResponse>

export function memberOf({ sinceMs, lostAtMs, ...member }: MemberStatus): MemberResponse {
  const timeOf = (unixMs: number | null) => (unixMs === null ? null : new Date(unixMs).toISOString())
  return { ...member, since: timeOf(sinceMs), lostSince: timeOf(lostAtMs) }
}
