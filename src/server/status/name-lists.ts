// Lists of names in a sentence, such as "n1, n2 and n3".

export function list(names: readonly string[]): string {
  return names.length < 2 ? names.join('') : `${names.slice(0, -1).join(', ')} and ${names.at(-1)}`
}

/** Like `list`, but counts the names after the first five, because a cluster may have 200 members. */
export function some(names: readonly string[]): string {
  return list(names.length <= 6 ? names : [...names.slice(0, 5), `${names.length - 5} more`])
}
