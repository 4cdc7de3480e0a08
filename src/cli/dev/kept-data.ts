// The directory of `dev --data`. A file marks it, so that `dev` never opens the data of a real node. The file also
// holds the ports at which the members know each other.

import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { exitCodes, FatalError, messageOf } from '../../server/base/errors.ts'
import { holderOf } from '../../server/storage/directory/directory-lock.ts'
import { isFinderFile } from '../../server/storage/disk/finder-files.ts'
import { usageError } from '../failure.ts'
import { parseInput } from '../input.ts'
import { freePorts, listenError } from './ports.ts'

/** Creates the directory at the first run. Replaces a kept port that another program has taken meanwhile. */
export async function keptPeerPorts(directory: string, nodes: number): Promise<readonly number[]> {
  const file = join(directory, 'raft-sidecar-dev.json')
  const cannot = cannotKeep(directory)
  function keep(peerPorts: readonly number[], flag: 'w' | 'wx'): readonly number[] {
    onDisk(directory, () => writeFileSync(file, `${JSON.stringify({ peerPorts })}\n`, { flag }))
    return peerPorts
  }
  function ignoreInGit(): void {
    const ignore = join(directory, '.gitignore')
    if (!existsSync(ignore)) onDisk(directory, () => writeFileSync(ignore, '*\n'))
  }

  if (!existsSync(file)) {
    onDisk(directory, () => mkdirSync(directory, { recursive: true }))
    if (!onDisk(directory, () => readdirSync(directory)).every(isHarmless))
      throw usageError(`${cannot}: it holds files that are not from dev. Give a new or empty directory`)
    ignoreInGit()
    return keep(await freePorts(nodes), 'wx')
  }
  const { peerPorts } = Object(parseInput(onDisk(directory, () => readFileSync(file, 'utf8'))))
  if (!Array.isArray(peerPorts) || !peerPorts.every((port) => Number.isInteger(port) && port > 0 && port < 65_536))
    throw new FatalError(exitCodes.dataError, `${cannot}: ${file} is damaged. Delete the directory, or give another`)
  if (peerPorts.length !== nodes)
    throw usageError(`${cannot}: it was made with --nodes ${peerPorts.length}. Give that, or another directory`)
  ignoreInGit()
  // A single node listens for peers on any free port.
  const errors = nodes === 1 ? [null] : await Promise.all(peerPorts.map(listenError))
  if (errors.every((error) => error === null)) return peerPorts
  for (let node = 1; node <= nodes; node++) {
    const pid = await holderOf(join(directory, `n${node}`)).catch(() => null)
    if (pid !== null)
      throw new FatalError(exitCodes.unavailable, `${cannot}: the process ${pid} uses it. Stop the other dev`)
  }
  // The nodes find each other at the new addresses in MEMBERS, as after a move to other machines.
  const spare = (await freePorts(2 * nodes)).filter((port) => !peerPorts.includes(port))
  return keep(
    peerPorts.map((port, at) => (errors[at] === null ? port : spare[at])),
    'w',
  )
}

/** Returns the secret of an earlier run, so that a running application can keep it. Otherwise saves `drawn`. */
export function keptSecret(directory: string, drawn: string): string {
  const file = join(directory, 'app-secret')
  const kept = existsSync(file) ? onDisk(directory, () => readFileSync(file, 'utf8')).trim() : ''
  if (/^whsec_[A-Za-z0-9+/]{32}$/.test(kept)) return kept
  onDisk(directory, () => writeFileSync(file, `${drawn}\n`, { mode: 0o600 }))
  return drawn
}

function onDisk<Result>(directory: string, act: () => Result): Result {
  try {
    return act()
  } catch (cause) {
    const message = `${cannotKeep(directory)}: ${messageOf(cause)}. Give another --data`
    throw new FatalError(exitCodes.ioError, message, { cause })
  }
}

function cannotKeep(directory: string): string {
  return `Cannot keep the data in ${directory}`
}

function isHarmless(name: string): boolean {
  return ['.gitignore', '.gitkeep', 'lost+found'].includes(name) || isFinderFile(name)
}
