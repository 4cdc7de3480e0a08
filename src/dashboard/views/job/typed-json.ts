// JSON that a person has typed. It goes out as text, so that numbers keep their digits.

/** The JSON of `change`, with one more field. Throws if `typed` is not JSON. */
export function withTypedJson(change: object, field: 'data' | 'value', typed: string): string {
  try {
    JSON.parse(typed)
  } catch (error) {
    throw new Error(`The ${field} is not JSON: ${(error as Error).message}`)
  }
  const compact = typed.replace(/("(?:[^"\\]|\\.)*")|\s+/g, '$1')
  return `${JSON.stringify(change).slice(0, -1)},"${field}":${compact}}`
}
