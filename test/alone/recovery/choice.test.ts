// A restore accounts for all that a directory holds: several histories, and files that a copy has changed or moved.

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { describeSummary, summarizePlan } from '../../../src/cli/offline/plan-text.ts'
import { AmbiguousHistory, BeyondFiles } from '../../../src/server/recovery/refusals.ts'
import { Cluster, Directory, letTimePass } from '../../tools/backup-directory.ts'

const hourMs = 3_600_000
const encrypted = Buffer.from('age-encryption.org/v1')
const timeOf = (cluster: Cluster, number: number) => ({ unixMs: cluster.entries[number - 1]?.timestampMs ?? 0 })
const paths = (...names: (string | undefined)[]) => names.map((name) => `/backups/${name}`)

/** Backups at 10 and 30, and log files from 10 to 60 with ten entries each. */
async function filled() {
  const [cluster, directory] = [new Cluster(), new Directory()]
  const first = await directory.backUp(cluster.through(10))
  const second = await directory.backUp(cluster.through(30))
  await directory.save(cluster, second)
  await directory.save(cluster.through(60))
  return { cluster, directory, first, second }
}

/** Production, and a cluster that was restored from it and saves into a directory of its own. */
async function withDrill() {
  const { cluster, directory } = await filled()
  const [drill, ofDrill] = [new Cluster(cluster), new Directory()]
  await ofDrill.backUp(drill.through(10))
  const merged = async () => await (await new Directory().add(directory)).add(ofDrill)
  return { cluster, directory, drill, ofDrill, merged }
}

/** Resolves with the indexes that the refusal offers, after it has restored each. */
async function offered(directory: Directory, point: { unixMs: number } | null = null): Promise<number[]> {
  const error = await directory.restore(point).catch((error: unknown) => error)
  assert.ok(error instanceof AmbiguousHistory, String(error))
  assert.equal(error.exitCode, 65)
  const indexes = [...error.message.matchAll(/--until (\d+)$/gm)].map(([, index]) => Number(index))
  for (const index of indexes) assert.equal((await directory.restore({ index })).index, index)
  return indexes
}

