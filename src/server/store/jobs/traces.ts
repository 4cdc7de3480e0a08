// Gives the jobs that a request adds the trace of that request. The header `traceparent` is stored beside the payload
// of the entry, and not in it. So a repeat with the same idempotency key may have another header, as retries do.

import type { TableCommand } from '../commands/table-command.ts'
import type { TransactionChange } from '../commands/transaction.ts'

/** A job whose meta has its own `traceparent` keeps that. */
export function withTrace(command: TableCommand, traceparent: string): TableCommand {
  if (command.op !== 'transactions') return command
  const entry = ['traceparent', JSON.stringify(traceparent)] as const
  function traced(change: TransactionChange): TransactionChange {
    if (change.op !== 'add' || change.meta?.some(([name]) => name === 'traceparent')) return change
    return { ...change, meta: [...(change.meta ?? []), entry] }
  }
  return { ...command, list: command.list.map((one) => ({ ...one, changes: one.changes.map(traced) })) }
}
