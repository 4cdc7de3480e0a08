// Keeps one meaning for each name that src/ exports, so that a search or an automatic import finds the right one.

import type { Violation } from './rules.ts'

/** Two files may export each of these names. */
const sharedNames = [
  // The same thing in the server and in the client library.
  ...['BackupReport', 'Channel', 'CompactedError', 'Condition', 'Duration', 'Erasure', 'Job', 'JobFilter'],
  ...['JobSettings', 'JobState', 'LoggedCommand', 'Queue', 'QueueSettings', 'Refusal', 'Schedule', 'Session'],
  ...['Transaction', 'TransactionChange'],
  // Two libraries have released these names.
  ...['ReadOptions', 'SidecarOptions', 'WatchOptions'],
]

/** A re-export declares nothing, so it does not count. */
const declaration = /^export (?:(?:abstract|async|declare) )*(?:class|const|function\*?|interface|let|type) ([\w$]+)/

/** One file may export a name twice, such as a schema and its type. */
export function checkExportedNames(
  sources: readonly { readonly path: string; readonly source: string }[],
): readonly Violation[] {
  const violations: Violation[] = []
  const filesByName = new Map<string, readonly string[]>()
  for (const { path, source } of sources.filter(({ path }) => path.startsWith('src/'))) {
    for (const [index, text] of source.split('\n').entries()) {
      const name = declaration.exec(text)?.[1]
      if (name === undefined) continue
      const files = filesByName.get(name) ?? []
      if (files.includes(path)) continue
      filesByName.set(name, [...files, path])
      if (files.length < (sharedNames.includes(name) ? 2 : 1)) continue
      const rule = `${name} is also exported by ${files.join(' and ')}: choose a more specific name`
      violations.push({ file: path, line: index + 1, rule })
    }
  }
  return violations
}
