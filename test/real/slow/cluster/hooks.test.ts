// Applications beside a real cluster reject commands, and hear which node leads. Either every node skips a rejected
// command or none does, and no node stops.

import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { until } from '../../../../scripts/harness/until.ts'
import { command } from '../../../tools/cluster/command.ts'
import {
  assertWhole,
  type HookedCluster,
  type HookedNode,
  type News,
  type Refused,
  startHooked,
} from '../../../tools/cluster/hooked-application.ts'
import { becomesNotReady, failureOf } from '../../../tools/cluster/refusals.ts'

const everyone: Refused = { refusedBy: ['n1', 'n2', 'n3'] }

const rejects = /^\[-\]application failed: The application rejects command \d+, .*no such account/

let cluster: HookedCluster

before(async () => {
  cluster = await startHooked()
})
after(() => cluster.close())

/** Proposes a command, and returns its index as soon as it is committed. */
async function committed({ client }: HookedNode, value: unknown): Promise<number> {
  return (await client.propose(value, { wait: 'committed' })).index
}

describe('a command that applications reject', () => {
  it('stops delivery on every node, while commits continue, until `raft-sidecar skip` on one node skips it everywhere', async () => {
    const [n1, n2, n3] = cluster.nodes
    const { index: applied } = await n1.client.propose('before')
    const waiting = failureOf(n1.client.propose(everyone, { key: 'poison', timeoutMs: 60_000 }))
    const stopped = await Promise.all(cluster.nodes.map(({ sidecar }) => becomesNotReady(sidecar, rejects)))
    const pending = await failureOf(n2.client.propose(everyone, { key: 'poison', timeoutMs: 2_000 }))
    assert.deepEqual([pending.code, pending.outcome, pending.status], ['apply-pending', 'committed', 504])
    const index = pending.committed?.index ?? 0
    for (const why of stopped) assert.ok(why.includes(`command ${index}, `), why)
    assert.match((await n1.client.status()).diagnosis, new RegExp(`\`raft-sidecar skip ${index}\``))
    for (const node of cluster.nodes) await committed(node, `meanwhile at ${node.id}`)
    for (const { application } of cluster.nodes) assert.deepEqual(values(application.effects), ['before'])

    const other = await command(n3.sidecar, 'skip', String(applied), '--json')
    assert.equal(other.exitCode, 1, 'a command that was applied must not be skipped')
    assert.match(other.error, /"already-applied"/)
    const { exitCode, error } = await command(n3.sidecar, 'skip', String(index))
    assert.equal(exitCode, 0, error)
    await assertWhole(cluster)
    const kept = ['before', 'meanwhile at n1', 'meanwhile at n2', 'meanwhile at n3']
    assert.deepEqual(values(n1.application.effects), kept)

    assert.deepEqual(outcomeOf(await waiting), ['command-skipped', 'not_applied', 422])
    for (const { client, sidecar } of cluster.nodes) {
      const repeated = await failureOf(client.propose(everyone, { key: 'poison' }))
      assert.deepEqual(outcomeOf(repeated), ['command-skipped', 'not_applied', 422])
      const page = await fetch(`${sidecar.apiUrl}/v1/commands?after=${index - 1}`)
      const { commands } = (await page.json()) as { commands: { index: number; command: unknown; skipped?: boolean }[] }
      assert.deepEqual(
        commands.slice(0, 2).map((logged) => [logged.command, logged.skipped]),
        [
          [everyone, true],
          ['meanwhile at n1', undefined],
        ],
      )
    }
  })

  it('stays skipped after a kill, even when the application is rebuilt by a release that would accept it', async () => {
    const [n1, n2] = cluster.nodes
    const index = await committed(n1, everyone)
    await becomesNotReady(n1.sidecar, rejects)
    // More bytes than one read of the log returns.
    for (let parts = 0; parts < 3; parts++) await committed(n1, 'x'.repeat(500_000))
    await n1.client.skip(index)
    await n1.client.propose('after the skip')
    n2.application.refusesAnything = false
    await cluster.processes.kill(n2.id)
    n2.application.forget()
    cluster.processes.start(n2.id)
    await assertWhole(cluster)
    assert.equal(values(n2.application.effects).at(-1), 'after the skip')
    assert.ok(!n2.application.effects.some((effect) => effect.index === index))
    n2.application.refusesAnything = true
  })

  it('needs a forced skip after its result was answered, although that application and its node have restarted', async () => {
    const [n1, n2] = cluster.nodes
    n1.application.refusesAnything = false
    const { index } = await n1.client.propose(everyone)
    // An orderly stop saves the position. A kill within a second of the command could come before that save.
    await cluster.restartSidecars([n1.id], 'SIGTERM')
    n1.application.refusesAnything = true
    n1.application.forget()
    await becomesNotReady(n1.sidecar, rejects)
    await cluster.restartSidecars([n1.id])
    const { exitCode, error } = await command(n2.sidecar, 'skip', String(index), '--timeout', '30s')
    assert.equal(exitCode, 1, error)
    assert.match(error, /the application of n1 has applied it\. That also counts if the application has lost its state/)
    const { repair } = await n2.client.skip(index, { force: true, timeoutMs: 30_000 })
    assert.match(repair ?? '', /has lost its state since then needs no restart/)
    await n1.client.propose('after the forced skip')
    await assertWhole(cluster)
  })

  it('is not skipped after a majority of applications has applied it, and every node continues', async () => {
    const [n1, n2, n3] = cluster.nodes
    const { index } = await n1.client.propose({ refusedBy: [n3.id] } satisfies Refused)
    await becomesNotReady(n3.sidecar, rejects)
    await n2.client.barrier()
    const { exitCode, error } = await command(n3.sidecar, 'skip', String(index), '--timeout', '30s')
    assert.equal(exitCode, 1, error)
    assert.match(error, /the application of n1, n2 has applied it/)
    assert.deepEqual(cluster.processes.surprises, [])
    await n1.client.propose('the majority continues')

    const skipped = await n3.client.skip(index, { force: true, timeoutMs: 30_000 })
    assert.deepEqual(skipped.applications, { n1: 'applied', n2: 'applied', n3: 'rejected' })
    assert.match(
      skipped.repair ?? '',
      /^The application of n1, n2 has applied command \d+\. .* Restart any other with empty state/,
    )
    for (const { application } of [n1, n2]) application.forget()
    for (const { id, application } of cluster.nodes) {
      await until(
        `${id} to have the state without the command`,
        () => values(application.effects).at(-1) === 'the majority continues',
      )
    }
    await assertWhole(cluster)
    assert.ok(!n1.application.effects.some((effect) => effect.index === index))
    assert.deepEqual(cluster.processes.surprises, [])
  })
})

