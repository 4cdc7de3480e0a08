// Lists of names in a sentence, such as "n1, n2 and n3".

/** Joins names for a sentence: "n1, n2 and n3". */
export function list(names: readonly string[]): string {
  return names.length < 2 ? names.join('') : `${names.slice(0, -1).join(', ')} and ${names.at(-1)}`
}

/** Joins names like `list`, but shortens more than six to five and "N more", because a cluster may have 200 members. */
export function some(names: readonly string[]): string {
  return list(names.length <= 6 ? names : [...names.slice(0, 5), `${names.length - 5} more`])
}
