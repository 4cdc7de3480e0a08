// A Service of Kubernetes binds each connection to one Pod. If that Pod has just ended, the connection never gets an
// answer, although a new connection would. A worker that waits for it loses its session, and with that its jobs.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { temporaryDirectory } from '../../../tools/apps/temporary-directory.ts'
import { go, pythons, typescript } from '../../../tools/languages/languages.ts'
import { Driver } from '../../../tools/languages/protocol.ts'
import { namespaces, needs } from '../../faults/site/needs.ts'

process.env.PATH += ':/usr/sbin:/sbin'

/** Like kube-proxy, these rules choose at the first packet. The first $LOST connections lead nowhere. */
const rules = `table ip service {
  chain choose { type nat hook output priority -100; tcp dport 4001 numgen inc mod 1000 < $LOST dnat to 127.0.0.1:9; }
  chain ended { type filter hook input priority 0; tcp dport 9 drop; }
}`
const newPod = `net.createServer((socket) => socket.pipe(process.stderr, { end: false }))
  .listen(4001, '127.0.0.1', () => console.error('listening'))`
const script = `ip link set lo up; echo "${rules}" | nft --file -; "$0" --eval "${newPod}" & exec "$@"`

for (const language of [typescript, ...pythons, go]) {
  const skip = language.whyNot() || needs.nftables()
  test(`a worker in ${language.name} replaces unanswered connections before its call fails`, { skip }, async (t) => {
    const program = await language.prepare(await temporaryDirectory(t))
    const command = ['unshare', ...namespaces, 'sh', '-ec', script, process.execPath, ...program] as const
    // The client for JavaScript first asks for a channel, on a connection of its own.
    const driver = new Driver(command, { ...language.env, LOST: language === typescript ? '4' : '3' })
    t.after(() => driver.signal('SIGKILL'))
    await driver.until('the new Pod', () => driver.output.includes('listening'))
    await driver.call('connect', { url: 'http://127.0.0.1:4001' })
    driver.begin('work', { queue: 'mails' })
    await driver.until('the request for a session', () => driver.output.includes('POST /v1/sessions'))
    assert.deepEqual(driver.reports, [])
  })
}
