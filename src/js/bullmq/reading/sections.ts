// Where the jobs of each of BullMQ's states are in the store's lists.

import type { JobRecord } from '../records.ts'
import type { SidecarQueue } from '../sidecar-queue.ts'

/** The filter of one list. */
export type Section = Readonly<Record<string, string>>

export interface SectionPage {
  readonly jobs: readonly JobRecord[]
  readonly more: boolean
  readonly next: string | null
  readonly count?: number
}

export const maxPerPage = 1000

const plain = [{ state: 'waiting', minPriority: '0', maxPriority: '0' }]
const sections: Readonly<Record<string, readonly Section[]>> = {
  wait: plain,
  waiting: plain,
  prioritized: [
    { state: 'waiting', minPriority: '1' },
    { state: 'waiting', maxPriority: '-1' },
  ],
  delayed: [{ state: 'delayed' }],
  'waiting-children': [{ state: 'blocked' }],
  active: [{ state: 'running' }],
  completed: [{ state: 'done' }],
  failed: [{ state: 'cancelled' }, { state: 'failed' }],
}

/** In ascending order. `paused` has none, because the jobs of a paused queue stay where they are. */
export function sectionsOf(type: string): readonly Section[] {
  return Object.hasOwn(sections, type) ? (sections[type] as readonly Section[]) : []
}

export function readPage(queue: SidecarQueue, query: Section): Promise<SectionPage> {
  return queue.read(`GET /v1/jobs/${queue.storeName}`, query)
}

/** Oldest first, and no more jobs than there were at the beginning, so that a busy queue cannot keep a caller going. */
export async function* pagesOf(queue: SidecarQueue, sections: readonly Section[], size = maxPerPage) {
  const limit = String(Math.min(size, maxPerPage))
  for (const section of sections) {
    let page = await readPage(queue, { ...section, limit, count: 'true' })
    for (let left = page.count ?? 0; ;) {
      yield page.jobs.slice(0, left)
      left -= page.jobs.length
      if (left <= 0 || page.next === null) break
      page = await readPage(queue, { ...section, limit, after: page.next })
    }
  }
}
