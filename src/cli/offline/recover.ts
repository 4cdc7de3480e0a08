// `recover`: one member of a cluster whose majority is lost becomes the only member of a new cluster. Reads its data
// directory, and writes another one or replaces its files.

import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { exitCodes, FatalError } from '../../server/base/errors.ts'
import { type DirectoryConfig, formatAddress } from '../../server/config/config.ts'
import { beginningAfter, spread } from '../../server/founding/beginning.ts'
import { nodeName } from '../../server/raft/configuration.ts'
import { refuseUsed } from '../../server/recovery/new-directory.ts'
import { considerOthers } from '../../server/recovery/others.ts'
import { outvotedWarning } from '../../server/recovery/outvoted.ts'
import { recoveryOf, undeliveredOf } from '../../server/recovery/recover.ts'
import { openSurvivor, type Survivor } from '../../server/recovery/survivor.ts'
import { commandDigest } from '../../server/storage/command-digest.ts'
import { holderOf } from '../../server/storage/directory/directory-lock.ts'
import { nodeDisk } from '../../server/storage/disk/node-disk.ts'
import type { AskNodes } from '../environment.ts'
import { cliExitCodes } from '../exit-codes.ts'
import { usageError } from '../failure.ts'
import type { Printed } from '../sidecar-call.ts'
import { type Replacement, replacing, whatIsKept } from './holding.ts'
import { beginCluster, nextSteps, refusedFor } from './new-cluster.ts'

export interface RecoverOptions {
  readonly acceptLoss?: boolean
  /** Whether a new cluster begins even if other members have one. */
  readonly force?: boolean
  readonly replace?: boolean
  readonly askNodes: AskNodes
  /** Prints a sentence before anything is changed. */
  readonly warn: (sentence: string) => void
  /**
   * Settings of `run`, with the credentials for questions to the other members. May throw, because this command needs
   * no settings.
   */
  readonly settings: () => DirectoryConfig
}

/** The default of SEGMENT_BYTES. Segments of different sizes may follow each other. */
const segmentBytes = 16 * 1024 * 1024

export async function recover(from: string, to: string | undefined, options: RecoverOptions): Promise<Printed> {
  if ((to === undefined) !== (options.replace === true))
    throw usageError('Give either a new data directory or --replace')
  const source = resolve(from)
  if (to === undefined) {
    // Holding a directory would create it.
    if (!existsSync(source)) throw new FatalError(exitCodes.ioError, `Cannot recover ${source}: it does not exist.`)
    return replacing(source, options.warn, (replacement) => recoverTo({ source, target: source, replacement }, options))
  }
  const holder = await holderOf(source).catch(() => null)
  if (holder !== null) {
    const message = `Cannot recover ${source}: process ${holder} uses it. Stop that process first.`
    throw new FatalError(exitCodes.temporaryFailure, message)
  }
  return recoverTo({ source, target: resolve(to), replacement: null }, options)
}

interface Directories {
  readonly source: string
  readonly target: string
  readonly replacement: Replacement | null
}

async function recoverTo({ source, target, replacement }: Directories, options: RecoverOptions): Promise<Printed> {
  const survivor = await openSurvivor(nodeDisk, source)
  try {
    if (replacement === null) await refuseUsed(nodeDisk, target)
    const { identity, recovered, missing } = survivor
    const last = { index: recovered.lastIndex, term: recovered.termRuns.at(-1)?.term ?? recovered.base.term }
    const writtenAt = new Date(recovered.lastTimes.timestampMs).toISOString()
    const name = nodeName(identity.nodeId)
    const found = {
      node: name,
      cluster: identity.cluster,
      last: { ...last, timestamp: writtenAt },
      ...(missing && { missing }),
    }
    const others = considerOthers(last, await askMembers(survivor, options))
    if (others.objections.length > 0 && !options.force)
      return refusedFor(others.objections, { ...found, recovered: false })
    const loss =
      missing && `The end of this log is damaged: the entries ${missing.from} to ${missing.through} are missing.`
    const undelivered = await undeliveredOf(survivor, nextTurn)
    const ofListener =
      undelivered &&
      `The listener has not acknowledged the commands ${undelivered.from} to ${undelivered.through}, and the new cluster cannot deliver them. Use the database of a machine that has them, or propose them again. \`raft-sidecar log dump DIRECTORY --from ${undelivered.from}\` prints them from the old data.`
    const warning =
      [loss, ofListener, await outvotedWarning(survivor)].filter((each) => each !== null).join('\n') || null
    const warned = (json: object, text: string) =>
      warning === null ? { json, text } : { json: { ...json, warning }, text: `${text}\n${warning}` }
    if (!options.acceptLoss) {
      const text = `The log of ${name} in cluster ${identity.cluster} ends with entry ${last.index} of term ${last.term}, written at ${writtenAt}.
Nothing was changed. With --accept-loss, ${name} becomes the only member of a new cluster:
- What the other members committed after that entry is lost. If several members are left, recover the one whose log ends with the highest term, and among those with the highest index.
- Every entry in this log takes effect, even if its client got an error or no answer.
- The other members of the old cluster are refused. They join again after \`raft-sidecar reset\`.`
      return { ...warned({ ...found, recovered: false }, text), exitCode: cliExitCodes.refused }
    }
    const { currentTerm } = recovered.hardState
    const known = {
      index: Math.max(others.last.index, missing?.through ?? 0),
      term: Math.max(others.last.term, currentTerm),
    }
    const after = spread(beginningAfter(known, Date.now()), Math.random())
    const recovery = recoveryOf(survivor, after, nextTurn, commandDigest)
    if (replacement !== null) {
      const kept = `The new cluster keeps everything through entry ${last.index} (${writtenAt}), and loses what other members committed later.`
      options.warn([kept, warning, whatIsKept(replacement)].filter((each) => each !== null).join('\n'))
    }
    await beginCluster({ directory: target, ...recovery, after, segmentBytes, replacement })
    const text = `${replacement ? 'Recovered' : 'Created'} ${target}: ${name} is the only member of a new cluster ${identity.cluster}, with everything through entry ${last.index} of the old one.
${nextSteps(name, after)}`
    const old = replacement && { oldDirectory: replacement.oldDirectory }
    return warned({ ...found, recovered: true, dataDir: target, after, ...old }, text)
  } finally {
    await survivor.snapshot?.close()
  }
}

/** Asks every address that the old data or the settings name. */
function askMembers({ identity, recovered }: Survivor, { askNodes, settings }: RecoverOptions) {
  const { cluster, nodeId } = identity
  const members = recovered.configurations.at(-1)?.configuration.members ?? []
  const own = members.find(({ id }) => id === nodeId)?.peerAddress ?? ''
  const config = settingsOf(settings, cluster)
  const places = [...members, ...(config?.members ?? [])].map(({ peerAddress }) => peerAddress)
  const others = new Set([...places, ...(config?.join ?? []).map(formatAddress)])
  others.delete(own)
  others.delete(config?.peerAddress ?? own)
  const { peerCredentials = null, peerInsecure = false } = config ?? {}
  return askNodes({ cluster, name: nodeName(nodeId), peerAddress: own, peerCredentials, peerInsecure }, [...others])
}

/** Null when there are no settings for this cluster. Without credentials, the command still learns which nodes run. */
function settingsOf(settings: () => DirectoryConfig, cluster: string): DirectoryConfig | null {
  try {
    const config = settings()
    return config.cluster === cluster ? config : null
  } catch {
    return null
  }
}
