// Binds an address. If that fails, the error says what to do. The socket file of a dead process is removed, but only
// when nothing answers on it.

import { lstat, unlink } from 'node:fs/promises'
import type { Server } from 'node:http'
import { connect } from 'node:net'
import { exitCodes, FatalError } from '../../base/errors.ts'
import type { ApiOptions, ListenTarget } from '../options.ts'

export interface Listening {
  readonly api: ListenTarget
  readonly status: ListenTarget | null
}

/**
 * Binds the listener for the application, and that for other machines if there is one. Throws FatalError when an
 * address cannot be bound.
 */
export async function listenOnAll(
  api: Server,
  status: Server | null,
  { listen, statusListen }: Pick<ApiOptions, 'listen' | 'statusListen'>,
): Promise<Listening> {
  const bound = await listenOn(api, listen, 'API_LISTEN')
  if (status === null || statusListen === null) return { api: bound, status: null }
  return { api: bound, status: await listenOn(status, statusListen, 'STATUS_LISTEN') }
}

/** `setting` is the variable that holds the address. Resolves with the address that was bound. */
async function listenOn(server: Server, target: ListenTarget, setting: string): Promise<ListenTarget> {
  if ('path' in target) await clearSocketPath(target.path, setting)
  await new Promise<void>((resolve, reject) => {
    const failed = (error: NodeJS.ErrnoException) => reject(cannotListen(setting, target, error))
    server.once('error', failed)
    server.listen('path' in target ? { path: target.path } : { host: target.host, port: target.port }, () => {
      server.off('error', failed)
      resolve()
    })
  })
  const bound = server.address()
  return 'host' in target && bound !== null && typeof bound === 'object'
    ? { host: target.host, port: bound.port }
    : target
}

async function clearSocketPath(path: string, setting: string): Promise<void> {
  const found = await lstat(path).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return null
    throw cannotListen(setting, { path }, error)
  })
  if (found === null) return
  if (!found.isSocket()) {
    throw unavailable(setting, { path }, 'the path exists and is not a socket. Remove the file or give another path')
  }
  if (await answers(path)) throw unavailable(setting, { path }, inUse)
  await unlink(path).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'ENOENT') throw cannotListen(setting, { path }, error)
  })
}

/** Only a refusal proves that no process listens: a full backlog or a missing permission does not. */
function answers(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ path })
    socket.once('connect', () => {
      socket.destroy()
      resolve(true)
    })
    socket.once('error', (error: NodeJS.ErrnoException) => {
      resolve(error.code !== 'ECONNREFUSED' && error.code !== 'ENOENT')
    })
  })
}

function cannotListen(setting: string, target: ListenTarget, error: NodeJS.ErrnoException): FatalError {
  const { code = '', message } = error
  return unavailable(setting, target, reasons[code] ?? `the system says ${code || message}. Give another address`)
}

const noPermission = 'this user has no permission. Give a port above 1023, or a directory that the user can write to'
const noInterface = 'no interface of this machine has this address. Give an address of this machine'
const inUse = 'another process listens there. Stop it, or give another address'

const reasons: Readonly<Record<string, string>> = {
  EADDRINUSE: inUse,
  EACCES: noPermission,
  EPERM: noPermission,
  EADDRNOTAVAIL: noInterface,
  ENOTFOUND: noInterface,
}

function unavailable(setting: string, target: ListenTarget, why: string): FatalError {
  const address = 'path' in target ? `unix:${target.path}` : `${target.host}:${target.port}`
  return new FatalError(exitCodes.unavailable, `Cannot listen on ${setting}=${address}: ${why}.`)
}
