// Finds the jobs of one queue by their ids. An id that the store has made ends with a counted number, and is found by
// that number. This is faster than by its text, because jobs that are used together lie together.

import { shardOf } from '../key-values.ts'
import type { Job } from './job.ts'

/** So many digits always give a small integer, which needs no memory of its own. */
const maxDigits = 9
const zero = 0x30

export class JobIndex {
  /** Both are in shards, for the same reason as keys. No shard is empty. */
  readonly #byNumber = new Map<number, Map<number, Job>>()
  /** Jobs whose id a client has chosen, or whose number another job had. */
  readonly #byText = new Map<number, Map<string, Job>>()

  get(id: string): Job | undefined {
    const number = numberOf(id)
    const job = this.#byNumber.get(shardOfNumber(number))?.get(number)
    if (job?.id === id) return job
    return this.#byText.size === 0 ? undefined : this.#byText.get(shardOf(id))?.get(id)
  }

  /** See JobTable.replace. */
  replace(old: Job | null, next: Job | null): void {
    const { id, isNamed } = (old ?? next) as Job
    const number = numberOf(id)
    const shard = shardOfNumber(number)
    const holder = this.#byNumber.get(shard)?.get(number) ?? null
    if (!isNamed && holder === old) put(this.#byNumber, shard, number, next)
    else put(this.#byText, shardOf(id), id, next)
  }
}

function put<Key>(shards: Map<number, Map<Key, Job>>, shard: number, key: Key, job: Job | null): void {
  const jobs = shards.get(shard)
  if (job === null) {
    if (jobs?.delete(key) && jobs.size === 0) shards.delete(shard)
  } else if (jobs === undefined) shards.set(shard, new Map([[key, job]]))
  else jobs.set(key, job)
}

/** The last digits of the id. 0 if it has none. */
function numberOf(id: string): number {
  let number = 0
  for (let at = id.length - 1, weight = 1; at >= 0 && at >= id.length - maxDigits; at--, weight *= 10) {
    const digit = id.charCodeAt(at) - zero
    if (digit < 0 || digit > 9) break
    number += digit * weight
  }
  return number
}

/** 1,024 consecutive numbers share one of 1,024 shards. */
function shardOfNumber(number: number): number {
  return (number >> 10) & 1023
}
