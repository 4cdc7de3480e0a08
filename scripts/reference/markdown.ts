// The pieces of Markdown that the pages share. No output depends on the locale of the machine.

/** Joins the blocks of a page, below its title and the line that names its sources. */
export function page(title: string, sources: string, ...blocks: readonly string[]): string {
  const notice = `_This page is generated from ${sources}. To change it, edit the source and run \`npm run fix\`._`
  return `${[`# ${title}`, notice, ...blocks].filter((block) => block !== '').join('\n\n')}\n`
}

export function table(head: readonly string[], rows: readonly (readonly string[])[]): string {
  const line = (cells: readonly string[]) => `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |`
  return [line(head), `|${'---|'.repeat(head.length)}`, ...rows.map(line)].join('\n')
}

export function code(text: string): string {
  return `\`${text}\``
}

/** A link to a heading, by default on the same page. */
export function link(heading: string, file = ''): string {
  const anchor = heading.toLowerCase().replace(/[^\w -]/g, '')
  return `[${heading}](${file}#${anchor.replaceAll(' ', '-')})`
}

export function textBlock(text: string): string {
  return `\`\`\`text\n${text}\n\`\`\``
}

/** Turns a help text into sentences. A terminal has them in lower case, with semicolons between them. */
export function sentence(text: string): string {
  return text
    .replace(/; (?=[a-z`-])(?!or |otherwise )/g, '. ')
    .replaceAll('. none ', '. `none` ')
    .replace(/(?<=^|\. )[a-z]+\b(?![A-Z_:-])/g, capitalized)
    .replace(/(?<!\.)$/, '.')
}

function capitalized(word: string): string {
  return word.charAt(0).toUpperCase() + word.slice(1)
}

/** Marks flags and the names of variables as code, in a text that was written for a terminal. */
export function withCode(text: string): string {
  return text.replace(
    /`[^`]*`|(?<![\w@/-])(--[a-z][a-z-]*\b|\$?[A-Z]+(?:_[A-Z]+)+\b|-(?= is standard))/g,
    (all, name) => (name ? code(name) : all),
  )
}

export function number(value: number): string {
  return String(value).replace(/\B(?=(\d{3})+$)/g, ',')
}
