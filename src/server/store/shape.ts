// Validators (shapes) for parsed commands and snapshot lines, from which their TypeScript types are derived. No library
// does this here, because every release must accept exactly the same entries.
//
// A shape checks structure, such as "a list of texts", and limits, such as "at most 2,000". Each function here also
// registers a variant of its shape without the limits. Snapshots are checked with those variants (row-shapes.ts).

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

/** Returns a validator that checks only the structure of `shape`, without its limits. */
export type StructureOf = <Value>(shape: Shape<Value>) => Shape<Value>

const structures = new WeakMap<Shape<unknown>, (structureOf: StructureOf) => Shape<unknown>>()

/**
 * Limit for numbers that may be added to a time: 9,000 years in milliseconds. A few of them plus a Unix time still give
 * an exact, valid date.
 */
const maxSummand = 2 ** 48

/** Registers how to build the variant of `shape` without limits, and returns `shape`. */
function withStructure<Value>(shape: Shape<Value>, build: (structureOf: StructureOf) => Shape<unknown>): Shape<Value> {
  structures.set(shape, build)
  return shape
}

/**
 * Returns a function that strips the limits from a shape. `given` maps each handwritten check to its variant without
 * limits. It must list all of them, because such a check could hide a limit.
 */
export function withoutLimits(given: ReadonlyMap<Shape<unknown>, Shape<unknown>>): StructureOf {
  return function structureOf<Value>(shape: Shape<Value>): Shape<Value> {
    const structure = given.get(shape) ?? structures.get(shape)?.(structureOf)
    if (structure !== undefined) return structure as Shape<Value>
    throw new Error(`Cannot tell the structure of the check "${shape.name}" from its limits: add it to row-shapes.ts`)
  }
}

/**
 * An object with these fields. Other fields are ignored. The check is compiled, because a loop over the names is
 * slower, and every node runs it for each job.
 */
export function object<All extends Fields>(fields: All): Shape<ObjectOf<All>> {
  const names = Object.keys(fields)
  const checks = names.map((name, at) => ` && shape${at}(value[${JSON.stringify(name)}])`).join('')
  const body = `return (value) => typeof value === 'object' && value !== null${checks}`
  return withStructure(
    new Function(...names.map((_, at) => `shape${at}`), body)(...Object.values(fields)),
    (structureOf) => object(Object.fromEntries(Object.entries(fields).map(([name, one]) => [name, structureOf(one)]))),
  )
}

type TupleOf<All extends readonly Shape<unknown>[]> = { readonly [At in keyof All]: ValueOf<All[At]> }

export function tuple<All extends readonly Shape<unknown>[]>(...shapes: All): Shape<TupleOf<All>> {
  return withStructure(
    (value): value is TupleOf<All> =>
      Array.isArray(value) && value.length === shapes.length && shapes.every((shape, at) => shape(value[at])),
    (structureOf) => tuple(...shapes.map(structureOf)),
  )
}

export function listOf<Value>(shape: Shape<Value>, maxLength: number): Shape<readonly Value[]> {
  return withStructure(
    (value): value is readonly Value[] => Array.isArray(value) && value.length <= maxLength && value.every(shape),
    (structureOf) => listOf(structureOf(shape), Number.POSITIVE_INFINITY),
  )
}

export function either<All extends readonly Shape<unknown>[]>(...shapes: All): Shape<ValueOf<All[number]>> {
  return withStructure(
    (value): value is ValueOf<All[number]> => {
      for (const shape of shapes) if (shape(value)) return true
      return false
    },
    (structureOf) => either(...shapes.map(structureOf)),
  )
}

export function oneOf<const Values extends readonly unknown[]>(...values: Values): Shape<Values[number]> {
  const [only] = values
  const shape: Shape<Values[number]> =
    values.length === 1
      ? (value): value is Values[number] => value === only
      : (value): value is Values[number] => values.includes(value)
  return withStructure(shape, () => shape)
}

export function optional<Value>(shape: Shape<Value>): Shape<Value | undefined> {
  return withStructure(
    (value): value is Value | undefined => value === undefined || shape(value),
    (structureOf) => optional(structureOf(shape)),
  )
}

export function orNull<Value>(shape: Shape<Value>): Shape<Value | null> {
  return withStructure(
    (value): value is Value | null => value === null || shape(value),
    (structureOf) => orNull(structureOf(shape)),
  )
}

/** An integer in this range. Without its limits, the shape still checks whether the value may be negative or zero. */
export function integer(least: number, most: number): Shape<number> {
  return withStructure(
    (value): value is number => Number.isInteger(value) && (value as number) >= least && (value as number) <= most,
    () => integer(least < 0 ? Math.min(least, -maxSummand) : Math.min(least, 1), Math.max(most, maxSummand)),
  )
}

/** A text with a length in this range. Without its limits, the shape still checks whether the text may be empty. */
export function text(minLength: number, maxLength: number): Shape<string> {
  return withStructure(
    (value): value is string => typeof value === 'string' && value.length >= minLength && value.length <= maxLength,
    () => text(Math.min(minLength, 1), Number.POSITIVE_INFINITY),
  )
}

export const flag = oneOf(true, false)
