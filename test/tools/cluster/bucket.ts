// A real S3 server with one bucket: SeaweedFS on loopback, behind a proxy that counts requests and can cut an upload.

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { createServer, request } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pipeline } from 'node:stream'
import { promisify } from 'node:util'
import { project } from '../../../scripts/build/compile.ts'
import { freePorts } from '../../../scripts/harness/ports.ts'
import { Subprocess } from '../../../scripts/harness/subprocess.ts'
import { until } from '../../../scripts/harness/until.ts'

const run = promisify(execFile)

/** The stage `conda` of `.ci/run` installs it. */
export const seaweedProgram = join(project, 'node_modules/.cache/seaweedfs/bin/weed')
export const fetchFromBucket = join(project, 'docs/examples/fetch-from-bucket.sh')

/** The name of a user is also the id of its key. `debian11` is a machine with rclone 1.53, which must also read. */
const rights = {
  admin: ['Admin', 'Read', 'List', 'Write'],
  machine: ['Write'],
  debian11: ['Write', 'Read'],
  operator: ['Read', 'List'],
}
type User = keyof typeof rights

export type Bucket = Awaited<ReturnType<typeof startBucket>>

/** Creates the bucket `my-bucket`. The proxy listens on `host`, which is loopback or in the test's own namespace. */
export async function startBucket(host = '127.0.0.1') {
  const directory = await mkdtemp(join(tmpdir(), 'raft-sidecar-bucket-'))
  const { server, port, socketFiles } = await startSeaweed(directory)
  const traffic = { requests: 0, cutsUploadsOf: null as RegExp | null, imitatesKms: false }
  const proxy = createServer((incoming, outgoing) => {
    traffic.requests++
    const { method, url: path = '' } = incoming
    // With `expect`, or without keep-alive, the server would reset a refused upload before its answer is read.
    const { expect: _, ...given } = incoming.headers
    const headers = { ...given, connection: 'keep-alive' }
    const onward = request({ host: '127.0.0.1', port, method, path, headers, agent: false }, (answer) => {
      // With KMS, the ETag of an object looks like its MD5, but is not.
      if (traffic.imitatesKms && answer.headers.etag) answer.headers.etag = `"${'0'.repeat(32)}"`
      pipeline(answer, outgoing.writeHead(Number(answer.statusCode), answer.headers), () => {})
    })
    onward.on('error', () => outgoing.destroy())
    if (method !== 'PUT' || !traffic.cutsUploadsOf?.test(path)) pipeline(incoming, onward, () => {})
    else incoming.once('data', (bytes) => onward.write(bytes.subarray(0, bytes.length >> 1), () => onward.destroy()))
  })
  await once(proxy.listen(0, host), 'listening')
  const endpoint = `http://${host}:${(proxy.address() as AddressInfo).port}`

  /** Fills in the manual's rclone.conf. */
  async function configOf(user: User): Promise<string> {
    const page = await readFile(join(project, 'docs/operate/backups.md'), 'utf8')
    let config = /^```ini\n(.*?)^```$/ms.exec(page)?.[1] ?? ''
    for (const [name, value] of Object.entries({
      endpoint,
      access_key_id: user,
      secret_access_key: `${user}-secret`,
    })) {
      assert.match(config, RegExp(`^${name} = `, 'm'))
      config = config.replace(RegExp(`^${name} = .*`, 'm'), `${name} = ${value}`)
    }
    assert.doesNotMatch(config, /env_auth/)
    return config
  }

  /** Runs rclone with all rights. */
  async function rclone(...words: readonly string[]): Promise<Buffer> {
    const options = ['--config', join(directory, 'rclone.conf'), '--retries', '1', '--low-level-retries', '1']
    const env = { PATH: process.env.PATH }
    return (await run('rclone', [...options, ...words], { env, encoding: 'buffer', maxBuffer: 2 ** 28 })).stdout
  }

  async function objects(): Promise<string[]> {
    const lines = String(await rclone('lsf', '--recursive', '--files-only', 'copies:my-bucket'))
    return lines.split('\n').filter(Boolean)
  }

  async function close(): Promise<void> {
    proxy.close().closeAllConnections()
    await server.stop()
    for (const path of [directory, ...socketFiles]) await rm(path, { recursive: true, force: true })
  }

  try {
    await writeFile(join(directory, 'rclone.conf'), await configOf('admin'))
    await until('SeaweedFS to listen', () => fetch(`http://127.0.0.1:${port}/status`).catch(() => null))
    await until('the bucket', () => rclone('mkdir', 'copies:my-bucket').catch(() => null))
    const { stdout } = await run('ss', ['--no-header', '--listening', '--tcp', '--udp', '--numeric', '--processes'])
    const sockets = stdout.split('\n').filter((line) => line.includes(`pid=${server.pid},`))
    assert.ok(sockets.length > 0 && sockets.every((line) => line.includes(' 127.0.0.1:')), sockets.join('\n'))
  } catch (error) {
    await close()
    throw new Error(`Cannot start SeaweedFS:\n${server.log.join('')}`, { cause: error })
  }
  return { traffic, configOf, rclone, objects, close }
}

/** Returns docs/examples/copy-to-bucket.sh with other values for the variables at its top. */
export async function copyToBucketWith(values: Readonly<Record<string, string>>): Promise<string> {
  const script = await readFile(join(project, 'docs/examples/copy-to-bucket.sh'), 'utf8')
  return script.replace(/^(\w+)=.*/gm, (line, name) => (name in values ? `${name}='${values[name]}'` : line))
}

async function startSeaweed(directory: string) {
  const identities = Object.entries(rights).map(([name, actions]) => ({
    name,
    actions,
    credentials: [{ accessKey: name, secretKey: `${name}-secret` }],
  }))
  await writeFile(join(directory, 's3.json'), JSON.stringify({ identities }))
  const parts = ['s3', 'master', 'volume', 'filer']
  const names = parts.flatMap((part) => [`${part}.port`, `${part}.port.grpc`])
  const ports = await freePorts(names.length)
  const options = {
    ...Object.fromEntries(names.map((name, at) => [name, ports[at]])),
    dir: directory,
    ip: '127.0.0.1',
    'ip.bind': '127.0.0.1',
    'master.telemetry': false,
    'master.peers': 'none',
    'master.volumeSizeLimitMB': 64,
    'volume.max': 32,
    'volume.minFreeSpace': 0,
    'filer.localSocket': join(directory, 'filer.sock'),
    s3: true,
    's3.config': join(directory, 's3.json'),
    's3.localSocket': join(directory, 's3.sock'),
    's3.port.iceberg': 0,
  }
  const words = ['-logtostderr', 'server', ...Object.entries(options).map(([name, value]) => `-${name}=${value}`)]
  const server = new Subprocess('SeaweedFS')
  server.run([seaweedProgram, ...words], { cwd: directory, env: { HOME: directory } })
  // No option moves these files.
  const socketFiles = parts.map((part, at) => `/tmp/seaweedfs-${part}-grpc-${ports[2 * at + 1]}.sock`)
  return { server, port: Number(ports[0]), socketFiles }
}
