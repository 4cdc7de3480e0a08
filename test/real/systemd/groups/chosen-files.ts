// `cluster restore --backup DIR` sends only the files that it needs, and its repeat only finishes. The command and the
// agent may each be from the previous release.

import assert from 'node:assert/strict'
import { statSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { previousRelease } from '../../../../scripts/release/list.ts'
import { listBackups } from '../../../../src/server/recovery/backups/listing.ts'
import { nodeDisk } from '../../../../src/server/storage/disk/node-disk.ts'
import { deb, debOf, npmPackageOf } from '../machines/releases.ts'
import type { World } from '../world.ts'
import { checkNothingIsPaused, enqueue, resumeQueues } from './going-back.ts'
import { clusterIdOf } from './history.ts'

const backups = '/var/lib/raft-sidecar-backups/orders'
const backUp = 'systemctl start raft-sidecar-backup@orders'
const saveLog = 'systemctl start raft-sidecar-backup-log@orders'

/** The bytes of each file of `--backup` that have passed through the operator's `ssh`. */
async function sentBy(world: World, words: string): Promise<Readonly<Record<string, number>>> {
  const printed = await world.paste(`set -e; trap 'ln -sf /usr/bin/ssh /opt/tools/ssh' EXIT
    rm -f /opt/tools/ssh sent.*
    printf '%s\\n' '#!/bin/sh' '/usr/bin/tee sent.$$ | /usr/bin/ssh "$@"' >/opt/tools/ssh; chmod +x /opt/tools/ssh
    raft-sidecar cluster restore ${words} >&2
    cat sent.* | grep -aoE 'put [0-9]+ backup.*' || true`)
  const sent: Record<string, number> = {}
  for (const [, size, name = ''] of printed.matchAll(/^put (\d+) backup\/(.*)$/gm))
    sent[name] = (sent[name] ?? 0) + Number(size)
  return sent
}

/** One node. Its directory of backups is copied to the operator as `copies`. */
export async function checkChosenFiles(world: World, agent: 'present' | 'previous'): Promise<void> {
  const [n1] = world.machines
  const balance = () => n1.sh('raft-sidecar status --wait 2m >/dev/null && raft-sidecar get balance')
  const fetchCopies = async () => {
    const archive = await n1.sh(`tar -C ${backups} -cz . | base64`)
    await writeFile(join(world.operator.directory, 'copies.tgz'), Buffer.from(archive, 'base64'))
    await world.paste('mkdir -p copies && tar -C copies -xf copies.tgz')
  }
  const save = async (value: number) => {
    await n1.sh(`raft-sidecar set balance ${value} && systemctl reset-failed && ${backUp}`)
    await fetchCopies()
  }
  const onlyFinishes = async (run: () => Promise<string>) => {
    const before = [await clusterIdOf(world), await balance()]
    assert.match(await run(), /NOT gone back.*--again/)
    assert.deepEqual([await clusterIdOf(world), await balance()], before)
  }
  const restore = (words = '') => world.cluster(`restore --backup copies ${words}`)
  const indexAfter = async (value: number): Promise<number> =>
    JSON.parse(await n1.sh(`raft-sidecar set balance ${value} >/dev/null && raft-sidecar status --json`)).commitIndex
  let [early, middle] = [0, 0]
  await world.step('Install, and take many backups', async () => {
    if (agent === 'previous') await world.giveOperator(await debOf(previousRelease), deb)
    world.useOnly(n1)
    await world.boot()
    await world.follow('Install')
    await enqueue(world)
    for (let value = 1; value <= 8; value++) {
      await n1.sh(`raft-sidecar set balance ${value} && systemctl reset-failed && ${backUp}`)
      if (value === 4) [early, middle] = [await indexAfter(43), await indexAfter(44)]
    }
    await n1.sh(`raft-sidecar set balance 9 && ${saveLog} && raft-sidecar set balance 10`)
    await fetchCopies()
  })
  await world.step('A dry run sends nothing, and a restore one backup with its log', async () => {
    const copies = join(world.operator.directory, 'copies')
    const { backups: saved, files } = await listBackups(nodeDisk, copies)
    const newest = saved.at(-1) ?? assert.fail('no backup has arrived')
    const paths = [newest, ...files.filter(({ last }) => last > newest.index)].map(({ path }) => path)
    const needed = Object.fromEntries(paths.map((path) => [basename(path), statSync(path).size]))
    const log = basename(String(paths.at(-1)))
    await world.paste(`mv copies/${log} 'copies/orders_${log} (1)'`)
    await world.unchanged(async () => assert.deepEqual(await sentBy(world, '--backup copies --dry-run'), {}))
    const sent = await sentBy(world, '--backup copies')
    console.log(`    Sent ${JSON.stringify(sent)} of ${await world.paste('ls copies | wc -l')} files`.replace('\n', ''))
    assert.deepEqual(sent, needed)
    assert.equal(await balance(), '9')
  })
  await world.step("A repeat keeps the writes after the new cluster's copies have arrived", async () => {
    await save(11)
    await onlyFinishes(restore)
  })
  await world.step('--again goes back once, and pauses the queue', async () => {
    const again = `--again ${(await clusterIdOf(world)).slice(0, 8)}`
    await resumeQueues(world, await restore(again))
    assert.equal(await balance(), '9')
    await save(12)
    await onlyFinishes(() => restore(again))
    await onlyFinishes(restore)
  })
  await world.step("Another point is a new restore, also in the machine's own log", async () => {
    const index = await indexAfter(13)
    await n1.sh('raft-sidecar set balance 14 && systemctl restart raft-sidecar@orders')
    assert.match(await restore(`--until ${index} --dry-run`), /has not checked whether n1 .* has the log/)
    await restore(`--until ${index} --no-paused`)
    assert.equal(await balance(), '13')
    await checkNothingIsPaused(world)
    const names = Object.keys(await sentBy(world, `--backup copies --until ${middle} --listener-at 0`))
    assert.ok(names.filter((name) => name.endsWith('.snapshot')).length <= 2, names.join())
    assert.equal(await balance(), '44')
  })
  const earlier = (words: string) =>
    world.paste(`/opt/tools/node package/dist/main.js cluster restore --yes --backup copies ${words}`)
  await world.step("The previous release's command recognises a restore of this release", async () => {
    await world.giveOperator(await npmPackageOf(previousRelease), 'earlier.tgz')
    await world.paste('tar -xf earlier.tgz')
    await onlyFinishes(() => earlier(`--until ${middle} --listener-at 0`))
  })
  if (agent === 'present') {
    await world.step('It refuses the backups of a later cluster version, and changes nothing', async () => {
      await world.unchanged(() => assert.rejects(earlier(`--until ${early}`), { stderr: /cannot be loaded/ }))
      assert.equal(await balance(), '44')
    })
    return
  }
  await world.step("This release's command recognises a restore of the previous release", async () => {
    assert.match(await earlier(`--until ${early}`), /^Keeps /m)
    assert.equal(await balance(), '43')
    await onlyFinishes(() => restore(`--until ${early}`))
  })
}
