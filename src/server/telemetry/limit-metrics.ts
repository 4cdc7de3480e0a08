// How much of each limit is in use.

import type { NodeStatus } from '../node/contract.ts'
import { type ApiUsage, type Usage, watchedLimits } from '../node/status/problems/limits.ts'
import { family } from './store-metrics.ts'

export function limitMetrics(status: NodeStatus, api?: ApiUsage): string {
  const samples = (field: keyof Usage) =>
    watchedLimits.flatMap(({ name, read }) => {
      const usage = read(status, api)
      return usage === undefined ? [] : [`{limit="${name}"} ${usage[field]}`]
    })
  return (
    family('limit_used', 'How much of a limit is in use. The status warns from nine tenths on.', samples('used')) +
    family('limit_max', 'The most that a limit allows.', samples('max'))
  )
}
