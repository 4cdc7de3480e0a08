// Finds the setting that a misspelt name was meant for. Most variables belong to other programs, and must not resemble
// any setting.

import { knownNames } from './settings.ts'

/**
 * Finds another case, other separators, a missing unit, and one wrong, missing, extra or swapped letter. Null when the
 * name resembles no setting.
 */
export function resembledSetting(name: string): string | null {
  for (const form of formsOf(name)) {
    const known = knownForms.get(form)
    // API_URL is not a misspelt APP_URL, because API is a word of its own.
    if (known !== undefined && (wordOf(known) === wordOf(name) || !firstWords.has(wordOf(name)))) return known
  }
  return null
}

const knownForms = new Map(knownNames.flatMap((name) => formsOf(name).map((form) => [form, name])))
const firstWords = new Set(knownNames.map(wordOf))

/** The letters of the name, and these without any one of them. Two names that differ by one mistake share a form. */
function formsOf(name: string): readonly string[] {
  const letters = name
    .toUpperCase()
    .replace(/_(?:MS|BYTES)$/, '')
    .replace(/[^A-Z0-9]/g, '')
  return [letters, ...Array.from(letters, (_, at) => letters.slice(0, at) + letters.slice(at + 1))]
}

function wordOf(name: string): string {
  return name.toUpperCase().split(/[^A-Z0-9]/)[0] ?? ''
}
