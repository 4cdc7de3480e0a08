// The text of an error page, as a person would read it. The first kilobyte of such a page is often only its CSS.

/** Longer bodies are cut before they are searched, because this runs on the node's event loop. */
const maxSearchedLength = 512 * 1024

const invisible = /<(style|script|svg)\b.*?(?:<\/\1\s*>|$)|<!--.*?(?:-->|$)/gis
const entities: Readonly<Record<string, string>> = { amp: '&', lt: '<', gt: '>', quot: '"', apos: "'", nbsp: ' ' }

/** Returns one line. A body that does not begin with a tag keeps its angle brackets, as in `List<String>`. */
export function readableText(body: string): string {
  const start = body.slice(0, maxSearchedLength).trim()
  const text = /^<[a-z!?]/i.test(start) ? withoutMarkup(start) : start
  return text.replaceAll(/[\s\p{Cc}]+/gu, ' ').trim()
}

function withoutMarkup(page: string): string {
  const visible = page.replaceAll(invisible, ' ')
  const [element = '', title = ''] = /<title>([^<]{1,200})<\/title>/i.exec(visible) ?? []
  const rest = visible.replace(element, '')
  // Most pages repeat their title as a heading.
  const text = (rest.includes(title) ? rest : visible).replaceAll(/<[^<>]*>/g, ' ')
  return text.replaceAll(/&(amp|lt|gt|quot|apos|nbsp|#\d{1,6}|#x[\da-fA-F]{1,5});/g, (_, name: string) => {
    return entities[name] ?? String.fromCodePoint(Number(name.replace('#', '0')))
  })
}