describe('several histories', () => {
  test('after a restore, the highest cluster wins, and the plan names the earlier history', async () => {
    const { cluster, drill: restored, merged } = await withDrill()
    const plan = await (await merged()).restore()
    assert.equal(plan.index, restored.at(10))
    assert.deepEqual(plan.unusedFiles, [])
    assert.match(summarizePlan(plan).keeps, /^Keeps every write of the cluster on \S+:\d+/)
    const [line, ...others] = summarizePlan(plan).notUsed
    assert.match(String(line), RegExp(`another history.* on \\S+:\\d+.* --until ${cluster.at(60)}$`))
    assert.deepEqual(others, [])
  })

  test('a time belongs to the highest cluster that had begun by then', async () => {
    const { cluster, drill: restored, ofDrill, merged } = await withDrill()
    await ofDrill.save(restored.through(20))
    const all = await merged()
    assert.equal((await all.restore(timeOf(cluster, 55))).index, cluster.at(55))
    assert.equal((await all.restore(timeOf(restored, 15))).index, restored.at(15))
    await assert.rejects(all.restore({ unixMs: timeOf(cluster, 60).unixMs + 1 }), /no backup and its log files reach/)
  })

  test('a later name does not make an earlier cluster win, nor hide a damaged backup of the later one', async () => {
    const { cluster, directory, drill: restored, ofDrill, merged } = await withDrill()
    const newest = await ofDrill.backUp(restored.through(20))
    await directory.backUp(cluster, '.unconfirmed.snapshot')
    assert.equal((await (await merged()).restore()).index, restored.at(20))
    await ofDrill.write(newest, encrypted)
    assert.match(await (await merged()).refusal(restored.at(10)), RegExp(`${newest} is damaged`))
  })

  test('the names of its backups show when a cluster began, if a wrong clock has raised its indexes', async () => {
    const { cluster, directory } = await filled()
    letTimePass(24 * hourMs)
    const restored = new Cluster(cluster)
    letTimePass(-24 * hourMs)
    await directory.backUp(restored)
    await directory.save(cluster.through(70), null, true)
    assert.deepEqual(await offered(directory), [cluster.at(70), restored.at(3)])
  })

  test('a later file with a lower index is refused, if no backup shows where the higher cluster began', async () => {
    const { cluster, directory } = await filled()
    const restored = new Cluster(cluster)
    restored.history.shift()
    await directory.backUp(restored)
    assert.equal((await directory.restore()).index, restored.at(3))
    await directory.save(cluster.through(62), null, true)
    assert.match(await directory.refusal(cluster.at(62)), /\.log is later than .* but has a lower index/)
    await directory.backUp(cluster.through(70))
    assert.match(await directory.refusal(restored.at(3)), /\.snapshot is later than .* but has a lower index/)
  })

  test('histories that wrote at the same time are refused, whichever has the newest backup', async () => {
    const { cluster, directory, drill, ofDrill, merged } = await withDrill()
    await directory.save(cluster.through(70))
    await ofDrill.save(drill.through(20), await ofDrill.backUp(drill))
    assert.deepEqual(await offered(await merged()), [cluster.at(70), drill.at(20)])
    await directory.save(cluster.through(80), await directory.backUp(cluster))
    assert.deepEqual(await offered(await merged()), [cluster.at(80), drill.at(20)])
  })

  test('a drill that begins and ends within one log file of production is noticed', async () => {
    const { cluster, directory, drill, ofDrill, merged } = await withDrill()
    cluster.through(62)
    await ofDrill.save(drill.through(20))
    await directory.save(cluster.through(68), await directory.backUp(cluster))
    assert.deepEqual(await offered(await merged()), [cluster.at(68), drill.at(20)])
  })

  test('a time gets the index of each history at that time, and a time before the drill needs none', async () => {
    const { cluster, directory, drill, ofDrill, merged } = await withDrill()
    await directory.save(cluster.through(70))
    await ofDrill.save(drill.through(20))
    assert.deepEqual(await offered(await merged(), timeOf(cluster, 65)), [cluster.at(65), drill.at(10)])
    // Only the drill reaches this time.
    assert.deepEqual(await offered(await merged(), timeOf(drill, 15)), [cluster.at(70), drill.at(15)])
    assert.equal((await (await merged()).restore(timeOf(cluster, 55))).index, cluster.at(55))
  })

  test('no time that passes decides between two clusters', async () => {
    const { cluster, directory, drill, ofDrill, merged } = await withDrill()
    letTimePass(24 * hourMs)
    await directory.save(cluster.through(72), await directory.backUp(cluster))
    assert.deepEqual(await offered(await merged()), [cluster.at(72), drill.at(10)])
    letTimePass(24 * hourMs)
    await ofDrill.backUp(drill.through(21))
    assert.deepEqual(await offered(await merged()), [cluster.at(72), drill.at(21)])
  })
})

