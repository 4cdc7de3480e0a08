// Runs the example for PHP of docs/webhooks/databases.md under real nginx and PHP-FPM, beside real sidecars.

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { rename, rm } from 'node:fs/promises'
import { describe, it, type TestContext } from 'node:test'
import { promisify } from 'node:util'
import { sidecarProgram } from '../../../../../scripts/build/compile.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { nextSecret, RecipeCluster, secret } from '../../../../tools/apps/recipes/recipe-cluster.ts'
import { signedHeaders } from '../../../../tools/apps/signed-headers.ts'
import { examplesOf } from '../../../../tools/cluster/manual-examples.ts'
import { soakTest } from '../../../../tools/variants.ts'
import { PhpSite, token, whyNoPhp } from './php-site.ts'

async function startOne(t: TestContext) {
  const cluster = await RecipeCluster.start(t, 1, null)
  const site = await PhpSite.start(t, cluster.processes.get('n1'))
  assert.deepEqual(await cluster.resultOf(null), { error: 'invalid' })
  return { cluster, site }
}

/** The id of the note, or null if the user must repeat the request. The text is also the idempotency key. */
async function addNote({ url }: PhpSite, text: string): Promise<number | null> {
  const request = { method: 'POST', headers: { 'idempotency-key': text }, body: new URLSearchParams({ text }) }
  const response = await fetch(url, request).catch(() => null)
  const body = await response?.text().catch(() => undefined)
  // nginx closes the connection when a killed worker leaves half an answer.
  if (response === null || body === undefined) return null
  // PHP fails when its script vanishes during a request. The test checks the log for any other fatal error.
  if (response.status === 500 && body === '') return null
  assert.ok([200, 404, 502, 503, 504].includes(response.status), `${response.status} ${body}`)
  assert.doesNotMatch(body, /result-unknown/)
  return response.ok ? JSON.parse(body).id : null
}

