// Turns JSON schemas into lists of fields for docs/reference/http.md. No long list appears twice.

import { Duration } from '../../src/server/api/http/fields.ts'
import { forBullMq } from '../../src/server/api/http/schemas.ts'
import { code, link, withCode } from './markdown.ts'

export interface Schema {
  readonly $id?: string
  readonly description?: string
  readonly type?: string | readonly string[]
  readonly format?: string
  readonly const?: unknown
  readonly enum?: readonly unknown[]
  readonly anyOf?: readonly Schema[]
  readonly items?: Schema
  readonly properties?: Readonly<Record<string, Schema>>
  readonly patternProperties?: Readonly<Record<string, Schema>>
  readonly required?: readonly string[]
  /** The events of a stream. */
  readonly contentSchema?: Schema
}

/** A shorter list is easier to read again than to look up. */
const minLinkedFields = 5
const minLinkedWords = 30

/** The end of each duration's description. The page explains the format once. */
const { description: durationFormat = '' }: Schema = Duration('')

export class Shapes {
  /** The named schemas that appear several times. Each gets a heading, and all uses link to it. */
  readonly shared = new Map<string, Schema>()
  /** Where each list of fields, or each long description, was first shown. */
  readonly #places = new Map<string, string>()

  /** `document` is any value that contains all schemas. */
  constructor(document: unknown) {
    const seen = new Set<string>()
    JSON.stringify(document, (_, value: Schema | null) => {
      if (typeof value?.$id !== 'string') return value
      if (seen.has(value.$id)) this.shared.set(value.$id, value)
      seen.add(value.$id)
      return value
    })
  }

  typeOf(schema: Schema): string {
    const { $id = '', anyOf, items, patternProperties, contentSchema } = schema
    if (this.shared.has($id)) return link($id)
    if (contentSchema) return this.typeOf(contentSchema)
    if (anyOf) return [...new Set(anyOf.map((one) => this.typeOf(one)))].join(' or ')
    if (items) return `list of ${this.typeOf(items)}`
    const [entry] = Object.values(patternProperties ?? {})
    if (entry) return `map of ${this.typeOf(entry)}`
    const values = 'const' in schema ? [schema.const] : schema.enum
    if (values) return values.map((value) => code(String(value))).join(', ')
    if (schema.description?.endsWith(durationFormat)) return 'duration'
    return schema.format === 'date-time' ? 'time' : [schema.type ?? 'any JSON'].flat().join(' or ')
  }

  /** The lines of a nested list. `place` tells a reader where to find it again. */
  fieldsOf(schema: Schema, place: string): readonly string[] {
    const objects = this.#objectsIn(schema)
    if (objects.length < 2) return objects.flatMap((object) => this.#list(object, place))
    return objects.flatMap((object) => [
      `- Variant ${code(Object.keys(object.properties ?? {})[0] ?? '{}')}: ${prose(object.description)}`.trim(),
      ...indented(this.#list(object, place)),
    ])
  }

  #objectsIn(schema: Schema): readonly Schema[] {
    if (this.shared.has(schema.$id ?? '') || isForBullMq(schema)) return []
    if (schema.properties) return [schema]
    const { anyOf = [], items, contentSchema, patternProperties = {} } = schema
    const parts = [...anyOf, items, contentSchema, ...Object.values(patternProperties)]
    return parts.flatMap((part) => (part ? this.#objectsIn(part) : []))
  }

  #list({ properties = {}, required = [] }: Schema, place: string): readonly string[] {
    const key = JSON.stringify([properties, required])
    const earlier = this.#places.get(key)
    if (earlier !== undefined) return [`- The same as in ${earlier}.`]
    if (Object.keys(properties).length >= minLinkedFields) this.#places.set(key, place)
    const items: { readonly names: string[]; readonly rest: string }[] = []
    for (const [name, field] of Object.entries(properties)) {
      if (isForBullMq(field)) continue
      const about = prose(field.description ?? field.anyOf?.find((one) => !one.properties)?.description)
      const nested = indented(this.fieldsOf(field, `${code(name)} of ${place}`))
      const rest = [this.#once(`(${this.typeOf(field)})${about && `: ${about}`}`, name, place), ...nested].join('\n')
      // Neighbours that differ only in their names share a line.
      if (items.at(-1)?.rest !== rest) items.push({ names: [], rest })
      items.at(-1)?.names.push(code(required.includes(name) ? name : `${name}?`))
    }
    return items.flatMap(({ names, rest }) => `- ${names.join(', ')} ${rest}`.split('\n'))
  }

  #once(text: string, name: string, place: string): string {
    const key = `${name} ${text}`
    const earlier = this.#places.get(key)
    if (earlier !== undefined) return `as in ${earlier}.`
    if (text.split(' ').length >= minLinkedWords) this.#places.set(key, place)
    return text
  }
}

/** Unlike `sentence`, it keeps the case of each word, because many descriptions begin with a value. */
export function prose(description = ''): string {
  return description && withCode(description.replace(durationFormat, '')).replace(/(?<!\.)$/, '.')
}

function isForBullMq({ description = '' }: Schema): boolean {
  return description.startsWith(forBullMq(''))
}

function indented(lines: readonly string[]): readonly string[] {
  return lines.map((line) => `  ${line}`)
}
