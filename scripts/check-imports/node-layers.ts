// The order of the folders in src/server/node/. A file imports only from its own folder and from earlier ones.
// That holds for types too.

import { linesWith } from './source.ts'

/** Two folders in one list are side by side, and neither imports the other. */
const layers = [
  ['shared'],
  // The log and its members
  ['reads'],
  ['members'],
  ['disk'],
  ['writes'],
  ['standby', 'applying'],
  // What is built on the log
  ['application', 'services'],
  ['status'],
  ['wiring'],
]

/** Both are paths from the root of the project. Returns the broken rule, or null. */
export function checkNodeLayers(file: string, target: string): string | null {
  const [from, to] = [folderOf(file), folderOf(target)]
  if (from === null || from === to) return null
  if (rankOf(from) === -1) return `node/${from}/ is not in scripts/check-imports/node-layers.ts: add it`
  if (target.startsWith('src/server/store/jobs/') && !['shared', 'services', 'status'].includes(from))
    return `node/${from}/ knows no job: put this code into node/services/`
  if (to === null || rankOf(to) < rankOf(from)) return null
  return `node/${from}/ may not import node/${to}/: declare a small interface, and let node/wiring/ pass the part in`
}

/** Code that some files of the node must not contain. */
const forbidden = [
  {
    files: /^src\/server\/node\/(?!wiring\/|node\.ts|shared\/core\.ts)/,
    code: /: Core\b|Pick<\s*Core,[^>]*'options'|Core\['options'\]|: NodeOptions\b/g,
    rule: 'a part gets only what it uses: write CoreWith<…>',
  },
  {
    files: /^src\/server\/node\/(reads\/|writes\/|disk\/|shared\/core\.ts)/,
    code: /finding|repair|setAside|\binstanceOf\(|gate\.instance|application\.instances/gi,
    rule: 'this file knows no findings or repairs: ask node/shared/gate.ts',
  },
]

export function checkNodeCode(file: string, source: string): readonly { line: number; rule: string }[] {
  return forbidden
    .filter(({ files }) => files.test(file))
    .flatMap(({ code, rule }) => linesWith(source, code, 'code').map(({ line }) => ({ line, rule })))
}

function rankOf(folder: string): number {
  return layers.findIndex((layer) => layer.includes(folder))
}

/** The files beside the folders declare the node's boundaries, except node.ts. Null outside src/server/node/. */
function folderOf(path: string): string | null {
  if (!path.startsWith('src/server/node/')) return null
  if (path === 'src/server/node/node.ts') return 'wiring'
  const [, , , folder = '', file] = path.split('/')
  return file === undefined ? 'shared' : folder
}
