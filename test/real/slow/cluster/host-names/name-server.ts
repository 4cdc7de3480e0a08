// A name server for a scene, and the system's settings that lead to it. It needs the scene's own namespaces.

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

/** The IPv4 addresses of a name, or the way in which the server fails for it. */
type Entry = readonly string[] | 'silent' | 'failing'

const headerBytes = 12
const ipv4Type = 1
const [serverFailure, noSuchName] = [2, 3]

export async function startNameServer() {
  assert.equal(process.pid, 1, 'Run this scene through host-names.test.ts, which gives it namespaces')
  const directory = mkdtempSync(join(tmpdir(), 'name-server-'))
  const files = {
    'resolv.conf': 'nameserver 127.0.0.1\noptions timeout:6 attempts:1\n',
    hosts: '127.0.0.1 localhost\n',
  }
  for (const [name, content] of Object.entries(files)) {
    writeFileSync(join(directory, name), content)
    execFileSync('mount', ['--bind', join(directory, name), `/etc/${name}`])
  }
  process.on('exit', () => rmSync(directory, { recursive: true }))
  execFileSync('ip', ['link', 'set', 'lo', 'up'])

  const names = new Map<string, Entry>()
  /** The name in each question for IPv4 addresses. */
  const asked: string[] = []
  const socket = createSocket('udp4', (query, sender) => {
    const labels: string[] = []
    let at = headerBytes
    for (; query.readUInt8(at) > 0; at += query.readUInt8(at) + 1)
      labels.push(query.toString('latin1', at + 1, at + 1 + query.readUInt8(at)))
    const isForIpv4 = query.readUInt16BE(at + 1) === ipv4Type
    const entry = names.get(labels.join('.'))
    if (isForIpv4) asked.push(labels.join('.'))
    if (entry === 'silent') return
    const addresses = isForIpv4 && typeof entry === 'object' ? entry : []
    const code = entry === undefined ? noSuchName : entry === 'failing' ? serverFailure : 0
    const header = [...query.subarray(0, 2), 0x81, 0x80 + code, 0, 1, 0, addresses.length, 0, 0, 0, 0]
    // Each record points to the name in the question, and may not be cached.
    const record = (address: string) => [
      0xc0,
      headerBytes,
      0,
      1,
      0,
      1,
      0,
      0,
      0,
      0,
      0,
      4,
      ...address.split('.').map(Number),
    ]
    const answer = [...header, ...query.subarray(headerBytes, at + 5), ...addresses.flatMap(record)]
    socket.send(Buffer.from(answer), sender.port, sender.address)
  })
  await once(socket.bind(53, '127.0.0.1').unref(), 'listening')
  return { names, asked }
}
