// The files that the Finder leaves behind, and the rules of macOS for ports.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdir, readdir, writeFile } from 'node:fs/promises'
import { type AddressInfo, createServer, Server } from 'node:net'
import { test } from 'node:test'
import { keptPeerPorts } from '../../../../src/cli/dev/kept-data.ts'
import { listenError } from '../../../../src/cli/dev/ports.ts'
import { loadDirectoryConfig } from '../../../../src/server/config/config.ts'
import { runAt } from '../../../tools/cli/command-line.ts'
import { pretendPlatform } from '../../../tools/platform.ts'
import { encodeSnapshot, snapshotMetadata, temporaryDirectory } from '../../../tools/storage/storage-kit.ts'

async function showInFinder(directory: string): Promise<void> {
  await mkdir(directory, { recursive: true })
  for (const name of ['.DS_Store', '._metafile']) await writeFile(`${directory}/${name}`, 'Bud1')
}

test('dev keeps its data in a folder that the Finder has shown, but not beside other files', async (t) => {
  const parent = await temporaryDirectory(t)
  await showInFinder(`${parent}/shown`)
  assert.equal((await keptPeerPorts(`${parent}/shown`, 3)).length, 3)
  await assert.rejects(keptPeerPorts(parent, 3), /files that are not from dev/)
})

test("a restore and a rollback ignore the Finder's files, and leave no old directory that holds only those", async (t) => {
  const parent = await temporaryDirectory(t)
  const [backups, dataDir] = [`${parent}/backups`, `${parent}/data`]
  for (const directory of [backups, dataDir]) await showInFinder(directory)
  const store = 'raft-sidecar-store 1 {"clusterTimeMs":2040,"maxKeys":250000,"version":0}\nend 1\n'
  await writeFile(`${backups}/a.snapshot`, encodeSnapshot(snapshotMetadata(40, 7), [], 'c', [Buffer.from(store)]).bytes)
  const env = { NODE_ID: 'n1', CLUSTER: 'c', MEMBERS: 'n1=127.0.0.1:4000', DATA_DIR: dataDir }
  async function run(...args: string[]): Promise<void> {
    const { exitCode, stdout, stderr } = await runAt('', args, {
      directoryConfig: async () => loadDirectoryConfig(env, parent),
    })
    assert.equal(exitCode, 0, stderr)
    assert.doesNotMatch(stdout + stderr, /DS_Store|\._/)
  }
  const oldDirectories = async () => (await readdir(dataDir)).filter((name) => name.startsWith('old-'))

  await run('restore', backups, '--until', '40')
  await run('reset')
  const [old] = await oldDirectories()
  await showInFinder(`${dataDir}/${old}`)
  const marker = { from: 'replacing-files', to: old, areOldFilesOut: true }
  await writeFile(`${dataDir}/replacing`, JSON.stringify(marker))
  await writeFile(`${dataDir}/restoring`, '')
  await run('reset', '--undo', String(old))
  assert.ok(!(await oldDirectories()).includes(String(old)))
})

test('a port is taken while a server answers there, even if the system lets a second one listen', async (t) => {
  const server = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1')
  t.after(() => server.close())
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  pretendPlatform(t, 'darwin')
  const { listen } = Server.prototype
  t.mock.method(Server.prototype, 'listen', function (this: Server, _port: number, host: string, done: () => void) {
    return listen.call(this, { port: 0, host }, done)
  })
  assert.equal(await listenError(port), 'EADDRINUSE')
  await once(server.close(), 'close')
  assert.equal(await listenError(port), null)
})
