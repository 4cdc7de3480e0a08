// Plurals and lists of names in a sentence.

/** Chooses the singular or the plural of a word. */
export function inflect(count: number, one: string, many = `${one}s`): string {
  return count === 1 ? one : many
}

/** The count with its noun, such as "1 queue" or "3 queues". */
export function plural(count: number, one: string, many?: string): string {
  return `${count} ${inflect(count, one, many)}`
}

/** Joins names for a sentence: "n1, n2 and n3". */
export function list(names: readonly string[]): string {
  return names.length < 2 ? names.join('') : `${names.slice(0, -1).join(', ')} and ${names.at(-1)}`
}

/** Like `list`, but counts the names after the first few, because a cluster may have 200 members. */
export function some(names: readonly string[], shown = 5): string {
  return list(names.length <= shown + 1 ? names : [...names.slice(0, shown), `${names.length - shown} more`])
}
