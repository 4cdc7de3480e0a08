// The tests of docs/operate/containers.md. This process is the router between the containers, and its end ends them
// all. The tests of the cluster build on each other.

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { copyFileSync, mkdirSync, openSync, rmSync, writeFileSync } from 'node:fs'
import { after, describe, test } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import { createClient } from '../../../../../src/js/client/client.ts'
import { patient } from '../../../../tools/cluster/scenarios/actor-messages.ts'
import { type Host, Network } from '../../../faults/site/network.ts'
import { Container, childrenOf, volumePath } from './container.ts'
import { podOf, variablesOf } from './manifests.ts'

const [applicationProgram = '', sidecarProgram = ''] = process.argv.slice(2)
const MiB = 1024 * 1024
const token = 'a-token-for-these-tests'
const secret = execFileSync(process.execPath, [sidecarProgram, 'secret'], { encoding: 'utf8' }).trim()
const ids = ['n1', 'n2', 'n3']
const pods = [0, 1, 2].map((at) => `raft-sidecar-${at}`)
// It also mounts an empty /run, which ends with this process.
const network = new Network()
const etc = '/run/etc'
mkdirSync(etc)
writeFileSync(`${etc}/nsswitch.conf`, 'hosts: files\n')

const hosts = new Map([...ids, 'n4', 'app', 'alone', ...pods].map((id, at) => [id, { id, subnet: `10.77.${at}` }]))
const addresses = new Map<string, string>()
const running = new Map<string, Container>()
const hostOf = (id: string) => hosts.get(id) as Host
const containerOf = (id: string) => running.get(id) as Container

function setAddress(id: string, last: number): void {
  addresses.set(id, `${hostOf(id).subnet}.${last}`)
  network.setAddress(hostOf(id), `${addresses.get(id)}`)
}

function publishNames(names: readonly string[]): void {
  writeFileSync(`${etc}/hosts`, names.map((id) => `${addresses.get(id)} ${id}.raft\n`).join(''))
}

function start(id: string, env: Record<string, string>, command: readonly string[], memoryBytes?: number): Container {
  const volume = `/run/volumes/${env.NODE_ID ?? id}`
  mkdirSync(volume, { recursive: true })
  return new Container({ network, host: hostOf(id), etc, volume, env, memoryBytes }, process.execPath, ...command)
}

const common = {
  PEER_SECRET: secret,
  API_TOKEN: token,
  STATUS_LISTEN: '0.0.0.0:4002',
  SEGMENT_BYTES: '2MiB',
  DISK_RESERVE_BYTES: '1MiB',
}

function startNode(id: string, env: Record<string, string> = {}, memoryBytes?: number): Container {
  const settings = {
    NODE_ID: id,
    MEMBERS: ids.map((each) => `${each}=${each}.raft:4000`).join(','),
    DATA_DIR: volumePath,
    API_LISTEN: '0.0.0.0:4001',
    ...common,
    // The others listen at their names.
    ...(id === 'n1' && { PEER_LISTEN: '0.0.0.0:4000' }),
  }
  const container = start(id, { ...settings, ...env }, [sidecarProgram, 'run'], memoryBytes)
  running.set(id, container)
  return container
}

const clientOf = (...names: readonly string[]) =>
  createClient({ url: names.map((id) => `http://${addresses.get(id)}:4001`), token, onError() {} })

async function probe(id: string, path: string): Promise<number | null> {
  const response = await fetch(`http://${addresses.get(id)}:4002${path}`).catch(() => null)
  await response?.arrayBuffer()
  return response?.status ?? null
}

async function allReady(names = ids): Promise<void> {
  for (const id of names) await until(`${id} to be ready`, async () => (await probe(id, '/readyz')) === 200)
}

for (const host of hosts.values()) {
  network.connect(host)
  setAddress(host.id, 1)
}
publishNames([])

