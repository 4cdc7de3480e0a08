// The limits of a member's report on the wire. Each field has those of its type, unless `onWire` gives it others.

import type { TSchema } from 'typebox'
import { maxUint48 } from './header.ts'

type Fields = Readonly<Record<string, Shape>>

interface Shape {
  readonly type?: string
  readonly anyOf?: readonly Shape[]
  readonly items?: Shape
  readonly properties?: Fields
  readonly patternProperties?: Fields
  readonly '~wire'?: object
}

/** Nodes of other clusters choose some of the texts, so all that can be decoded there must be valid here. */
const maxSentenceLength = 1000

const usualLimits: Readonly<Record<string, object>> = {
  integer: { minimum: 0, maximum: maxUint48 },
  number: { minimum: 0 },
  string: { maxLength: maxSentenceLength },
}

export function withLimits(schema: TSchema): TSchema {
  const { type = '', anyOf, items, properties, patternProperties, '~wire': own } = schema as Shape
  return {
    ...usualLimits[type],
    ...schema,
    ...own,
    ...(anyOf && { anyOf: anyOf.map(withLimits) }),
    ...(items && { items: withLimits(items) }),
    ...(properties && { properties: mapValues(properties, withLimits) }),
    ...(patternProperties && { patternProperties: mapValues(patternProperties, withLimits) }),
  }
}

/** Cuts the sentences that a peer would refuse. The fields of a later release are relayed as they are. */
export function shortened(schema: TSchema | undefined, value: unknown): unknown {
  if (schema === undefined || value === null) return value
  const { anyOf, items, properties, patternProperties = {}, '~wire': own } = schema as Shape
  if (anyOf)
    return anyOf.reduce((rest, choice) => (choice.type === 'null' ? rest : shortened(choice, rest)), value as unknown)
  if (typeof value === 'string') return own ? value : value.slice(0, maxSentenceLength)
  if (typeof value !== 'object') return value
  if (Array.isArray(value)) return value.map((item) => shortened(items, item))
  return mapValues({ ...value }, (field, name) =>
    shortened(properties?.[name] ?? Object.values(patternProperties)[0], field),
  )
}

function mapValues<Value>(record: Readonly<Record<string, Value>>, map: (value: Value, name: string) => unknown) {
  return Object.fromEntries(Object.entries(record).map(([name, value]) => [name, map(value, name)]))
}
