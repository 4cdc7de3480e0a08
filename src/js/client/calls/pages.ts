// Listings that the sidecar answers in pages.

import type { ReadOptions } from '../key-value.ts'
import type { Caller } from './caller.ts'
import { type Places, retried } from './request.ts'

export interface PageOptions extends ReadOptions {
  /** Items per request. Default: the sidecar's. */
  readonly pageSize?: number
}

export const read = { ...retried, consistency: '?consistency' } as const
export const paged = { ...read, pageSize: '?limit' } as const

/** Yields the items in this field of each page. The other parameters are those of `requestOf`. */
export async function* itemsOf<Item, Options extends PageOptions>(
  caller: Caller,
  field: string,
  name: string,
  target: string,
  options: Options | undefined,
  places: Places<Options>,
): AsyncGenerator<Item, void, undefined> {
  for (let next = options; ;) {
    const page: Record<string, unknown> = await caller.call(name, target, next, { ...places, after: '?after' })
    yield* page[field] as readonly Item[]
    if (typeof page.next !== 'string') return
    next = { ...(options as Options), after: page.next }
  }
}
