// The runbooks "Restore a backup" and "Undo a restore", while clients write.

import assert from 'node:assert/strict'
import { until } from '../../../../scripts/harness/until.ts'
import { beginningAfter } from '../../../../src/server/founding/beginning.ts'
import type { ApplicationState } from '../../../tools/cluster/application/main.ts'
import type { Clients } from './clients.ts'
import type { Machine } from './machine.ts'
import type { Operator } from './operator.ts'

export interface Running {
  readonly operator: Operator
  readonly members: readonly Machine[]
  readonly clients: Clients
  /** Waits until clients can write, and every application has every acknowledged write. */
  settled(): Promise<void>
}

interface Moment {
  readonly time: string
  /** Writes that were acknowledged before the time. */
  readonly before: ReadonlySet<string>
  /** Also those that were in progress, which may fall on either side. */
  readonly possible: ReadonlySet<string>
}

type Blocks = readonly string[]

/** Refusals stop no node. Then the cluster goes back to a time, and to a later one. */
export async function checkRestores(running: Running, [choose = '', commands = '', startAgain = '']: Blocks) {
  const { operator, members, clients } = running
  const [early, late] = [await afterBackup(running), await momentOf(running)]
  const withoutStop = operator.paste('ssh -n root@n1 raft-sidecar-install $name --restore')
  await assert.rejects(withoutStop, /Nothing was changed/)

  const pids = () => Promise.all(members.map((each) => each.sh('systemctl show -P MainPID raft-sidecar@orders')))
  const before = await pids()
  await assert.rejects(operator.paste(`${withTime(choose, '2050-01-01 10:00Z')}\n${commands}`), /Cannot go back/)
  assert.match(await operator.paste(withTime(choose, early.time)), /Loses /)
  assert.deepEqual(await pids(), before)
  await operator.paste(`each "systemctl stop raft-sidecar@$name"\n${startAgain}`)
  await running.settled()

  const original = [...clients.acknowledged.keys()]
  for (const moment of [early, late]) {
    const first = firstIndex()
    await operator.paste(`${await variablesOf(operator, choose, moment)}\n${commands}`)
    await checkRestored(running, { moment, original, first })
  }
}

/** The block ends after each command, and in the middle of each loop. What the restored node has accepted stays. */
export async function checkInterruptedRestores(running: Running, [choose = '', block = '']: Blocks) {
  const { operator, clients } = running
  const moment = await afterBackup(running)
  const original = [...clients.acknowledged.keys()]
  const commands = block.trim().split(' &&\n')
  const restoring = commands.findIndex((command) => command.endsWith('"$restore"'))
  assert.ok(restoring > 0, 'the block has a command that restores')
  for (const [at, command] of commands.entries()) {
    const isChangingLoop = /each .*(stop|--rejoin)/.test(command)
    for (const last of isChangingLoop ? [`machines='n1 n2' && ${command}`, command] : [command]) {
      const variables = await variablesOf(operator, choose, moment)
      const first = firstIndex()
      await operator.paste(`${variables}\n${[...commands.slice(0, at), last].join(' &&\n')}`)
      if (at >= restoring) await clients.write(5)
      await operator.paste(`${variables}\n${block}`)
      await checkRestored(running, { moment, original, first })
    }
  }
}

