// Lets only one process use a data directory. It uses node:fs directly, because it is about processes and never runs in
// the simulator.
//
// The file `owner-<n>` with the highest number names the process that holds the directory, and is never removed. A
// process claims the directory by linking a finished file to the next number, which the kernel grants to one process
// only. Before that, the current owner must be proved dead or have released the directory. So a dead owner never blocks
// the directory, and a live one keeps it, however long it is paused.
//
// The owner also refreshes a lock of proper-lockfile. Through it the owner notices that the directory was taken away.
// Where the owner's pid means nothing, a process watches the lock to see whether the owner lives: in another container,
// and on another machine with a shared file system.

import { randomUUID } from 'node:crypto'
import * as fs from 'node:fs'
import { link, readdir, readFile, readlink, rm, stat, statfs, writeFile } from 'node:fs/promises'
import { constants, hostname } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import lockfile from 'proper-lockfile'
import { exitCodes, FatalError, hasCode } from '../../base/errors.ts'
import { diskFailure } from '../damage.ts'
import { isDiskFull } from '../disk/disk.ts'
import { nodeDisk } from '../disk/node-disk.ts'
import { reserveName } from '../disk/space.ts'
import { isPortBound, ownLifeSign } from './life-sign.ts'
import type { LockOwner } from './lock-owner.ts'
import { parseOwner, startTimeOf } from './lock-owner.ts'

const ownerPattern = /^owner-(\d+)$/
const staleMs = 10_000
const updateMs = 2_000
/** The lock of an owner that died long ago is not watched. Clocks of two machines may differ by less than this. */
const oldMs = 60_000
/** File systems that may answer `stat` from a cache, by their types in statfs(2). */
const cachingTypes = { nfs: 0x6969, fuse: 0x65735546, cifs: 0xff534d42, smb2: 0xfe534d42 }

/** The text of each owner's file that this process has written. */
let ownDescription = ''

/**
 * Creates the directory if it is missing. Resolves with a function that releases it. Rejects with FatalError
 * `temporaryFailure` when another live process holds it. `onCompromised` is called when the lock was taken away or
 * cannot be kept: the process must stop immediately.
 */
export async function lockDirectory(
  directory: string,
  onCompromised: (error: FatalError) => void,
): Promise<() => Promise<void>> {
  try {
    await nodeDisk.makeDirectory(directory)
    const claim = await freeingReserveIfFull(directory, () => claimOwnership(directory))
    const lockPath = lockPathIn(directory)
    // The claim succeeded, so a lock that is left here belongs to a dead process.
    await rm(lockPath, { recursive: true, force: true })
    const isCaching = Object.values(cachingTypes).includes((await statfs(directory)).type >>> 0)
    const unlock = await freeingReserveIfFull(directory, () =>
      lockfile.lock(directory, {
        lockfilePath: lockPath,
        stale: staleMs,
        update: updateMs,
        ...(isCaching && { fs: refreshingAlso(claim) }),
        ...(process.platform !== 'linux' && { fs: watchingOnly(claim) }),
        onCompromised: (error) => onCompromised(lost(directory, error)),
      }),
    )
    return async () => {
      await unlock().catch(() => {})
      // A description that is incomplete, as on a full disk, releases the directory, too.
      await writeFile(claim.path, JSON.stringify({ ...claim.owner, released: true })).catch(unlessDiskFull)
    }
  } catch (error) {
    throw diskFailure(`lock the data directory ${directory}`, error)
  }
}

/**
 * Makes each refresh of the lock touch the owner's file first. A cache can hide that another process has replaced the
 * lock. But that process has also removed this file, and a write always reaches the server.
 */
function refreshingAlso(claim: Claim) {
  function utimes(lockPath: string, accessed: Date, modified: Date, done: fs.NoParamCallback): void {
    fs.utimes(claim.path, accessed, modified, (error) =>
      error ? done(error) : fs.utimes(lockPath, accessed, modified, done),
    )
  }
  return { ...fs, utimes }
}

/**
 * Makes the lock count as taken away only when the owner's file has changed or is gone. The lock is a directory, whose
 * time also changes when the Finder writes a file into it.
 */
function watchingOnly(claim: Claim) {
  const stat = (_lockPath: string, done: (error: Error | null, stats: fs.Stats) => void) => fs.stat(claim.path, done)
  return { ...refreshingAlso(claim), stat }
}

