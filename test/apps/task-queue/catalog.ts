// A replicated state machine beside the queue, in two releases. It answers each file with the first path that had the
// same digest. A repeated command changes nothing, so a job that runs again does no harm.

import { defineMachine } from '../../../src/js/machine/machine.ts'

type File = { readonly digest: string; readonly path: string }

export const catalog1 = defineMachine({
  state: () => ({ originals: new Map<string, string>() }),
  commands: {
    record({ originals }, { digest, path }: File) {
      if (!originals.has(digest)) originals.set(digest, path)
      return { original: originals.get(digest) }
    },
  },
})

/** Version 2 also keeps all paths with that digest, and answers with their number. */
export const catalog2 = defineMachine({
  version: 2,
  state: () => ({ originals: new Map<string, string>(), paths: new Map<string, Set<string>>() }),
  commands: {
    record({ originals, paths }, { digest, path }: File, { version }) {
      if (!originals.has(digest)) originals.set(digest, path)
      if (version < 2) return { original: originals.get(digest) }
      paths.set(digest, (paths.get(digest) ?? new Set<string>()).add(path))
      return { original: originals.get(digest), copies: paths.get(digest)?.size }
    },
  },
  upgrades: {
    2(state) {
      state.paths = new Map([...state.originals].map(([digest, path]) => [digest, new Set([path])]))
    },
  },
})
