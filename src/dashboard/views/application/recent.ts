// Requests for the newest commands, and for a search among them.

import type { RecentCommandsResponse } from '../../../server/api/commands/recent-commands.ts'
import type { Query } from '../../address.ts'
import { pathOf } from '../../node/call.ts'

export type RecentPage = RecentCommandsResponse
export type ShownCommand = RecentPage['commands'][number]

export function recentPath(query: Query): string {
  return pathOf(['commands', 'recent'], query)
}
