// Looks up an address once for all attempts that wait for it. A look-up occupies a thread, and without an answer from
// the name server it takes longer than an attempt.

import type { LookupAddress, LookupOptions } from 'node:dns'
import type { LookupFunction } from 'node:net'

type Callback = Parameters<LookupFunction>[2]

export function sharedLookup(lookup: LookupFunction): LookupFunction {
  const waiting = new Map<string, Callback[]>()
  return (name, options: LookupOptions, callback) => {
    const question = JSON.stringify([name, options])
    const others = waiting.get(question)
    if (others !== undefined) {
      others.push(callback)
      return
    }
    const callbacks = [callback]
    waiting.set(question, callbacks)
    lookup(name, options, (error, address: string | LookupAddress[], family) => {
      waiting.delete(question)
      for (const answer of callbacks) answer(error, address, family)
    })
  }
}

/**
 * Looks up one name at a time. Otherwise names without an answer could occupy every thread, and the disk needs some of
 * them.
 */
export function lookupOneByOne(lookup: LookupFunction): LookupFunction {
  let last = Promise.resolve()
  return (name, options: LookupOptions, callback) => {
    const answered = () =>
      new Promise<void>((resolve) => {
        lookup(name, options, (error, address: string | LookupAddress[], family) => {
          resolve()
          callback(error, address, family)
        })
      })
    last = last.then(answered)
  }
}