describe('the recipe for PHP', { skip: whyNoPhp() }, () => {
  it('passes check-hooks, also with the two secrets of a rotation', async (t) => {
    const [one, other] = [await PhpSite.start(t, null), await PhpSite.start(t, null, `${nextSecret} ${secret}`)]
    const options = ['--secret', secret, '--command', '{"text":"note {n}"}', '--timeout-ms', '60000']
    const args = [sidecarProgram, 'check-hooks', one.hooksUrl, '--peer', other.hooksUrl, ...options]
    const { stdout } = await promisify(execFile)(process.execPath, args).catch((error) =>
      assert.fail(error.stdout + error.stderr),
    )
    const lines = stdout.trim().split('\n').slice(1, -1)
    assert.match(lines.filter((line) => !line.startsWith('ok ')).join('\n'), /^skipped +leadership: .*$/)
    for (const name of ['overlap', 'snapshot-end']) assert.match(stdout, new RegExp(`^ok +${name}: [^(\n]*$`, 'm'))
  })

  it('serves no hook until its secret is filled in', async (t) => {
    const { hooksUrl } = await PhpSite.start(t, null, 'YOUR-SECRET')
    const response = await fetch(`${hooksUrl}/snapshot`, { method: 'POST' })
    assert.equal(response.status, 500)
    assert.match(await response.text(), /set APP_SECRET/)
  })

  it('sends its token, adds a repeated note once, and has no hook on its public port', async (t) => {
    const { cluster, site } = await startOne(t)
    const node = cluster.processes.get('n1')
    await cluster.processes.kill('n1')
    assert.equal((await fetch(site.url)).status, 503)
    node.env = { ...node.env, API_TOKEN: token }
    cluster.processes.start('n1')
    await until('the site to serve', async () => (await fetch(site.url, { method: 'HEAD' })).ok)

    const example = examplesOf('docs/webhooks/databases.md').find(({ testedBy }) => testedBy?.endsWith('/php.test.ts'))
    const code = example?.code.replaceAll('http://localhost', site.url) ?? assert.fail('No commands for PHP')
    for (const _ of [1, 2]) assert.equal(await cluster.runShell(code), example?.output)
    for (const path of ['/raft/position', '//raft/position', '/hooks.php', '/hooks.php/raft/position'])
      assert.deepEqual(await (await fetch(site.url + path)).json(), [{ id: 1, text: 'hello' }], path)
  })

  it('applies JSON that PHP cannot decode by default', async (t) => {
    const { cluster, site } = await startOne(t)
    async function propose(body: string): Promise<unknown> {
      const url = `${cluster.processes.get('n1').apiUrl}/v1/commands?timeout=60s`
      const response = await fetch(url, { method: 'POST', headers: { 'content-type': 'application/json' }, body })
      return Object(await response.json()).result
    }
    const deepest = '['.repeat(499) + ']'.repeat(499)
    for (const body of ['{"\\u0000":1e400}', '{"text":"\\u0000"}', `[${Array(1040).fill(deepest)}]`])
      assert.deepEqual(await propose(body), { error: 'invalid' })
    const texts = String.raw`a\ud83d \uDE00b \ud83d\ude00 \ud83d\uD83D\uDE00\ude00 \\ud83d\ude00 \\\ud83d`.split(' ')
    for (const text of texts) await propose(`{"text":"${text}"}`)
    const expected = texts.map((text, at) => [at + 1, Buffer.from(JSON.parse(`"${text}"`)).toString()])
    assert.deepEqual(site.notes(), expected)
  })

  it('refuses a snapshot that is not as long as raft-length says', async (t) => {
    const { cluster, site } = await startOne(t)
    await cluster.resultOf({ text: 'kept' })
    const headers = { 'raft-position': '99', 'raft-length': '5', ...signedHeaders('restore-99', '99', secret) }
    for (const body of ['', 'stat', 'states']) {
      const response = await fetch(`${site.hooksUrl}/snapshot`, { method: 'PUT', headers, body })
      const error = `${body.length} bytes have arrived, but raft-length is 5`
      assert.deepEqual([response.status, await response.json()], [400, { error }])
    }
    assert.deepEqual(await cluster.resultOf({ text: 'next' }), { id: 2 })
  })

  it('refuses the signature of another hook, and names its position after an empty batch', async (t) => {
    const { cluster, site } = await startOne(t)
    await cluster.resultOf({ text: 'kept' })
    const headers = signedHeaders('position-1', '', secret)
    const { position } = Object(await (await fetch(`${site.hooksUrl}/position`, { headers })).json())
    assert.equal((await fetch(`${site.hooksUrl}/snapshot`, { method: 'POST', headers })).status, 401)
    const body = '{"after":1,"probe":true,"commands":[]}'
    const probe = { method: 'POST', headers: signedHeaders('probe-1', body, secret), body }
    const response = await fetch(`${site.hooksUrl}/apply`, probe)
    assert.deepEqual([response.status, await response.json()], [409, { position }])
  })

  it('restores a database that exceeds the default limits of nginx and PHP', async (t) => {
    const { cluster, site } = await startOne(t)
    const text = 'x'.repeat(1024 * 1024 - 20)
    for (let id = 1; id <= 10; id++) assert.deepEqual(await cluster.resultOf({ text }), { id })
    // After a large snapshot, small writes cause no further one.
    await cluster.compact(() => cluster.raft.snapshot())
    await site.killPhp()
    for (const suffix of ['', '-wal', '-shm']) await rm(`${site.root}/var/lib/notes/notes.db${suffix}`, { force: true })
    await site.startPhp()
    assert.deepEqual(await cluster.resultOf({ text }), { id: 11 })
    assert.equal(site.notes().filter((note, at) => String(note) === `${at + 1},${text}`).length, 11)
  })

  soakTest('serves 20 users through a killed leader, a deployment, snapshots and a new machine', async (t) => {
    const cluster = await RecipeCluster.start(t, 4, null, 3)
    const { processes } = cluster
    const sites = new Map<string, PhpSite>()
    for (const node of processes.sidecars.slice(0, 3)) sites.set(node.id, await PhpSite.start(t, node))
    const acknowledged: [id: number, text: string][] = []
    const answers = new Map<PhpSite, number>()
    let isOver = false

    /** Repeats each note on the next machine until it is acknowledged. */
    async function use(user: number): Promise<void> {
      for (let turn = user; !isOver;) {
        const text = `user-${user}-${turn}`
        await until(`${text} to be acknowledged`, async () => {
          const site = [...sites.values()][turn++ % sites.size] as PhpSite
          const id = await addNote(site, text)
          if (id === null) return false
          acknowledged.push([id, text])
          answers.set(site, (answers.get(site) ?? 0) + 1)
          return true
        })
      }
    }

    async function untilServed({ except = '' } = {}): Promise<void> {
      answers.clear()
      for (const [id, site] of sites)
        if (id !== except) await until(`${id} to serve its users`, () => (answers.get(site) ?? 0) >= 20)
    }

    /** The scripts are missing for a while, and then PHP-FPM is. The node must get both the 404 and the 502. */
    async function deploy(id: string, site: PhpSite): Promise<void> {
      const since = site.log.length
      const untilLogged = (line: RegExp) => until(`${line} on ${id}`, () => line.test(site.log.slice(since)))
      const scripts = ['index', 'hooks'].map((name) => `${site.root}/srv/notes/${name}.php`)
      for (const script of scripts) await rename(script, `${script}.next`)
      await untilLogged(/primary script.* \/raft\//i)
      await site.killPhp()
      await untilLogged(/Connection refused.* \/raft\//)
      await untilServed({ except: id })
      for (const script of scripts) await rename(`${script}.next`, script)
      await site.startPhp()
      await untilServed()
    }

    async function operate(): Promise<void> {
      await untilServed()
      const leader = await processes.leader()
      await processes.kill(leader.id)
      await untilServed({ except: leader.id })
      processes.start(leader.id)
      await untilServed()
      for (const [id, site] of sites) await deploy(id, site)
      // The new machine can get the earlier notes only from a snapshot.
      await cluster.compact()
      sites.set('n4', await PhpSite.start(t, processes.start('n4')))
      await untilServed()
    }

    const operated = operate().finally(() => {
      isOver = true
    })
    const tasks = [...Array.from({ length: 20 }, (_, user) => use(user)), operated]
    // Otherwise a task could start a server after a failed test has cleaned up.
    await Promise.allSettled(tasks)
    await Promise.all(tasks)
    await cluster.assertEqualInstances()
    acknowledged.sort(([one], [other]) => one - other)
    for (const [id, site] of sites) {
      await processes.caughtUp(id)
      assert.deepEqual(site.notes(), acknowledged, id)
      assert.equal(site.log.match(/PHP Fatal error: {2}(?!Failed opening required).*/g), null)
    }
    assert.deepEqual(processes.surprises, [])
    t.diagnostic(`${acknowledged.length} notes`)
  })
})
