// The address of each view and search. It is in the fragment, so it works under any path, and no proxy logs a search.

import { useEffect, useState } from 'preact/hooks'

export type Query = Readonly<Record<string, string | undefined>>

export interface PageAddress {
  readonly path: readonly string[]
  readonly query: Query
}

/** With its question mark. Empty values are left out. */
export function queryText(query: Query): string {
  const text = Object.entries(query)
    .flatMap(([name, value]) => (value ? [`${name}=${encodeURIComponent(value)}`] : []))
    .join('&')
  return text === '' ? '' : `?${text}`
}

export function linkTo(path: readonly string[], query: Query = {}): string {
  return `#/${path.map(encodeURIComponent).join('/')}${queryText(query)}`
}

export function queueLink(queue: string): string {
  return linkTo(['queues', queue])
}

export function jobsLink(queue: string, filter: Query = {}): string {
  return linkTo(['queues', queue, 'jobs'], filter)
}

export function jobLink(queue: string, id: string, query: Query = {}): string {
  return linkTo(['queues', queue, 'jobs', id], query)
}

export function go(link: string): void {
  location.hash = link
}

export function useAddress(): PageAddress {
  const [hash, setHash] = useState(location.hash)
  useEffect(() => {
    const follow = () => setHash(location.hash)
    addEventListener('hashchange', follow)
    follow()
    return () => removeEventListener('hashchange', follow)
  }, [])
  const [path = '', ...query] = hash.slice(1).split('?')
  return {
    path: path.split('/').filter(Boolean).map(decoded),
    query: Object.fromEntries([...new URLSearchParams(query.join('?'))].filter(([, value]) => value !== '')),
  }
}

/** A person may have typed a lone percent sign. */
function decoded(part: string): string {
  try {
    return decodeURIComponent(part)
  } catch {
    return part
  }
}
