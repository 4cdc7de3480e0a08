// The form that filters a queue's jobs. It keeps the filter in the page's URL.

import { useLayoutEffect, useRef } from 'preact/hooks'
import { go, jobsLink, type Query } from '../../address.ts'

const texts = [
  ['search', 'Search', 'Text in data, result or error; or an id'],
  ['name', 'Job name', 'any'],
  ['group', 'Group', 'any'],
] as const
const times = [
  ['from', 'From'],
  ['to', 'Until'],
] as const

export function Filters({ queue, filter }: { readonly queue: string; readonly filter: Query }) {
  const form = useRef<HTMLFormElement>(null)
  const fieldOf = (name: string) => form.current?.elements.namedItem(name) as HTMLInputElement
  // Fill the fields only when the URL changes, so that a refresh does not replace what the viewer is typing.
  useLayoutEffect(() => {
    for (const [name] of texts) fieldOf(name).value = filter[name] ?? ''
    for (const [name] of times) fieldOf(name).value = localTimeOf(filter[name])
  }, [JSON.stringify(filter)])
  function submit(event: SubmitEvent): void {
    event.preventDefault()
    const given = [
      ...texts.map(([name]) => [name, fieldOf(name).value.trim()]),
      ...times.map(([name]) => [name, fieldOf(name).value && new Date(fieldOf(name).value).toISOString()]),
    ]
    go(jobsLink(queue, { ...filter, ...Object.fromEntries(given) }))
  }
  const { state, held, ...narrowing } = filter
  return (
    <form ref={form} class="filters" onSubmit={submit}>
      {texts.map(([name, label, hint]) => (
        <label key={name} class="field">
          {label}
          <input name={name} placeholder={hint} maxLength={200} />
        </label>
      ))}
      {times.map(([name, label]) => (
        <label key={name} class="field">
          {label}
          <input name={name} type="datetime-local" max="9999-12-31T23:59" />
        </label>
      ))}
      <button type="submit" class="button">
        Search
      </button>
      {Object.values(narrowing).some(Boolean) && <a href={jobsLink(queue, { state, held })}>Clear</a>}
    </form>
  )
}

/** Formats a time for an input of the type datetime-local. Returns an empty string for an invalid time. */
function localTimeOf(time: string | undefined): string {
  const date = new Date(time ?? '')
  if (Number.isNaN(date.getTime())) return ''
  return new Date(date.getTime() - date.getTimezoneOffset() * 60_000).toISOString().slice(0, 16)
}
