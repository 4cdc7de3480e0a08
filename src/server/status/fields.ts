// The parts from which the schemas of the status are made. Each schema gives the node's type (`View`), its part of
// the API, and its check on the wire (peers/wire/report-limits.ts).

import { type Static, type TSchema, Type } from 'typebox'

export function nullable<Schema extends TSchema>(schema: Schema, description?: string) {
  return Type.Union([schema, Type.Null()], description === undefined ? {} : { description })
}

export const SentenceOrNull = nullable(Type.String())

/** A list that the node gives as a readonly one. */
export function arrayOf<Item extends TSchema>(item: Item, description?: string) {
  return Type.Unsafe<readonly Static<Item>[]>(Type.Array(item, description === undefined ? {} : { description }))
}

/** Gives a new schema other limits on the wire than the usual ones of its type. The API does not show them. */
export function onWire<Schema extends TSchema>(limits: Readonly<Record<string, number>>, schema: Schema): Schema {
  return Object.defineProperty(schema, '~wire', { value: limits })
}

type OptionalKeys<Fields> = {
  [Key in keyof Fields]: Fields[Key] extends { '~optional': true } ? Key : never
}[keyof Fields]

/** The type of a schema within the node, which is readonly. */
export type View<Schema> = Schema extends { '~kind': 'Object'; properties: infer Fields }
  ? { readonly [Key in Exclude<keyof Fields, OptionalKeys<Fields>>]: View<Fields[Key]> } & {
      readonly [Key in OptionalKeys<Fields>]?: View<Fields[Key]>
    }
  : Schema extends { '~kind': 'Array'; items: infer Item }
    ? readonly View<Item>[]
    : Schema extends { '~kind': 'Union'; anyOf: (infer Choice)[] }
      ? View<Choice>
      : Schema extends TSchema
        ? Static<Schema>
        : never
