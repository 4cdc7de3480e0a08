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
  /** The times from a backup to the end of its restore. Writes in them may fail or be lost. */
  readonly #excused: { readonly fromMs: number; readonly toMs: number }[] = []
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
      return all.filter(({ atMs }) => this.#excused.every(({ fromMs, toMs }) => atMs < fromMs || atMs > toMs))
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

  /** Each node waits, and no write has succeeded since `lostMs`. Returns the advice of the first node. */
  async checkNoCluster(nodes: number, reason: RegExp, lostMs: number): Promise<string> {
    const { cli, clientLog } = this.#access
    const refusalOf = (node: number, words: string) => cli(node, words).then((output) => assert.fail(output), String)
    for (let node = 0; node < nodes; node++)
      await untilPasses(async () => {
        const refusal = await refusalOf(node, 'status')
        assert.match(refusal, reason)
        assert.equal(refusal.match(/it only joins an existing|it has no cluster either/g)?.length, nodes - 1, refusal)
      })
    for (let node = 0; node < nodes; node++)
      assert.match(await refusalOf(node, 'set price empty --timeout 5s'), /has no cluster yet/)
    assert.deepEqual(
      linesOfClient(await clientLog()).filter(({ key, atMs }) => key && atMs > lostMs),
      [],
    )
    return await refusalOf(0, 'status')
  }

  /** The restore must bring back every write before the backup, undo one after it, and pause a queue. */
  async checkRestore(voters: number, backUp: () => Promise<unknown>, restore: () => Promise<unknown>): Promise<void> {
    const { cli } = this.#access
    await cli(0, 'set price right')
    await cli(0, 'queue mails --attempts 3')
    const fromMs = Date.now()
    await backUp()
    await cli(0, 'set price wrong')
    await restore()
    await this.awaitVoters(voters)
    this.#excused.push({ fromMs, toMs: Date.now() })
    const nodes = Array.from({ length: voters }, (_, node) => node)
    for (const node of nodes) assert.equal(await cli(node, 'get price --timeout 60s'), '"right"')
    assert.match(await cli(0, 'resume'), /mails/)
    assert.match(await cli(0, 'resume --all'), /^Resumed/)
    await this.checkWrites(nodes)
  }
}
