// Checks of parsed commands and snapshot lines, which also give their types. No library does this here, because every
// release must accept exactly the same entries.

export type Shape<Value> = (value: unknown) => value is Value
export type ValueOf<Checked> = Checked extends Shape<infer Value> ? Value : never

type Fields = Readonly<Record<string, Shape<unknown>>>
type OptionalNames<All extends Fields> = {
  [Name in keyof All]: undefined extends ValueOf<All[Name]> ? Name : never
}[keyof All]
type ObjectOf<All extends Fields> = {
  readonly [Name in Exclude<keyof All, OptionalNames<All>>]: ValueOf<All[Name]>
} & {
  readonly [Name in OptionalNames<All>]?: ValueOf<All[Name]>
}

/**
 * An object with these fields. Other fields are ignored. The check is compiled, because a loop over the names is
 * slower, and every node runs it for each job.
 */
export function object<All extends Fields>(fields: All): Shape<ObjectOf<All>> {
  const names = Object.keys(fields)
  const checks = names.map((name, at) => ` && shape${at}(value[${JSON.stringify(name)}])`).join('')
  const body = `return (value) => typeof value === 'object' && value !== null${checks}`
  return new Function(...names.map((_, at) => `shape${at}`), body)(...Object.values(fields))
}

export function tuple<All extends readonly Shape<unknown>[]>(...shapes: All) {
  return (value: unknown): value is { readonly [At in keyof All]: ValueOf<All[At]> } =>
    Array.isArray(value) && value.length === shapes.length && shapes.every((shape, at) => shape(value[at]))
}

export function listOf<Value>(shape: Shape<Value>, maxLength: number): Shape<readonly Value[]> {
  return (value): value is readonly Value[] => Array.isArray(value) && value.length <= maxLength && value.every(shape)
}

export function either<All extends readonly Shape<unknown>[]>(...shapes: All): Shape<ValueOf<All[number]>> {
  return (value): value is ValueOf<All[number]> => {
    for (const shape of shapes) if (shape(value)) return true
    return false
  }
}

export function oneOf<const Values extends readonly unknown[]>(...values: Values): Shape<Values[number]> {
  const [only] = values
  if (values.length === 1) return (value): value is Values[number] => value === only
  return (value): value is Values[number] => values.includes(value)
}

export function optional<Value>(shape: Shape<Value>): Shape<Value | undefined> {
  return (value): value is Value | undefined => value === undefined || shape(value)
}

export function orNull<Value>(shape: Shape<Value>): Shape<Value | null> {
  return (value): value is Value | null => value === null || shape(value)
}

export function integer(least: number, most: number): Shape<number> {
  return (value): value is number => Number.isInteger(value) && (value as number) >= least && (value as number) <= most
}

export function text(minLength: number, maxLength: number): Shape<string> {
  return (value): value is string => typeof value === 'string' && value.length >= minLength && value.length <= maxLength
}

export const flag = oneOf(true, false)
