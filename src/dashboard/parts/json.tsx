// The JSON of users: on one line in a list, and in full with colours.

import { useState } from 'preact/hooks'
import { roundedSize } from '../../common/size.ts'

/** A megabyte of coloured text would freeze the page at each update. */
const maxColoured = 20_000
export const maxPreview = 200
const maxFields = 12
const tokens = /("(?:[^"\\]|\\.)*":?|-?\d[\d.eE+-]*|true|false|null)/

export function Preview({ value }: { readonly value: unknown }) {
  if (value === undefined) return null
  const text = JSON.stringify(value)
  if (!text.startsWith('{"')) return <code class="preview">{text.slice(0, maxPreview)}</code>
  // Without quotes and braces, a person who is no programmer can read it, and more of it fits.
  const fields = fieldsOf(value).flatMap(unnest).slice(0, maxFields)
  return (
    <span class="preview">
      {fields.map(([name, field]) => (
        <span key={name}>
          {name.slice(0, maxPreview)}{' '}
          <b>{(typeof field === 'string' ? field : JSON.stringify(field)).slice(0, maxPreview)}</b>{' '}
        </span>
      ))}
    </span>
  )
}

type Field = readonly [name: string, value: unknown]

function fieldsOf(value: unknown): Field[] {
  return Object.entries(Object(value)).slice(0, maxFields)
}

/** Only the text tells an object from a large number, which is kept as an object to keep its digits. */
function unnest([name, value]: Field): Field[] {
  if (!JSON.stringify(value).startsWith('{"')) return [[name, value]]
  return fieldsOf(value).map(([inner, field]) => [`${name}.${inner}`, field])
}

export function JsonText({ value }: { readonly value: unknown }) {
  return <ExactJson text={JSON.stringify(value, null, 2)} />
}

export function ExactJson({ text }: { readonly text: string }) {
  const [isWhole, setWhole] = useState(false)
  const parts = text.slice(0, maxColoured).split(tokens)
  return (
    <pre class="json">
      {parts.map((part, at) =>
        at % 2 === 0 ? (
          part
        ) : (
          <span key={at} class={classOf(part)}>
            {part}
          </span>
        ),
      )}
      {isWhole && text.slice(maxColoured)}
      {!isWhole && text.length > maxColoured && (
        <button type="button" class="plain" onClick={() => setWhole(true)}>
          … show all {roundedSize(text.length)}
        </button>
      )}
    </pre>
  )
}

/** The node's sentences quote the application's answer as a JSON string, which escapes a JSON answer a second time. */
export function withPlainAnswer(sentence: string): string {
  return sentence.replace(/(answered \d+ )"((?:[^"\\]|\\.)*)"/g, (quoted, start: string, answer: string) =>
    answer.includes('\\') ? `${start}“${answer.replace(/\\(["\\])/g, '$1')}”` : quoted,
  )
}

function classOf(token: string): string {
  if (token.endsWith(':')) return 'name'
  return token.startsWith('"') ? 'text' : 'literal'
}
