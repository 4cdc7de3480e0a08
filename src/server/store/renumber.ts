// Gives the entries that a command of the store names their new indexes, when `recover` appends the command to a new
// log. A repeated request names the old ones, so a conditional command keeps the digest that it had.

import { since } from '../../common/cluster-version.ts'
import { signatureOf, signed, unsigned } from './audit/signature.ts'
import { encodeSet, encodeStoreCommand, parseStoreCommand } from './command.ts'
import type { Transaction } from './commands/transaction.ts'
import { checksumOf, keptChecksumOf } from './meaning.ts'
import type { Digest } from './store.ts'
import { encodeLines, hasLines, isKnownAt } from './transaction-lines.ts'

/** `moved` returns the new index of an entry, and 0 for 0. Returns the payload itself when nothing in it changes. */
export function renumbered(payload: Uint8Array, moved: (index: number) => number, digestOf: Digest): Uint8Array {
  const signature = signatureOf(payload)
  if (signature !== null) return signed(renumbered(unsigned(payload), moved, digestOf), signature)
  const command = parseStoreCommand(payload)
  switch (command?.op) {
    case undefined:
    case 'delete-prefix':
    case 'limit':
    case 'version':
    case 'compare':
    case 'erase':
    case 'sweep':
    case 'limit-bytes':
    case 'open-session':
    case 'resume-session':
    case 'end-session':
    case 'end-member':
    case 'lock':
    case 'revoke':
    case 'work':
    case 'configure':
    case 'remove-job':
    case 'retry-job':
    case 'remove-jobs':
    case 'retry-jobs':
    case 'schedule':
    case 'unschedule':
    case 'due':
    case 'delete-queue':
    case 'disk-full':
    case 'silence':
    case 'free-ids':
    case 'end-pauses':
    case 'pause-all':
    case 'resume':
    case 'note':
    case 'application-version':
    case 'compare-instances':
    // These are about members of the old cluster, whose records the new leader drops.
    case 'roster':
    case 'instances':
    case 'repair':
    case 'copy-instance':
    // The index of a backup is the one in its file.
    case 'backup':
      return payload
    case 'set':
    case 'delete': {
      const { ifModifiedIndex } = command
      if (ifModifiedIndex === null || moved(ifModifiedIndex) === ifModifiedIndex) return payload
      const digest = command.digest ?? digestOf('store', payload)
      if (command.op === 'delete')
        return encodeStoreCommand({ ...command, ifModifiedIndex: moved(ifModifiedIndex), digest })
      return encodeSet(command.key, Buffer.from(command.valueJson), moved(ifModifiedIndex), { digest })
    }
    case 'transactions': {
      // A client may name any number. One that overflows would make all transactions of the entry invalid.
      const bounded = (index: number) => Math.min(moved(index), Number.MAX_SAFE_INTEGER)
      const list = command.list.map((transaction) => movedTransaction(transaction, bounded))
      if (hasLines(payload)) return movedLines(payload, command.list, list)
      return encodeStoreCommand({ ...command, list, digest: command.digest ?? digestOf('store', payload) })
    }
    case 'listeners':
      // The listeners of the old cluster say nothing about those of the new one.
      return encodeStoreCommand({ ...command, lastCommand: moved(command.lastCommand), safeIndexes: undefined })
    case 'unlock':
      return command.token === undefined ? payload : encodeStoreCommand({ ...command, token: moved(command.token) })
    case 'hold':
    case 'release':
      return encodeStoreCommand({ ...command, index: moved(command.index) })
    case 'skip':
      return encodeStoreCommand({ ...command, index: moved(command.index), heldAt: moved(command.heldAt) })
    default:
      return command satisfies never
  }
}

/** The short form stays, because the JSON form may be too large for an entry. */
function movedLines(payload: Uint8Array, before: readonly Transaction[], after: readonly Transaction[]): Uint8Array {
  const version = isKnownAt(payload, since.shortTransactions) ? since.shortTransactions : since.unescapedLines
  const lines = encodeLines(after, version)
  const unmoved = before.map((transaction) => movedTransaction(transaction, (index) => index))
  const kept = keptChecksumOf(before)
  if (kept === null && lines.equals(encodeLines(unmoved, version))) return lines
  // With a list of conditions, the transaction gets a line that has room for the checksum.
  const { conditions = [], changes } = after[0] as Transaction
  const first = { conditions, changes, checksum: kept ?? checksumOf('store', payload) }
  return encodeLines(after.with(0, first), version)
}

function movedTransaction({ conditions, changes }: Transaction, moved: (index: number) => number): Transaction {
  return {
    conditions: conditions?.map((one) => {
      if (one.op === 'key') return { ...one, modifiedIndex: moved(one.modifiedIndex) }
      return one.token === undefined ? one : { ...one, token: moved(one.token) }
    }),
    changes: changes.map((one) => {
      if (one.op === 'finish') return { ...one, token: moved(one.token) }
      return one.op === 'add' && one.parent
        ? { ...one, parent: { ...one.parent, token: moved(one.parent.token) } }
        : one
    }),
  }
}