/** One name undoes two restores, with a recovery afterwards. A third is undone by the installer alone. */
export async function checkUndo(running: Running, blocks: { readonly restore: Blocks; readonly undo: Blocks }) {
  const { operator, members, clients } = running
  const [choose = '', restore = ''] = blocks.restore
  const [list = '', putBack = '', recover = ''] = blocks.undo
  const moment = await afterBackup(running)

  /** Returns the variables of the first restore, and the writes that an undo must bring back. */
  async function restoreByMistake(times: number) {
    const variables = await variablesOf(operator, choose, moment)
    // The last acknowledged writes are then missing from the log of n1.
    await operator.paste('ssh -n root@n1 systemctl stop raft-sidecar@$name')
    await clients.write(5)
    const first = firstIndex()
    await operator.paste(`${variables}\n${restore}`)
    const original = new Map([...clients.acknowledged].filter(([, index]) => index < first))
    for (let done = 1; done < times; done++)
      await operator.paste(`${await variablesOf(operator, choose, moment)}\n${restore}`)
    await clients.write(5)
    await operator.paste('each "systemctl stop application@$name"')
    return { variables, original }
  }

  async function checkBack(original: ReadonlyMap<string, number>): Promise<void> {
    clients.forget(() => true)
    for (const [key, index] of original) clients.acknowledged.set(key, index)
    await operator.paste('each "rm -r /var/lib/private/$name/* && systemctl start application@$name"')
    await running.settled()
  }

  const twice = await restoreByMistake(2)
  const highest = Math.max(...clients.acknowledged.values())
  const name = /old-\w+/.exec(twice.variables)?.[0]
  assert.equal((await operator.paste(list)).match(new RegExp(`${name} +through entry`, 'g'))?.length, members.length)
  assert.match(await operator.paste(`${twice.variables}\nmachines=n1\n${putBack}`), /lowers fencing tokens/)
  const newest = newestIn(await operator.paste(`${twice.variables}\n${putBack}`))
  assert.notEqual(newest, 'n1')
  await operator.paste(recover.replaceAll('n1', newest))
  await checkBack(twice.original)
  assert.ok(Math.max(...clients.acknowledged.values()) > highest, 'the indexes, and so the tokens, keep rising')

  const once = await restoreByMistake(1)
  await operator.paste(`${once.variables}
    each "systemctl stop raft-sidecar@$name" && each "raft-sidecar-install $name --undo $old"`)
  await checkBack(once.original)
}

/** The node whose current files end last, by the output of `reset --list`. */
function newestIn(output: string): string {
  const ends = [...output.matchAll(/^(n\d) has in .*\n +current files +through entry (\d+) of term (\d+)/gm)]
  const [newest] = ends.sort((a, b) => Number(b[3]) - Number(a[3]) || Number(b[2]) - Number(a[2]))
  return newest?.[1] ?? assert.fail(output)
}

async function afterBackup(running: Running): Promise<Moment> {
  await running.operator.paste('ssh -n root@n1 systemctl start raft-sidecar-backup@$name')
  return await momentOf(running)
}

async function momentOf({ clients, operator }: Running): Promise<Moment> {
  await clients.write(10)
  const before = new Set(clients.acknowledged.keys())
  await clients.write(2)
  const time = new Date().toISOString()
  await clients.write(3)
  const possible = new Set(clients.acknowledged.keys())
  // A running node saves its commit index once per second.
  const check = `ssh -n root@n1 raft-sidecar-install $name --restore --until ${time} --dry-run`
  await until(`n1 to reach ${time}`, () => operator.paste(check).catch(() => null))
  return { time, before, possible }
}

function withTime(choose: string, time: string): string {
  return choose.replace(/'2030[^']*'/, `'${time}'`)
}

/** Pastes the block that chooses the point. Returns commands that set its variables in the next shell. */
async function variablesOf(operator: Operator, choose: string, { time }: Moment): Promise<string> {
  const output = await operator.paste(`${withTime(choose, time).trim()} && declare -p old restore`)
  return output.slice(output.indexOf('declare --'))
}

/** `first` is the lowest index of the restored cluster, which must lose none of its own writes. */
async function checkRestored(
  { clients, members, settled }: Running,
  {
    moment,
    original,
    first,
  }: { readonly moment: Moment; readonly original: readonly string[]; readonly first: number },
): Promise<void> {
  const { time, before, possible } = moment
  clients.forget((key, index) => index < first && !before.has(key))
  await settled()
  for (const machine of members) {
    const applied = await appliedBy(machine)
    const wrong = original.filter((key) => (applied.has(key) ? !possible.has(key) : before.has(key)))
    assert.deepEqual(wrong, [], `${machine.name} has exactly the writes before ${time}`)
  }
}

/** A new cluster, which `restore` or `recover` begins from now on, has only higher indexes. */
export function firstIndex(): number {
  return beginningAfter({ index: 0, term: 0 }, Date.now()).index
}

/** Keys of the writes that the application of a machine has applied. */
export async function appliedBy({ address }: Machine): Promise<ReadonlySet<string>> {
  const { effects } = (await (await fetch(`http://${address}:8080/state`)).json()) as ApplicationState
  return new Set(effects.map(({ write }) => write.key))
}
