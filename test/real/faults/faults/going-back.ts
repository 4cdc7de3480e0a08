// One disk loses acknowledged writes, and its node then meets only the members that have missed them.

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { pretendBoot } from '../../../../scripts/harness/boot.ts'
import { exitCodes } from '../../../../src/server/base/errors.ts'
import { between, treatments } from '../site/network.ts'
import { type Fault, names, type Scene } from './fault.ts'

const blockBytes = 4096
/** Long enough for an election, and for writes after it. */
const phaseMs = 5000

/** `prepare` runs while the first member is paused. The function that it returns takes the writes from its disk. */
async function loseWrites(scene: Scene, what: string, prepare: (dataDir: string) => () => void): Promise<void> {
  const { cluster, drawn } = scene
  const [machine, ...others] = drawn
  const { sidecar, dataDir } = machine
  const lagging = others.slice(0, others.length >> 1)
  const witnesses = others.slice(lagging.length)
  scene.tell(`${machine.id} ${what}, boots, and reaches only ${names(lagging)}`)
  const endLag = cluster.network.treat(between(lagging, drawn), treatments.drop)
  const resume = sidecar.pause()
  await pause(100)
  const lose = prepare(dataDir)
  resume()
  await pause(phaseMs)
  const endSplit = cluster.network.treat(between(witnesses, drawn), treatments.drop)
  await machine.kill()
  lose()
  await pretendBoot(dataDir)
  sidecar.expectedCodes = [exitCodes.dataError]
  // A real boot takes longer than a leader without a majority keeps its role.
  await pause(phaseMs / 2)
  endLag()
  machine.start()
  await pause(phaseMs)
  endSplit()
  await cluster.until(`${machine.id} to be refused, or to catch up`, async () => {
    if (sidecar.hasGivenUp) return true
    const { members } = await machine.client.status()
    return members.every(({ reachable }) => reachable) && (await machine.client.ready()).ready
  })
  if (sidecar.hasGivenUp) await cluster.replace(machine, true)
  sidecar.expectedCodes = []
}

function copyForLater(dataDir: string): () => void {
  const copy = join(tmpdir(), 'old-copy')
  cpSync(dataDir, copy, { recursive: true, filter: (path) => !basename(path).startsWith('lock') })
  return () => {
    rmSync(dataDir, { recursive: true })
    cpSync(copy, dataDir, { recursive: true })
    rmSync(copy, { recursive: true })
    execFileSync('sync', ['--file-system', dataDir])
  }
}

function overwriteLastBlock(dataDir: string, byte: number): void {
  const paths = readdirSync(dataDir)
    .sort()
    .filter((name) => name.endsWith('.segment'))
    .map((name) => join(dataDir, name))
  const path = paths.findLast((each) => readFileSync(each).includes('RBAT')) ?? assert.fail('The log is empty')
  const bytes = readFileSync(path)
  const start = bytes.findLastIndex((each) => each !== 0) & -blockBytes
  writeFileSync(path, bytes.fill(byte, start, Math.min(start + blockBytes, bytes.length)), { flag: 'r+', flush: true })
}

const common = { group: 'disks', needs: ['nftables'] } as const

export const goingBackFaults: readonly Fault[] = [
  { ...common, name: 'old-copy', run: (scene) => loseWrites(scene, 'returns to a copy of its disk', copyForLater) },
  {
    ...common,
    name: 'damaged-log-end',
    run(scene) {
      const byte = scene.random.pick([0, 0xa5])
      return loseWrites(scene, 'loses the last block of its log', (dataDir) => () => overwriteLastBlock(dataDir, byte))
    },
  },
]
