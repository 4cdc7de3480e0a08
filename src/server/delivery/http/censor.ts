// The path and the query of a listener's URL often hold a key, and so does APP_HEADERS. Web servers repeat them in
// their error pages. Quotes of those pages reach the log and the other members, so they must leave the keys out.

import type { AppHeaders } from '../hooks.ts'

export type Censor = (text: string, status: number) => string

/** Hides the values of the headers, and the parts of a secret URL. Undefined when there is nothing to hide. */
export function censorFor(headers: AppHeaders = {}, secretUrl?: URL): Censor | undefined {
  const ofUrl = secretUrl && censorOf(secretUrl)
  // A page may show a part of a value alone, such as the token after `Bearer`. The scheme of a redirect must stay.
  const values = Object.values(headers)
    .flatMap((value) => [value, ...value.split(/[\s,;=:]+/).filter(({ length }) => length >= 8)])
    .filter((value) => !/^https?$/i.test(value))
  if (values.length === 0) return ofUrl
  const forms = values.flatMap(formsOf)
  // A short value could also be a part of an ordinary word. A long one may follow an escape, such as \n.
  const [short, long] = [forms.filter(({ length }) => length < 8), forms.filter(({ length }) => length >= 8)]
  const pattern = new RegExp(`${anyOf(long)}|(?<![a-z\\d])${anyOf(short)}(?![a-z\\d])`, 'gi')
  return (text, status) => {
    const hidden = text.replaceAll(pattern, '***')
    return ofUrl?.(hidden, status) ?? hidden
  }
}

/**
 * Returns a function that replaces the parts of this URL in the text of an answer.
 *
 * An ordinary word of the path is replaced only after a slash. So with `/raft/commands`, the error "commands is
 * not iterable" stays readable. An answer such as 404 is about the URL itself, so there every part is replaced.
 */
export function censorOf({ pathname, search }: URL): Censor {
  const segments = pathname.split('/').flatMap(formsOf)
  const parameters = search.slice(1).split('&')
  const values = parameters.flatMap((parameter) => formsOf(parameter.replace(/^[^=]*=(?=[^=])/, '')))
  const parts = [...segments, ...values]
  // However a server escapes a key, its runs of letters and digits stay as they are.
  const runs = parts.flatMap((part) => part.match(/[a-z\d]{6,}/gi) ?? [])
  const keys = [...values, ...[...segments, ...runs].filter((part) => !/^[a-z]{1,12}$/.test(part))]
  const always = `(?<=/|=|%2F|%3D)${anyOf(parts)}(?![a-z\\d])|${anyOf(keys.filter(({ length }) => length >= 6))}`
  const usual = new RegExp(always, 'gi')
  const aboutUrl = new RegExp(`(?<![a-z\\d])${anyOf(parts)}(?![a-z\\d])|${always}`, 'gi')
  return (text, status) => text.replaceAll(status < 400 || status === 404 || status === 405 ? aboutUrl : usual, '***')
}

function formsOf(part: string): string[] {
  if (part === '') return []
  // Unlike decodeURIComponent, this accepts a stray percent sign.
  const decoded = new URLSearchParams(`=${part.replaceAll('&', '%26')}`).get('') ?? part
  return [part, decoded, decoded.replaceAll('/', '\\/'), encodeURIComponent(decoded), encodeURIComponent(part)]
}

/** A pattern that prefers the longest of these texts. Without any text, it matches nothing. */
function anyOf(texts: readonly string[]): string {
  const longestFirst = [...new Set(texts)].sort((a, b) => b.length - a.length)
  return `(?:${longestFirst.map(RegExp.escape).join('|') || '(?!)'})`
}
