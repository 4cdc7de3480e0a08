// The errors of a node of release 0.8 or earlier have no `reason` and no `field`. This file finds them in the text.
// No other code may decide by the text of a node's error.

import type { ProblemResponse } from '../../server/api/http/problem.ts'

/**
 * Derives `reason` and `field` from the message of an error, for nodes of release 0.8 or earlier, which send neither.
 */
export function reasonInText(code: string, detail: string): Pick<ProblemResponse, 'reason' | 'field'> {
  if (code === 'not-found' && detail === 'There is nothing at this path.') return { reason: 'unknown-path' }
  if (code !== 'invalid-command' && code !== 'invalid-parameter') return {}
  const [, field] =
    /unknown field "(\w*)/.exec(detail) ??
    /`(waits\/\d+\/messages)`: it schema is false/.exec(detail) ??
    /does not offer the query parameter `(\w+)`/.exec(detail) ??
    []
  if (field !== undefined) return { reason: 'unknown-field', field }
  return detail.includes('`retryIn`') ? { reason: 'wrong-value', field: 'retryIn' } : {}
}