describe('files that a copy has changed', () => {
  for (const rename of [
    (name: string) => `orders_${name}`,
    (name: string) => name.replace(/\.\w+$/, ' (1)$&'),
    (name: string) => name.replace('.log', '.LOG.txt'),
  ])
    test(`a log file is used under the name ${rename('FIRST-LAST.log')}`, async () => {
      const { cluster, directory } = await filled()
      const copy = new Directory()
      for (const name of directory.names) await copy.write(rename(name), directory.read(name))
      const { index, unusedFiles } = await copy.restore()
      assert.deepEqual([index, unusedFiles], [cluster.at(60), []])
    })

  test('encrypted twins, hidden files, unfinished files and foreign files change nothing', async () => {
    const { cluster, directory, second } = await filled()
    for (const name of directory.names) await directory.write(`${name}.gpg`, encrypted)
    const later = new Directory()
    await later.add(directory, [second])
    await later.save(cluster.through(70), await later.backUp(cluster))
    const [log, backup] = [String(later.logs.at(-1)), String(later.names.at(-1))]
    for (const name of [`.${log}.x1Yz`, `${log}.tmp`, `.encrypted/${log}`]) await directory.write(name, later.read(log))
    for (const name of [`${backup}.part`, `${backup}.70.invalid`]) await directory.write(name, later.read(backup))
    for (const name of ['notes.txt', 'photos/1.jpg']) await directory.write(name, encrypted)
    const { index, unusedFiles } = await directory.restore()
    assert.deepEqual([index, unusedFiles], [cluster.at(60), []])
  })

  for (const [what, move] of [
    ['is encrypted', (name: string) => [`${name}.gpg`, encrypted] as const],
    ['is renamed and damaged', (name: string) => [`orders_${name}`, encrypted] as const],
    ['lies one folder down', (name: string, bytes: Buffer) => [`logs/${name}`, bytes] as const],
    ['is encrypted one folder down', (name: string) => [`logs/${name}.age`, encrypted] as const],
  ] as const) {
    test(`a last log file that ${what} is refused, and named when an index gives it up`, async () => {
      const { cluster, directory } = await filled()
      const last = String(directory.logs.at(-1))
      const [name, bytes] = move(last, directory.read(last))
      await directory.write(name, bytes)
      await directory.disk.remove(`/backups/${last}`)
      assert.ok((await directory.refusal(cluster.at(50))).includes(`${name} seems to have later writes`))
      const plan = await directory.restore({ index: cluster.at(50) })
      assert.deepEqual(plan.unusedFiles, paths(name))
      assert.doesNotMatch(summarizePlan(plan).loses, /do not show/)
      // The file may hold further entries of that millisecond.
      await assert.rejects(directory.restore(timeOf(cluster, 50)), BeyondFiles)
      await assert.rejects(directory.restore(timeOf(cluster, 55)), ({ message }) => message.includes(name))
      assert.equal((await directory.restore(timeOf(cluster, 49))).index, cluster.at(49))
    })

    test(`a newest backup that ${what} is refused, unless the log reaches further`, async () => {
      const { cluster, directory } = await filled()
      const newest = await directory.backUp(cluster.through(70))
      const [name, bytes] = move(newest, directory.read(newest))
      await directory.write(name, bytes)
      await directory.disk.remove(`/backups/${newest}`)
      assert.ok((await directory.refusal(cluster.at(60))).includes(name))
      await directory.save(cluster.through(75))
      const { index, unusedFiles } = await directory.restore()
      assert.deepEqual([index, unusedFiles], [cluster.at(75), []])
    })
  }

  test('a higher cluster in a subdirectory is refused, also if the lower one wrote later', async () => {
    const { cluster, directory, drill, ofDrill } = await withDrill()
    await ofDrill.save(drill.through(20))
    for (const name of ofDrill.names) await directory.write(`other/${name}`, ofDrill.read(name))
    assert.match(await directory.refusal(cluster.at(60)), /other\/\S+ seems to have later writes/)
    await directory.save(cluster.through(62))
    assert.match(await directory.refusal(cluster.at(62)), /other\/\S+ seems to have later writes/)
  })

  test('a log file whose name has lost its indexes is refused if it reaches further', async () => {
    const { cluster, directory } = await filled()
    const [first, last] = [String(directory.logs[0]), String(directory.logs.at(-1))]
    await directory.write('node.log', Buffer.from('{"level":"info"}'))
    await directory.write('a.log', directory.read(first))
    await directory.write('b (1).LOG', directory.read(last))
    assert.deepEqual((await directory.restore()).unusedFiles, [])
    await directory.disk.remove(`/backups/${last}`)
    assert.match(await directory.refusal(cluster.at(50)), /b \(1\)\.LOG seems to have later writes.*two indexes/)
    await assert.rejects(directory.restoreOne('a.log'), /If it is encrypted.* If it is a log file, give its directory/)
  })

  test('an unreadable log file of a cluster without a backup is named, because it shows no time', async () => {
    const { directory, ofDrill } = await withDrill()
    const [twin, lone] = directory.logs.map((name) => `${name}.age`) as [string, string]
    await ofDrill.add(directory, directory.logs.slice(0, 1))
    for (const name of [twin, lone]) await ofDrill.write(name, encrypted)
    assert.deepEqual((await ofDrill.restore()).unusedFiles, paths(lone))
  })

  test('a point before a gap names the files after the gap', async () => {
    const { cluster, directory } = await filled()
    const [, , , missing, last] = directory.logs
    await directory.disk.remove(`/backups/${missing}`)
    assert.deepEqual((await directory.restore({ index: cluster.at(35) })).unusedFiles, paths(last))
  })

  test('a directory with only encrypted files says what to do with them', async () => {
    const copy = new Directory()
    await copy.write('2030-01-01T00-00-00.000Z.snapshot.age', encrypted)
    await assert.rejects(copy.restore(), /holds no file \*\.snapshot.*snapshot\.age.*decrypted/)
  })
})

