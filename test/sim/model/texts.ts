// The room that a text takes in the store. From the cluster version that counts wide characters on, a text with any
// character beyond ASCII takes at least two bytes for each of its characters.

export interface Counting {
  /** Whether the rules of `since.wideCharacters` apply. */
  readonly isFair: boolean
}

/** For values, data and results. */
export function jsonBytes(json: string, { isFair }: Counting): number {
  const bytes = Buffer.byteLength(json)
  return isFair && bytes > json.length ? Math.max(bytes, 2 * json.length) : bytes
}

/** For keys, ids, groups and errors. */
export function nameBytes(name: string, counting: Counting): number {
  return counting.isFair ? jsonBytes(name, counting) : name.length
}