describe('a leader whose application does not work', () => {
  it('keeps leadership while every application rejects the same command, and gives it away when only its own hangs', async () => {
    // Each node hands leadership over at most once a minute, and a restart resets that limit.
    await cluster.restartSidecars(cluster.ids)
    // The tests above may have moved leadership, because only one application rejected their commands.
    for (const { sidecar } of cluster.nodes) sidecar.log = []
    const given = () => cluster.nodes.filter(({ sidecar }) => / does not work, and that of /.test(sidecar.log.join('')))
    const index = await committed(cluster.nodes[0], everyone)
    await until('the command to be rejected for longer than leadership waits', async () => {
      const { problems } = await (await cluster.leader()).client.status()
      const since = problems.find(({ name, member }) => name === 'command-rejected' && member === null)?.since
      return since !== undefined && Date.now() - Date.parse(since) > 4000 ? true : null
    })
    assert.deepEqual(given(), [])
    assert.equal((await command(cluster.nodes[0].sidecar, 'skip', String(index))).exitCode, 0)
    await assertWhole(cluster)

    const [leader] = await cluster.ranked()
    const release = leader.application.hold()
    await committed(leader, 'the application of the leader hangs')
    const next = await until('another node to lead', async () => {
      const [first] = await cluster.ranked()
      return first === leader ? null : first
    })
    assert.equal((await fetch(`${leader.sidecar.apiUrl}/health/leader`)).status, 503)
    await next.client.propose('answered by the next leader')
    release()
    await assertWhole(cluster)
  })
})

