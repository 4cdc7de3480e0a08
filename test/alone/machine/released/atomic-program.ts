// An atomic program and its log, from which the library of release 0.7 has written atomic-log.jsonl. Never change the
// program.

import { crc32 } from 'node:zlib'
import { Random } from '../../../sim/world/random.ts'
import { RandomCommand } from '../random-commands.ts'

const commands = {
  any(state, seed) {
    const command = new RandomCommand(seed)
    command.run(state.any)
    return crc32(command.seen.join())
  },
  /** It looks at few rows, so that most of those that move have no draft. */
  splice({ rows }, seed) {
    const random = new Random(seed, 'splice')
    const at = () => random.below(rows.length)
    const actions = [
      () => rows.splice(at(), random.below(3), { id: seed, tags: [] }, seed),
      () => rows.splice(at(), 1),
      () => rows.splice(at(), 0, ...rows.splice(at(), 2)),
      () => rows.unshift(rows.pop()),
      () => rows.push(rows.shift()),
      () => rows[at()]?.tags?.push(seed),
      () => Reflect.set(rows, at(), { id: -seed, tags: [] }),
      // This stores a row twice, and so usually fails.
      () => random.chance(0.3) && rows.push(rows[at()]),
    ]
    return crc32(JSON.stringify(Array.from({ length: 1 + random.below(5) }, () => random.pick(actions)())))
  },
}

export const program = {
  atomic: true,
  state: () => ({ any: {}, rows: Array.from({ length: 60 }, (_, id) => ({ id, tags: [] })) }),
  commands,
}