/**
 * A node must start on a full disk, to serve reads and to compact. It needs a few blocks, and the reserve provides
 * them.
 */
async function freeingReserveIfFull<T>(directory: string, step: () => Promise<T>): Promise<T> {
  try {
    return await step()
  } catch (error) {
    if (!isDiskFull(error)) throw error
    // If a live process holds the directory, it finds out that the reserve is gone when it needs it.
    await rm(join(directory, reserveName), { force: true })
    await nodeDisk.syncDirectory(directory)
    return await step()
  }
}

/** A full disk does not matter here, because the end of this process also releases the directory. */
function unlessDiskFull(error: unknown): void {
  if (!isDiskFull(error)) throw error
}

/** Pid of the live process that holds the directory, or null. Only reads. */
export async function holderOf(directory: string): Promise<number | null> {
  const highest = (await ownerNumbers(directory)).at(-1) ?? 0
  return (await livingOwner(directory, highest))?.pid ?? null
}

/** Whether the lock of this process still exists, and no other process has claimed the directory since. Only reads. */
export function isStillOwner(directory: string): boolean {
  if (!fs.existsSync(lockPathIn(directory))) return false
  const highest = numbersOf(fs.readdirSync(directory)).at(-1)
  // A script that deletes files may have deleted the owner's file too.
  if (highest === undefined) return true
  const text = fs.readFileSync(join(directory, `owner-${highest}`), 'utf8')
  return text === '' || text === ownDescription
}

interface Claim {
  readonly path: string
  readonly owner: LockOwner
}

async function claimOwnership(directory: string): Promise<Claim> {
  const owner = await describeSelf()
  ownDescription = JSON.stringify(owner)
  const prepared = join(directory, `owner-${randomUUID()}.tmp`)
  try {
    await writeFile(prepared, ownDescription)
    while (true) {
      const highest = (await ownerNumbers(directory)).at(-1) ?? 0
      await refuseIfAlive(directory, highest)
      const mine = highest + 1
      const path = join(directory, `owner-${mine}`)
      if (!(await linked(prepared, path))) continue
      // Another process may have claimed a higher number since this one read the list. The highest number holds the
      // directory.
      const numbers = await ownerNumbers(directory)
      if ((numbers.at(-1) ?? 0) > mine) {
        await rm(path, { force: true })
        continue
      }
      for (const number of numbers) if (number < mine) await rm(join(directory, `owner-${number}`), { force: true })
      return { path, owner }
    }
  } finally {
    await rm(prepared, { force: true })
  }
}

async function refuseIfAlive(directory: string, number: number): Promise<void> {
  const owner = await livingOwner(directory, number)
  if (owner === null) return
  throw new FatalError(
    exitCodes.temporaryFailure,
    `Cannot use the data directory ${directory}: process ${owner.pid} holds it. Stop that process, or choose another directory. If this is only a copy of its directory, leave that process running, and do not start the copy.`,
  )
}

async function livingOwner(directory: string, number: number): Promise<LockOwner | null> {
  if (number === 0) return null
  const path = join(directory, `owner-${number}`)
  const text = await readIfThere(path)
  const owner = text === null ? null : parseOwner(text)
  return owner !== null && (await holds(directory, path, owner)) ? owner : null
}

async function holds(directory: string, path: string, owner: LockOwner): Promise<boolean> {
  if (owner.released) return false
  if (process.platform !== 'linux') return await holdsWithoutProc(directory, path, owner)
  // Another boot id is an earlier boot of this machine, or another machine.
  const isNear = owner.bootId === (await readBootId()) && owner.pidNamespace === (await pidNamespace())
  if (!isNear) return await isRefreshed(directory, path)
  const stat = await readIfThere(`/proc/${owner.pid}/stat`)
  if (stat === null) return exists(owner.pid) && (await isRefreshed(directory, path))
  return startTimeOf(stat) === owner.startTime
}

async function holdsWithoutProc(directory: string, path: string, { pid, lifeSign }: LockOwner): Promise<boolean> {
  // Another process may have the pid or the port of a dead owner, but hardly both. The host name is not compared here,
  // because a laptop may change its name with the network.
  if (lifeSign !== undefined && exists(pid) && (await isPortBound(lifeSign))) return true
  return lifeSign?.host !== hostname() && (await isRefreshed(directory, path))
}