describe('the leadership hook', () => {
  it('sends `acquired` to a slow application only after it has caught up, and `lost` and `changed` to the others', async () => {
    const [leader, next, third] = await cluster.ranked()
    const first = await hears(leader, 0, 'acquired', leader.id)
    await Promise.all([next, third].map((node) => hears(node, 0, 'changed', leader.id)))
    const release = next.application.hold()
    // If another application worked, leadership would move there after three seconds.
    const releaseOthers = [leader, third].map(({ application }) => application.hold())
    const last = Math.max(...(await Promise.all([1, 2, 3].map((number) => committed(leader, { number })))))

    const since = cluster.nodes.map(({ application }) => application.news.length)
    const sinceOf = (node: HookedNode) => since[cluster.nodes.indexOf(node)] ?? 0
    const { exitCode, out, error } = await command(leader.sidecar, 'transfer', next.id)
    assert.equal(exitCode, 0, error)
    assert.match(out, new RegExp(`^${next.id} leads in term`))
    const lost = await hears(leader, sinceOf(leader), 'lost')
    await hears(third, sinceOf(third), 'changed', next.id)
    // The new leader commits, but its application has not caught up yet.
    const { index } = await third.client.propose('under the next leader', { wait: 'committed' })
    await until(`${next.id} to commit under its own lead`, async () => {
      const { role, holdsQuorum, commitIndex } = await next.client.status()
      return role === 'leader' && holdsQuorum && commitIndex >= index ? true : null
    })
    const told = () => next.application.news.slice(sinceOf(next)).map(({ event }) => event)
    assert.ok(next.application.position < last && !told().includes('acquired'), told().join())

    release()
    const acquired = await hears(next, sinceOf(next), 'acquired', next.id)
    for (const releaseOther of releaseOthers) releaseOther()
    assert.ok(acquired.position >= last, `acquired at position ${acquired.position}, but ${last} was committed before`)
    assert.notEqual(lost.leader, leader.id)
    assert.deepEqual([acquired.fencingToken, first.fencingToken], [acquired.term, first.term])
    assert.ok(acquired.fencingToken > first.fencingToken)
  })

  it('sends `acquired` to the next leader after a kill, `lost` to the killed node after its restart, and `lost` before a stop', async () => {
    const [killed, ...rest] = await cluster.ranked()
    await hears(killed, 0, 'acquired', killed.id)
    const since = new Map(cluster.nodes.map(({ id, application }) => [id, application.news.length]))
    await cluster.processes.kill(killed.id)
    const next = await cluster.leader()
    const [third] = rest.filter((node) => node !== next)
    assert(third !== undefined)
    await hears(next, since.get(next.id) ?? 0, 'acquired', next.id)
    await hears(third, since.get(third.id) ?? 0, 'changed', next.id)
    cluster.processes.start(killed.id)
    await hears(killed, since.get(killed.id) ?? 0, 'lost')
    await hears(killed, since.get(killed.id) ?? 0, 'changed', next.id)

    await cluster.processes.kill(next.id, 'SIGTERM')
    const told = next.application.news.map(({ event }) => event)
    assert.ok(
      told.lastIndexOf('lost') > told.lastIndexOf('acquired'),
      'the application must receive `lost` before its sidecar stops',
    )
    cluster.processes.start(next.id)
    await assertWhole(cluster)
  })

  it('gives every leader its own fencing token, which never decreases', () => {
    const tokens = new Map<number, string>()
    for (const { id, application } of cluster.nodes) {
      const seen = application.news.map(({ fencingToken }) => fencingToken)
      assert.deepEqual(
        seen,
        [...seen].sort((a, b) => a - b),
        `the token decreased for ${id}`,
      )
      for (const { event, leader, fencingToken } of application.news) {
        if (event !== 'acquired') continue
        assert.equal(leader, id)
        assert.equal(tokens.get(fencingToken) ?? id, id, `two leaders have the token ${fencingToken}`)
        tokens.set(fencingToken, id)
      }
    }
    assert.ok(tokens.size >= 3)
  })
})

/** Waits for the first event of this kind after the first `since` events. */
async function hears({ id, application }: HookedNode, since: number, event: News['event'], leader?: string) {
  const isIt = (news: News) => news.event === event && (leader === undefined || news.leader === leader)
  return await until(`the application of ${id} to receive ${event}, ${leader}`, async () => {
    return application.news.slice(since).find(isIt) ?? null
  })
}

function values(effects: readonly { readonly command: unknown }[]): unknown[] {
  return effects.map(({ command: value }) => value)
}

function outcomeOf({ code, outcome, status }: Awaited<ReturnType<typeof failureOf>>): unknown[] {
  return [code, outcome, status]
}
