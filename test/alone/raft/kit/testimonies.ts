// Short ways to write histories and testimonies.

import type { Testimony } from '../../../../src/server/raft/fork.ts'
import type { History } from '../../../../src/server/raft/history.ts'

/** In `1-@1 2b@6`, term 1 has no id. Term 2 has the id 0xb, and begins at entry 6. */
export function history(text: string): History {
  return [...text.matchAll(/(\d+)([a-f-])@(\d+)/g)].map(([, term, id, from]) => {
    return { term: Number(term), id: id === '-' ? 0 : Number(`0x${id}`), from: Number(from) }
  })
}

export function ofFollower(text: string, commitIndex: number, term = history(text).at(-1)?.term ?? 0): Testimony {
  return { history: history(text), commitIndex, term, isLeader: false }
}

export function ofLeader(text: string, commitIndex: number): Testimony {
  return { ...ofFollower(text, commitIndex), isLeader: true }
}