describe('containers', { concurrency: true }, () => {
  describe('a cluster', { concurrency: false }, () => {
    const client = clientOf(...ids)
    const queue = client.queue<string, number>('work')
    let application: Container
    after(() => client.close())

    test('nodes wait for names that do not resolve yet, and are alive but not ready meanwhile', async () => {
      for (const id of ids) startNode(id)
      const env = { RAFT_SIDECAR_URL: ids.map((id) => `http://${id}.raft:4001`).join(), TOKEN: token }
      application = start('app', env, [applicationProgram])
      await containerOf('n2').says('waiting-for-name')
      await until('n1 to be alive', async () => (await probe('n1', '/livez')) === 200)
      assert.equal(await probe('n1', '/readyz'), 503)
      publishNames(ids)
      await allReady()
    })

    test('an application without a sidecar works through the names in RAFT_SIDECAR_URL', async () => {
      await client.kv.set('first', 'kept', patient)
      assert.equal(await queue.result((await queue.add('first', patient)).id, patient), 1)
    })

    test('a node starts no processes, so it leaves no zombies', () => {
      for (const id of ids) assert.deepEqual(childrenOf(containerOf(id).pid), [])
    })

    test('a second container on the same volume ends with 75, although it has the same pid', async () => {
      const first = containerOf('n1')
      assert.equal(await startNode('n1').ended, 75)
      running.set('n1', first)
      assert.equal(await probe('n1', '/livez'), 200)
    })

    test('killed nodes return with the same pid and new addresses, while their names are still stale', async () => {
      const replaced = ['n1', 'n2']
      // The kernel may give a new namespace the number of an old one. This keeps it from that for n1, which must then
      // watch the old lock.
      openSync(`/proc/${containerOf('n1').pid}/ns/pid`, 'r')
      for (const id of replaced) await containerOf(id).stop('SIGKILL')
      await until('n3 to miss its majority', async () => (await probe('n3', '/readyz')) === 503)
      assert.equal(await probe('n3', '/livez'), 200)
      for (const id of replaced) {
        setAddress(id, 2)
        startNode(id)
      }
      await containerOf('n2').says('waiting-for-name')
      publishNames(ids)
      await allReady()
      const moved = clientOf('n2')
      assert.equal((await moved.kv.get('first', patient).finally(() => moved.close()))?.value, 'kept')
    })

    test('a node that has joined returns with a new address', async () => {
      for (const last of [1, 2]) {
        setAddress('n4', last)
        const node = startNode('n4', { MEMBERS: '', JOIN: 'n3.raft:4000', PEER_LISTEN: '0.0.0.0:4000' })
        await until('n4 to be ready', async () => (await probe('n4', '/readyz')) === 200)
        const own = clientOf('n4')
        await own.kv.set('joined', last, patient).finally(() => own.close())
        assert.equal(await node.stop('SIGTERM'), 0)
      }
    })

    test('an application that gets SIGTERM as process 1 finishes its job, and then ends', async () => {
      const { id } = await queue.add('second', patient)
      await application.says('has started second')
      const ended = application.stop('SIGTERM')
      await until('the worker to give up its slots', async () => (await queue.info(patient)).slots === 0)
      await client.kv.set('second', true, patient)
      assert.equal(await ended, 143)
      assert.equal((await queue.get(id, patient))?.state, 'done')
    })

    test('nodes that get SIGTERM as process 1 end with 0', async () => {
      assert.deepEqual(await Promise.all(ids.map((id) => containerOf(id).stop('SIGTERM'))), [0, 0, 0])
    })
  })

  test('Pods that have lost all volumes take no write, and a restore brings the data back', async (t) => {
    const [node] = podOf('statefulset.yaml').containers
    const [first = ''] = pods
    const files = '/run/pods'
    mkdirSync(files)
    copyFileSync(`${etc}/nsswitch.conf`, `${files}/nsswitch.conf`)
    writeFileSync(`${files}/hosts`, pods.map((pod) => `${addresses.get(pod)} ${pod}\n`).join(''))
    writeFileSync(`${files}/raft-sidecar`, `#!/bin/sh\nexec '${process.execPath}' '${sidecarProgram}' "$@"`, {
      mode: 0o755,
    })
    function inPod(pod: string, more = {}, command = node.command ?? []): Container {
      const volume = `${files}/volumes/${pod}`
      mkdirSync(volume, { recursive: true })
      const engine = { KUBERNETES_SERVICE_HOST: 'unused', PATH: `${files}:${process.env.PATH}` }
      const env = { ...variablesOf(pod, node), ...common, ...engine, DATA_DIR: `${volumePath}/node`, ...more }
      const container = new Container({ network, host: hostOf(pod), etc: files, volume, env }, ...command)
      t.after(() => container.close())
      return container
    }
    async function cli(...words: readonly string[]): Promise<void> {
      const command = inPod(first, {}, ['raft-sidecar', ...words])
      assert.equal(await command.ended, 0, command.output)
    }
    const client = clientOf(...pods)
    t.after(() => client.close())

    const founded = pods.map((pod) => inPod(pod, { FOUND_CLUSTER: 'true' }))
    await allReady(pods)
    await client.kv.set('order', 'paid', patient)
    await cli('snapshot', `${files}/backup.snapshot`)
    for (const pod of founded) await pod.stop('SIGKILL')
    rmSync(`${files}/volumes`, { recursive: true })

    const empty = pods.map((pod) => inPod(pod))
    for (const pod of pods) {
      const refusal = await until(`${pod} to hear both others`, async () => {
        const headers = { authorization: `Bearer ${token}` }
        const url = `http://${addresses.get(pod)}:4001/v1/kv/order`
        const answer = await fetch(url, { method: 'PUT', headers, body: 'lost' }).catch(() => null)
        const text = (await answer?.text()) ?? ''
        return (answer?.ok || text.match(/it has no cluster either/g)?.length === 2) && text
      })
      assert.match(refusal, /Back up and restore in Kubernetes.*Found the cluster.*not-founded/)
    }

    await empty[0]?.stop('SIGTERM')
    await cli('restore', `${files}/backup.snapshot`, '--replace')
    inPod(first)
    await allReady(pods)
    assert.equal((await client.kv.get('order', patient))?.value, 'paid')
    const members = await until('all Pods to join', async () => {
      const { members } = await client.status(patient)
      return members.length === 3 && members
    })
    assert.deepEqual(
      members.map(({ peerAddress }) => peerAddress).sort(),
      pods.map((pod) => `${pod}:4000`),
    )
  })

  describe('one node', { concurrency: false }, () => {
    const alone = (name: string, env = {}, memoryBytes?: number) =>
      startNode('alone', { NODE_ID: name, MEMBERS: `${name}=${addresses.get('alone')}:4000`, ...env }, memoryBytes)

    test('SIGTERM ends process 1 while it waits for its cluster', async () => {
      const node = alone('early', { MEMBERS: `early=${addresses.get('alone')}:4000,b=b.raft:4000,c=c.raft:4000` })
      await node.says('"event":"waiting"')
      assert.equal(await node.stop('SIGTERM'), 143)
    })

    test('a wrong setting ends with 78', async () => {
      const node = alone('wrong', { HEARTBEAT_INTERVAL_MS: 'soon' })
      assert.equal(await node.ended, 78)
      assert.match(node.output, /HEARTBEAT_INTERVAL_MS/)
    })

    test('the default size of the store follows the memory limit', async () => {
      const node = alone('small', {}, 512 * MiB)
      const client = clientOf('alone')
      await client.kv.set('key', 1, patient)
      const maxBytes = await until(async () => (await client.status(patient)).store.maxBytes)
      await client.close()
      assert(maxBytes <= 128 * MiB, `the store may take ${maxBytes} bytes`)
      assert.equal(await node.stop('SIGTERM'), 0)
      assert.doesNotMatch(node.output, /memory-small/)
    })

    test('a node warns of a heap that is larger than its memory limit', async () => {
      const node = alone('large', { NODE_OPTIONS: '--max-old-space-size=1024' }, 512 * MiB)
      await node.says('its memory is limited to 512 MiB')
      await node.stop('SIGKILL')
    })
  })

  // After a failure, containers may still run.
  after(() => void setTimeout(() => process.exit(), 1000).unref())
})
