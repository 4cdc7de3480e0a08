// Users know a member by its name, such as `n4`, and not by its id, such as `n4~cecbb851` (raft/configuration.ts).

/** Replaces the ids in a text with names. The text may be from another node. */
export function withoutIds(text: string): string {
  return text.replace(/(?<=[\w.-])~[0-9a-f]{8}\b/g, '')
}