describe('the plan', () => {
  test('its files are one backup and its log, and give the same restore alone', async () => {
    const { cluster, directory, first, second } = await filled()
    for (const [listenerAt, backup, logs] of [
      [undefined, second, directory.logs.slice(2)],
      [cluster.at(15), first, directory.logs],
    ] as const) {
      const { files, kept } = await directory.restore({ index: cluster.at(45) }, listenerAt)
      assert.deepEqual(files, paths(backup, ...logs))
      const alone = await new Directory().add(directory, [backup, ...logs])
      assert.deepEqual((await alone.restore({ index: cluster.at(45) }, listenerAt)).kept, kept)
    }
  })

  test('one backup is restored as it is, and the plan names the log that continues it', async () => {
    const { cluster, directory, second } = await filled()
    const { keeps, loses, notUsed } = summarizePlan(await directory.restoreOne(second))
    assert.ok(keeps.includes(`entry ${cluster.at(30)}`))
    assert.match(loses, /at least 30 log entries/)
    assert.match(notUsed.join(), /the log beside this backup.* the directory \/backups /)
    assert.deepEqual(summarizePlan(await directory.restoreOne(await directory.backUp(cluster))).notUsed, [])
  })

  test('a point beyond the files lists the backup that the log of a node could continue', async () => {
    const { cluster, directory, first, second } = await filled()
    await assert.rejects(directory.restore({ index: cluster.at(61) }), { backups: paths(second) })
    await assert.rejects(directory.restore({ index: cluster.at(61) }, cluster.at(15)), { backups: paths(first) })
  })

  test('it is three statements with one count, and each time comes before its index', async () => {
    const { cluster, directory, second } = await filled()
    const summary = summarizePlan(await directory.restore({ index: cluster.at(45) }))
    const [kept, end] = [45, 60].map((number) => new Date(timeOf(cluster, number).unixMs).toISOString())
    assert.deepEqual(describeSummary(summary, false).split('\n'), [
      `Keeps every write through ${kept} (entry ${cluster.at(45)}).`,
      `Loses every later write: at least 15 log entries, through ${end}. Jobs that have finished since then run again, and a repeated request applies again.`,
      `Listeners: A dump from this history fits if its position is between ${cluster.at(30)} and ${cluster.at(45)}. With --listener-at, a dump fits from position ${cluster.at(10)} on. Any other listener stops. A database with a lower position is too old, or from another history. One with a higher position is newer than the restored log, or from another history, and may be the only copy of some commands. Keep a dump of it, and see "If no dump fits" in docs/operate/listener-databases.md.`,
    ])
    assert.match(describeSummary(summary, true), RegExp(`${second}.*15 kept, 0 left out as skipped, 15 lost`, 's'))
  })

  test('it does not ask for a --listener-at that was given', async () => {
    const { cluster, directory } = await filled()
    const plan = await directory.restore({ index: cluster.at(45) }, cluster.at(40))
    assert.doesNotMatch(String(summarizePlan(plan, cluster.at(40)).listeners), /--listener-at/)
  })
})
