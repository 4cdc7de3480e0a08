// Power cuts, full, slow and failing disks, and damaged files.

import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pretendBoot } from '../../../../scripts/harness/boot.ts'
import { exitCodes } from '../../../../src/server/base/errors.ts'
import type { Random } from '../../../sim/world/random.ts'
import { SlowSync } from '../../../tools/cluster/slow-sync.ts'
import type { Machine } from '../site/machine.ts'
import { between, treatments } from '../site/network.ts'
import { type Fault, names, type Scene, some } from './fault.ts'

/** No connection is closed, and the disks lose what was not synced. */
async function cutPower(scene: Scene, machines: readonly Machine[]): Promise<void> {
  const { network, machines: all } = scene.cluster
  scene.tell(`power cut for ${names(machines)}`)
  const heal = network.treat(between(machines, all), treatments.drop)
  await Promise.all(machines.map((machine) => machine.kill()))
  await Promise.all(machines.map(({ disk }) => disk?.shutDown()))
  await Promise.all(machines.map(({ disk }) => disk?.remount()))
  await Promise.all(machines.map(({ dataDir }) => pretendBoot(dataDir)))
  await scene.last(machines.length > 1 ? 0.2 : 1)
  heal()
  for (const machine of machines) machine.start()
}

/** The clients alone write so little that the segments which a node has prepared would last through the fault. */
async function growLog({ client }: Machine): Promise<void> {
  const value = 'x'.repeat(12_000)
  await Promise.allSettled(
    Array.from({ length: 10 }, (_, i) => client.kv.set(`ballast/${i}`, value, { timeoutMs: 500 })),
  )
}

/** Flips a bit in the used part of a file. Returns its name and the offset. */
function flipBit(directory: string, random: Random): { readonly name: string; readonly offset: number } {
  const kind = random.pick([
    /\.segment$/,
    /\.segment$/,
    /\.snapshot$/,
    /^metafile$/,
    /^(known-peers|delivery|results)$/,
  ])
  const files = readdirSync(directory, { withFileTypes: true })
    .filter((entry) => entry.isFile() && entry.name !== 'reserve')
    .map(({ name }) => ({ name, bytes: readFileSync(join(directory, name)) }))
    .filter(({ bytes }) => bytes.some((byte) => byte !== 0))
  const ofKind = files.filter(({ name }) => kind.test(name))
  const { name, bytes } = random.pick(ofKind.length > 0 ? ofKind : files)
  const offset = random.pick([...bytes.keys()].filter((at) => bytes[at] !== 0))
  bytes.writeUInt8(bytes.readUInt8(offset) ^ (1 << random.below(8)), offset)
  writeFileSync(join(directory, name), bytes, { flag: 'r+', flush: true })
  return { name, offset }
}

export const diskFaults: readonly Fault[] = [
  {
    name: 'power-cut',
    group: 'disks',
    needs: ['disks', 'nftables'],
    run: (scene) => cutPower(scene, some(scene)),
  },
  {
    name: 'blackout',
    group: 'disks',
    needs: ['disks', 'nftables'],
    run: (scene) => cutPower(scene, scene.drawn),
  },
  {
    name: 'full-disk',
    group: 'disks',
    needs: ['disks'],
    async run(scene) {
      const machines = some(scene)
      scene.tell(`the disk of ${names(machines)} is full`)
      // Another program may also take the space that the node frees, such as its reserve.
      const isGreedy = scene.random.chance(0.7)
      for (let turn = 0; turn < 8; turn++) {
        if (turn === 0 || isGreedy) await Promise.all(machines.map(({ disk }) => disk?.fill()))
        await Promise.all([growLog(scene.cluster.leader ?? scene.drawn[0]), scene.last(1 / 8)])
      }
      await Promise.all(machines.map(({ disk }) => disk?.empty()))
    },
  },
  {
    name: 'slow-disk',
    group: 'disks',
    needs: ['strace'],
    async run(scene) {
      const machines = some(scene)
      const delayMs = scene.random.pick([50, 300, 1500, 5000])
      scene.tell(`each sync of ${names(machines)} takes ${delayMs} ms`)
      // Another fault may end the process at any time.
      const slowed = await Promise.all(
        machines.map(({ sidecar: { pid } }) => (pid === null ? null : SlowSync.of(pid, delayMs).catch(() => null))),
      )
      await scene.last()
      await Promise.all(slowed.map((slow) => slow?.end()))
    },
  },
  {
    name: 'failing-disk',
    group: 'disks',
    needs: ['disks'],
    async run(scene) {
      const machines = some(scene)
      scene.tell(`the disk of ${names(machines)} answers with EIO, and loses what was not synced`)
      for (const { sidecar } of machines) sidecar.expectedCodes = [exitCodes.ioError]
      await Promise.all(machines.map(({ disk }) => disk?.shutDown()))
      await scene.last()
      for (const machine of machines) {
        await machine.kill()
        await machine.disk?.remount()
        machine.sidecar.expectedCodes = []
        machine.start()
      }
    },
  },
  {
    name: 'damaged-file',
    group: 'disks',
    needs: [],
    async run({ cluster, drawn: [machine], random, tell }) {
      const { sidecar, dataDir } = machine
      // going-back.ts has the damage after a crash.
      await sidecar.stop('SIGTERM')
      const { name, offset } = flipBit(dataDir, random)
      tell(`a bit of ${machine.id} flips, in ${name} at offset ${offset}`)
      sidecar.expectedCodes = [exitCodes.dataError]
      sidecar.start()
      // The node may find the damage whenever it reads the file. The small files are read only at the start.
      const mayBeRead = () => /\.(segment|snapshot)$/.test(name) && existsSync(join(dataDir, name))
      await cluster.until(
        `${machine.id} to refuse its damaged file, or to continue without it`,
        async () => sidecar.hasGivenUp || (!mayBeRead() && (await machine.client.ready()).ready),
      )
      if (sidecar.hasGivenUp) await cluster.replace(machine, true)
      sidecar.expectedCodes = []
    },
  },
]
