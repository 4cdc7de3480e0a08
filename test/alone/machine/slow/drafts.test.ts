// Drafts, the hash and snapshots together, against plain objects. `SEED=N RUNS=1` replays a failure.

import assert from 'node:assert/strict'
import { it } from 'node:test'
import { testSeed } from '../../../../scripts/harness/test-seed.ts'
import { Drafts } from '../../../../src/js/machine/drafts/drafts.ts'
import { StateHash } from '../../../../src/js/machine/hash/state-hash.ts'
import { readStateInPieces } from '../../../../src/js/machine/snapshots/piece-reader.ts'
import { readState } from '../../../../src/js/machine/snapshots/state-reader.ts'
import { writeState } from '../../../../src/js/machine/snapshots/state-writer.ts'
import { Random } from '../../../sim/world/random.ts'
import { orInSoak } from '../../../tools/variants.ts'
import { RandomCommand } from '../random-commands.ts'

const commandsPerRun = 100
const textOf = (state: object) => [...writeState(state, 'Cannot write')].join('')

function outcomeOf(work: () => void): string {
  try {
    work()
    return 'committed'
  } catch (error) {
    if (error instanceof RangeError) return 'thrown'
    if (error.path === undefined) throw error
    return 'refused'
  }
}

function compare(seed: number, counts: Record<string, number>): void {
  const random = new Random(seed, 'run')
  const hash = new StateHash(random.pick([0, 5, 48]))
  let [state, text] = [{}, '{}']
  const snapshots = []
  for (let number = 0; number < commandsPerRun; number++) {
    const [plain, drafted] = [0, 1].map(() => new RandomCommand(seed * commandsPerRun + number))
    const [clone, textBefore, hashBefore] = [readState(text), text, hash.of(state)]
    const expected = outcomeOf(() => {
      plain.run(clone)
      text = textOf(clone)
    })
    const actual = outcomeOf(() => {
      const drafts = new Drafts(state)
      drafted.run(drafts.state)
      hash.commit(drafts.review())
    })
    assert.deepEqual([actual, drafted.seen, textOf(state)], [expected, plain.seen, text])
    assert.equal(hash.of(state), new StateHash().of(readState(text)))
    // Only another order of keys may leave the hash as it was.
    if (hash.of(state) === hashBefore && text !== textBefore) assert.deepEqual(state, readState(textBefore))
    counts[actual]++
    if (random.chance(0.1)) snapshots.push({ portions: writeState(state, 'Cannot write'), text })
    if (random.chance(0.05)) state = readStateInPieces(Buffer.from(text), random.below(100))
  }
  for (const snapshot of snapshots) assert.equal([...snapshot.portions].join(''), snapshot.text)
}

it('random commands act on drafts as on a clone, update the hash, and change no snapshot that has begun', () => {
  const first = Number(process.env.SEED ?? testSeed)
  const runs = Number(process.env.RUNS ?? orInSoak(25, 80))
  const counts = { committed: 0, thrown: 0, refused: 0 }
  for (let seed = first; seed < first + runs; seed++) {
    try {
      compare(seed, counts)
    } catch (cause) {
      throw new Error(`SEED=${seed}: ${cause.message}`, { cause })
    }
  }
  for (const count of Object.values(counts)) assert.ok(count > 2 * runs, JSON.stringify(counts))
})
