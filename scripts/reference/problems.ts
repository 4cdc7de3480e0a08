// docs/reference/problems.md: the comment of each problem. The compiler knows no doc comments on the elements of an
// array, so this file reads them from the text of the source.

import { readFileSync } from 'node:fs'
import { problemNames } from '../../src/common/problem-names.ts'
import { code, page } from './markdown.ts'

const file = 'src/common/problem-names.ts'

export function problemsPage(source = readFileSync(file, 'utf8')): string {
  const declarations = source.matchAll(/\/\*\*\n((?: +\*(?: .*)?\n)+) +\*\/\n +'(.+)',/g)
  const comments = new Map([...declarations].map(([, comment, name]) => [name, comment]))
  return page(
    'Problems',
    code(file),
    'This page explains every problem that a node can report, the worst first. `raft-sidecar why` and the [alerts](metrics.md#alerts) name the entry for each current problem. Read the message of `why` first, because its advice fits the state of your cluster.',
    'Under systemd, run `raft-sidecar` as root, and add `--instance NAME` with the name of your service. If you have a `cluster.yaml`, change settings and members only there, because `cluster apply` reverts other changes. [Troubleshooting](../operate/troubleshooting.md) says what you must never do, and helps with a node that does not start. [Concepts](../concepts.md) explains the terms.',
    problemNames
      .toSorted()
      .map((name) => `[${name}](#${name})`)
      .join(',\n'),
    ...problemNames.flatMap((name) => entry(name, comments.get(name) ?? '')),
  )
}

function entry(name: string, comment: string): readonly string[] {
  const [meaning, remedy, ...more] = paragraphsOf(comment)
  if (!meaning || !remedy)
    throw new Error(`The problem ${name} lacks its meaning or remedy. Give it a comment of two paragraphs in ${file}.`)
  return [`## ${name}`, meaning, `**What to do:** ${remedy}`, ...more]
}

/** Puts each paragraph, and each item of a list, on one line. */
function paragraphsOf(comment: string): readonly string[] {
  const text = comment.replace(/^ +\* ?/gm, '').trim()
  return text.split('\n\n').map((paragraph) => paragraph.replace(/\n(?!- |\d\. ) */g, ' '))
}
