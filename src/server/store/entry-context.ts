// What every part of the store knows about the entry that it applies.

/** The entry that the store applies, or has applied last. Neither time goes back. */
export interface Now {
  readonly index: number
  readonly clusterTimeMs: number
  readonly timestampMs: number
}

/**
 * How many more items the current entry may expire, free or assign. The last item may take it below 0, because a job
 * larger than the whole budget must get its turn too.
 */
export interface Budget {
  left: number
}