/** Also finds a process that /proc does not show, as with ProtectProc=invisible. */
function exists(pid: number): boolean {
  try {
    process.kill(pid, 0)
    return true
  } catch (error) {
    return hasCode(error, 'EPERM')
  }
}

/**
 * Watches whether the owner refreshes its lock, or takes it after its claim. Only a change counts, because the owner
 * may have another clock.
 */
async function isRefreshed(directory: string, path: string): Promise<boolean> {
  const before = await refreshedMs(directory, path)
  if (before < Date.now() - oldMs) return false
  for (let watchedMs = 0; watchedMs < staleMs; watchedMs += staleMs / 40) {
    await delay(staleMs / 40)
    if ((await refreshedMs(directory, path)) !== before) return true
  }
  return false
}

/**
 * NFS and FUSE may answer `stat` from a cache for longer than the lock is watched. Reading a file or a directory makes
 * them ask their server again.
 */
async function refreshedMs(directory: string, path: string): Promise<number> {
  const lockPath = lockPathIn(directory)
  // The cache may also remember that the lock did not exist.
  await readdir(directory)
  await Promise.allSettled([readFile(path), readdir(lockPath)])
  return Math.max(await modifiedMs(path), await modifiedMs(lockPath))
}

async function modifiedMs(path: string): Promise<number> {
  try {
    return (await stat(path)).mtimeMs
  } catch (error) {
    if (hasCode(error, 'ENOENT')) return 0
    throw error
  }
}

async function describeSelf(): Promise<LockOwner> {
  if (process.platform !== 'linux') {
    const lifeSign = await ownLifeSign()
    return { pid: process.pid, bootId: '', pidNamespace: '', startTime: '', released: false, lifeSign }
  }
  const started = await startTime(process.pid)
  if (started === null) throw new Error('Cannot find this process in /proc')
  return {
    pid: process.pid,
    bootId: await readBootId(),
    pidNamespace: await pidNamespace(),
    startTime: started,
    released: false,
  }
}

export async function readBootId(): Promise<string> {
  const path = '/proc/sys/kernel/random/boot_id'
  const text = await readIfThere(path)
  if (text !== null) return text.trim()
  throw new FatalError(
    exitCodes.configuration,
    `Cannot tell whether another process holds the data directory: ${path} is hidden. Remove ProcSubset= from the unit, or mount all of /proc.`,
  )
}

function pidNamespace(): Promise<string> {
  return readlink('/proc/self/ns/pid')
}

async function startTime(pid: number): Promise<string | null> {
  const stat = await readIfThere(`/proc/${pid}/stat`)
  return stat === null ? null : startTimeOf(stat)
}

async function ownerNumbers(directory: string): Promise<number[]> {
  return numbersOf(await readdir(directory))
}

function numbersOf(names: readonly string[]): number[] {
  const numbers = names.map((name) => Number(ownerPattern.exec(name)?.[1] ?? 0))
  return numbers.filter((number) => number > 0).sort((a, b) => a - b)
}

/** False when another process was first. */
async function linked(from: string, to: string): Promise<boolean> {
  try {
    await link(from, to)
    return true
  } catch (error) {
    if (hasCode(error, 'EEXIST')) return false
    throw error
  }
}

async function readIfThere(path: string): Promise<string | null> {
  try {
    return await readFile(path, 'utf8')
  } catch (error) {
    // Reading the state of a process that ends meanwhile fails with ESRCH.
    if (hasCode(error, 'ENOENT') || hasCode(error, 'ESRCH')) return null
    throw error
  }
}

function lockPathIn(directory: string): string {
  return join(directory, 'lock')
}

/** The lock was taken away, or disk errors have lasted so long that others may take it for stale. */
function lost(directory: string, cause: Error): FatalError {
  // The library overwrites the code of a system error.
  const isDiskFailure = 'errno' in cause && cause.errno !== -constants.errno.ENOENT
  if (isDiskFailure) return diskFailure(`keep the lock on the data directory ${directory}`, cause)
  return new FatalError(
    exitCodes.temporaryFailure,
    `The lock on the data directory ${directory} was taken away (${cause.message}): another process may be writing there.`,
    { cause },
  )
}
