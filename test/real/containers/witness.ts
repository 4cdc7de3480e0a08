// Compares a cluster in containers with what its client has printed (application.cjs).

import assert from 'node:assert/strict'
import type { Status } from '../../../src/js/client/client.ts'
import { untilPasses } from './operator.ts'

interface Line {
  readonly atMs: number
  readonly key?: string
  readonly tookMs?: number
  readonly attempt?: number
  readonly failure?: string
}

interface Access {
  /** Runs `raft-sidecar` with these words in the container of a node. The nodes count from 0. */
  cli(node: number, words: string): Promise<string>
  clientLog(): Promise<string>
}

export function linesOfClient(log: string): readonly Line[] {
  return (log.match(/^\{.*\}$/gm) ?? []).map((line) => JSON.parse(line))
}

export class ContainerWitness {
  readonly #access: Access
  /** The time from a backup to the end of its restore. Writes in it may fail or be lost. */
  #excused = { fromMs: 0, toMs: 0 }
  #checkedMs = 0

  constructor(access: Access) {
    this.#access = access
  }

  async status(node = 0): Promise<Status> {
    return JSON.parse(await this.#access.cli(node, 'status --json'))
  }

  async awaitVoters(count: number): Promise<void> {
    await untilPasses(async () => {
      const { members, problems } = await this.status()
      const states = members.map(({ role, reachable }) => `${role} ${reachable}`)
      assert.deepEqual(states, Array(count).fill('voter true'), JSON.stringify(problems))
    })
  }

  /** Waits for a new write. No write may have failed, and each of these nodes must have all of them. */
  async checkWrites(nodes = [0, 1, 2]): Promise<void> {
    const nowMs = Date.now()
    const lines = await untilPasses(async () => {
      const all = linesOfClient(await this.#access.clientLog())
      assert.ok(Number(all.findLast(({ key }) => key)?.atMs) > nowMs, 'the client writes')
      return all.filter(({ atMs }) => atMs < this.#excused.fromMs || atMs > this.#excused.toMs)
    })
    assert.deepEqual(
      lines.filter(({ failure }) => failure),
      [],
    )
    for (const node of nodes) {
      const keys = new Set((await this.#access.cli(node, 'list client/ --timeout 60s')).match(/^\S+/gm))
      assert.deepEqual(
        lines.filter(({ key = '' }) => !keys.has(key)),
        [],
        `node ${node} has lost no write`,
      )
    }
    const recent = lines.filter(({ atMs }) => atMs > this.#checkedMs)
    const longestMs = recent.reduce((longest, { tookMs = 0 }) => Math.max(longest, tookMs), 0)
    console.log(`  ${recent.length} more writes, of which the slowest took ${longestMs} ms`)
    this.#checkedMs = nowMs
  }

  /** The restore must bring back every write before the backup, and undo one after it. */
  async checkRestore(voters: number, backUp: () => Promise<unknown>, restore: () => Promise<unknown>): Promise<void> {
    const { cli } = this.#access
    await cli(0, 'set price right')
    const fromMs = this.#excused.fromMs || Date.now()
    await backUp()
    await cli(0, 'set price wrong')
    await restore()
    await this.awaitVoters(voters)
    this.#excused = { fromMs, toMs: Date.now() }
    const nodes = Array.from({ length: voters }, (_, node) => node)
    for (const node of nodes) assert.equal(await cli(node, 'get price --timeout 60s'), '"right"')
    await this.checkWrites(nodes)
  }
}
