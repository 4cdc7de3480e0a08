// Buildah builds the image, and runs one node of it: with the image's own settings, and with those of a Pod.

import assert from 'node:assert/strict'
import { existsSync, readFileSync } from 'node:fs'
import { chmod, chown, mkdir, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { project } from '../../../../../scripts/build/compile.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { writeArchive } from '../../../../../scripts/package/archive.ts'
import { inspectRuntime } from '../../../../../scripts/package/runtime.ts'
import { reserveName } from '../../../../../src/server/storage/disk/space.ts'
import { temporaryDirectory } from '../../../../tools/apps/temporary-directory.ts'
import { licensedNode } from '../../../../tools/licensed-node.ts'
import { Buildah, type Settings, whyNoBuildah } from './buildah.ts'
import { type PodContainer, podOf, variablesOf } from './manifests.ts'

process.env.PATH += ':/usr/sbin:/sbin'

const pod = podOf('statefulset.yaml')
const patch = podOf('application.yaml')
/** The owner of existing volumes. */
const user = 65532
const alone = {
  NODE_ID: 'n1',
  MEMBERS: 'n1=127.0.0.1:4000',
  PEER_SECRET: `peer_${'A'.repeat(43)}`,
  API_TOKEN: 'the-token-of-the-operator',
  SEGMENT_BYTES: '2MiB',
  DISK_RESERVE_BYTES: '1MiB',
}
const hasIPv6 = existsSync('/proc/sys/net/ipv6')

test('both Dockerfiles make the same image from the unpacked archive', () => {
  const [fromArchive, fromSource] = ['Dockerfile', 'source.Dockerfile'].map(
    (name) =>
      readFileSync(join(project, 'scripts/containers', name), 'utf8').match(/^RUN (apt-get.*?$|ln -s.*)/gms) ?? name,
  )
  assert.deepEqual(fromSource, fromArchive)
})

test('the image that Buildah builds from the Dockerfile runs a node', { skip: whyNoBuildah() }, async (t) => {
  const runtime = await licensedNode(await temporaryDirectory(t))
    .then(inspectRuntime)
    .catch((error: Error) => t.skip(error.message))
  if (runtime === undefined) return
  const directory = await mkdtemp(join(tmpdir(), 'raft-sidecar-image-'))
  const buildah = new Buildah(directory)
  t.after(async () => {
    await buildah.close()
    await rm(directory, { recursive: true })
  })
  async function create(name: string, owner: number, mode: number): Promise<string> {
    const path = join(directory, name)
    await mkdir(path)
    await chown(path, owner, user)
    await chmod(path, mode)
    return path
  }
  const context = await create('context', 0, 0o700)
  await writeArchive({ runtime, directory: context, timeS: 0, gzipLevel: 1 })
  const command = await buildah.build(context)

  /** Runs `use` once the startup probe passes at `host`. SIGTERM must then end the node with 0. */
  async function withNode(settings: Settings, host: string, use: () => Promise<unknown>): Promise<void> {
    const node = buildah.run(settings, 'sh', '-c', 'echo $$; exec "$@"', 'sh', ...command)
    const whileItRuns = <T>(promise: Promise<T>) => Promise.race([promise, node.then(() => assert.fail('It ended'))])
    const line = await whileItRuns(new Promise<string>((resolve) => node.child.stdout?.once('data', resolve)))
    try {
      const probe = () => buildah.beside('curl', '--fail', '--globoff', `http://${host}:4002/readyz`).catch(() => null)
      await until('the node to be ready', () => whileItRuns(probe()))
      await use()
    } finally {
      await Promise.all([node, buildah.beside('sh', '-c', `kill ${Number.parseInt(line, 10)} || true`)])
    }
  }
  const cli = async (settings: Settings, ...words: readonly string[]) =>
    (await buildah.run(settings, 'raft-sidecar', ...words, '--timeout=60s')).stdout
  const settingsOf = (...parts: readonly PodContainer[]) => ({
    env: variablesOf('n1', ...parts),
    volumes: parts
      .flatMap((part) => part.volumeMounts)
      .map(({ name, mountPath }) => `${directory}/${name}:${mountPath}`),
  })

  // This is how Kubernetes hands over a new volume and a Secret.
  await create('data', 0, 0o2775)
  await create('tmp', 0, 0o2777)
  const secret = await create('token', 0, 0o2755)
  const token = 'the-token-of-the-application'
  await writeFile(join(secret, 'API_TOKEN'), token)
  await writeFile(join(secret, 'tokens'), `application application ${token}`)
  const { env, volumes } = settingsOf(pod.containers[0], patch.containers[0])
  // The name of a Pod has no address here. inside.ts runs Pods that listen at their names.
  const { JOIN: _, PEER_LISTEN: __, ...rest } = env
  const inPod = { env: { ...rest, ...alone }, volumes }

  await t.test('the application in a Pod finds its node and its token', () =>
    withNode(inPod, '127.0.0.1', async () => {
      const { env, volumes } = settingsOf(patch.containers[1])
      const program = `const raft = require('/library/client.cjs').createClient()
        raft.kv.set('from', 'application', { timeoutMs: 60000 }).then(() => raft.close())`
      const application = { env, volumes: [...volumes, `${project}/dist:/library:ro`] }
      await buildah.run(application, 'sh', '-c', '/opt/*/runtime/node -e "$0"', program)
    }),
  )

  await t.test("a Pod's preStop hook runs in the image, and leaves time for the application and the node", async () => {
    const [program = '', seconds] = pod.containers[0].lifecycle?.preStop.exec.command ?? []
    await buildah.run({}, program, '0')
    assert.deepEqual([program, seconds, pod.terminationGracePeriodSeconds], ['sleep', '30', 30 + 55])
  })

  await t.test('all ports of the image accept IPv6', { skip: !hasIPv6 && 'the kernel has no IPv6' }, async () => {
    await buildah.beside('sh', '-c', 'echo 0 >/proc/sys/net/ipv6/conf/lo/disable_ipv6')
    await withNode(inPod, '[::1]', () => buildah.beside('bash', '-c', ': </dev/tcp/::1/4000 </dev/tcp/::1/4001'))
  })

  await t.test('a Pod and its command line work with IPv6 turned off, and its volume has kept the data', async () => {
    if (hasIPv6) await buildah.beside('sh', '-c', 'echo 1 >/proc/sys/net/ipv6/conf/lo/disable_ipv6')
    await withNode(inPod, '127.0.0.1', async () => assert.equal(await cli(inPod, 'get', 'from'), '"application"\n'))
  })

  await t.test(
    'by default, the data is in the root of the volume, which belongs to the user of the image',
    async () => {
      const volume = await create('volume', user, 0o700)
      const settings = { env: alone, volumes: [`${volume}:/data`] }
      await withNode(settings, '127.0.0.1', () => cli(settings, 'set', 'greeting', 'hello'))
      const names = await readdir(volume)
      assert.ok(names.includes(reserveName), `The volume holds [${names}]`)
      await buildah.run({}, 'sh', '-c', 'test -O /data && ! test -w /opt/*/dist/main.js')
    },
  )

  await t.test('a node without data founds no cluster beside a backup, and says how to go on in Compose', async () => {
    const backups = await create('backups', user, 0o700)
    await writeFile(join(backups, '2020-01-01T00-00-00.000Z.snapshot'), '')
    const settings = { env: alone, volumes: [`${await create('new', user, 0o700)}:/data`, `${backups}:/backups:ro`] }
    const node = buildah.run(settings, 'sh', '-c', 'echo $$; exec "$@"', 'sh', ...command)
    let output = ''
    node.child.stdout?.on('data', (chunk) => {
      output += chunk
    })
    const answer = await until('the node to answer', () =>
      buildah.beside('curl', '--oauth2-bearer', alone.API_TOKEN, 'http://127.0.0.1:4001/v1/leader').catch(() => null),
    )
    await Promise.allSettled([node, buildah.beside('sh', '-c', `kill ${Number.parseInt(output, 10)}`)])
    assert.match(answer.stdout, /\/backups has backups.*Back up and restore in Compose.*compose restart.*not-founded/)
  })
})
