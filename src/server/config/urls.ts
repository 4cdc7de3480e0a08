// Parses the URLs of the application, and hides their secrets for messages. Hiding works on the text, because a parser
// takes a password with a / or a # for a port, a path or a fragment.

/** A URL to which paths are appended, without a slash at the end. */
export function parseBaseUrl(text: string): string | null {
  const href = parseHttpUrl(text)
  return href === null || new URL(href).search !== '' ? null : href.replace(/\/+$/, '')
}

export function parseHttpUrl(text: string): string | null {
  // `new URL` accepts spaces, such as those before a comment. Those at the end are harmless.
  if (/\s/.test(text.trim()) || !URL.canParse(text)) return null
  const url = new URL(text)
  const plain = url.username === '' && url.password === '' && url.hash === ''
  if (!plain || (url.protocol !== 'http:' && url.protocol !== 'https:')) return null
  return url.href.replace(/#$/, '')
}

const scheme = /^["'\s]*[a-z]+:\/\//i
const hostAndPort = /^(?:[\w.-]+|\[[\da-f:.]+\])(?::\d+)?(?=[/?#\s]|$)/i

/** Hides the user, the password and the query. */
export function shownUrl(text: string): string {
  const [start = ''] = scheme.exec(text) ?? []
  const rest = text.slice(start.length)
  const afterPassword = rest.slice(rest.lastIndexOf('@') + 1)
  // An @ after a ? may end a password, or be in the middle of the query.
  if (/\?.*@/s.test(rest) || !hostAndPort.test(afterPassword)) return `${start}***`
  return `${start}${rest.includes('@') ? '***@' : ''}${afterPassword.replace(/\?.+/s, '?***')}`
}

/** Also hides the path, which may be the key of a listener. */
export function shownListenerUrl(text: string): string {
  const [start = ''] = scheme.exec(text) ?? []
  const rest = text.slice(start.length)
  const [host] = hostAndPort.exec(rest) ?? []
  if (host === undefined || rest.includes('@')) return `${start}***`
  return rest === host || rest === `${host}/` ? text : `${start}${host}/***`
}
