// What an application answers, and what a machine's commands throw, may quote secrets or the data of users. So
// STATUS_LISTEN leaves out both. On the API's own port, /readyz leaves out what commands throw.
// The id of a job may name a user, so it is left out too.

import type { Failures } from '../../../common/machine-report.ts'
import type { MemberStatus, NodeStatus, StoreStatus } from '../../node/contract.ts'

const message = '`raft-sidecar why` shows the error.'

/**
 * How delivery/http/answers.ts quotes an answer. Quotes are found in finished sentences, because those also
 * come from other members. A long sentence may have lost its closing quotation mark on the way.
 */
const quote =
  /(answered \d{3} |with raft-position |a redirect to |rejects command \d+[^:"]*: |last error: (?:\([^)]*\) )?)"(?:[^"\\]|\\.)*"?/g
/** The reason of a rejected command is a quote without a sentence. It is also the last error of the deliveries. */
const bareQuote = /^(\([^)]*\) )?".*/s
const parserQuote = /(, but not with JSON): .*/s

export function withoutQuotes(sentence: string): string {
  return sentence.replace(parserQuote, `$1. ${message}`).replaceAll(quote, '$1"…"')
}

export function jsonWithoutQuotes(answer: unknown): string {
  return JSON.stringify(answer, (key, value) => {
    if (typeof value !== 'string') return value
    return withoutQuotes(key === 'reason' || key === 'deliveries' ? value.replace(bareQuote, '$1"…"') : value)
  })
}

export function withoutErrorTexts(status: NodeStatus): NodeStatus {
  const members = status.members.map(memberWithoutTexts)
  const store = withoutJobIds(status.store)
  if (status.machine === undefined) return { ...status, members, store }
  const { failedCommands: _, ...machine } = status.machine
  return { ...status, members, store, machine }
}

function withoutJobIds(store: StoreStatus): StoreStatus {
  if (store.largestMeta === undefined) return store
  const { entries, bytes } = store.largestMeta
  const hide = ({ queue, used }: typeof bytes) => ({ queue, used })
  return { ...store, largestMeta: { entries: hide(entries), bytes: hide(bytes) } }
}

function memberWithoutTexts(member: MemberStatus): MemberStatus {
  const { report } = member
  if (report?.instance === undefined) return member
  const { rehearsal, failedTimers, stuckOutboxes } = report.instance
  const hide = ({ count, last }: Failures) => ({ count, last: { ...last, message } })
  const instance = {
    ...report.instance,
    ...(rehearsal?.error && { rehearsal: { error: message } }),
    ...(failedTimers && { failedTimers: hide(failedTimers) }),
    // During an upgrade, a member may still send this field, which quotes an error.
    unsafeThrows: undefined,
    ...(stuckOutboxes && { stuckOutboxes: stuckOutboxes.map((outbox) => ({ ...outbox, message })) }),
  }
  return { ...member, report: { ...report, instance } }
}
