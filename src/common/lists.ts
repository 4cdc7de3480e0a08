// Replacements for calls such as `Math.max(...list)`, for lists of any length. A spread into arguments overflows the
// stack from about 120,000 items on, so `npm run check` refuses it.

/** Like `Math.max(least, ...values)`. */
export function largestOf(values: readonly number[], least = Number.NEGATIVE_INFINITY): number {
  return values.reduce((largest, value) => Math.max(largest, value), least)
}

/** Like `Math.min(most, ...values)`. */
export function smallestOf(values: readonly number[], most = Number.POSITIVE_INFINITY): number {
  return values.reduce((smallest, value) => Math.min(smallest, value), most)
}

/** Like `list.push(...items)`. */
export function pushAll<Item>(list: Item[], items: Iterable<NoInfer<Item>>): void {
  for (const item of items) list.push(item)
}
