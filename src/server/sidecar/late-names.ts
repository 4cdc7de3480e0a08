// A container may start before its name exists, or while the name still has the address of the container before it.
// A listener at such a name would end the start, so the start waits.

import { once } from 'node:events'
import { createServer, isIP } from 'node:net'
import { setTimeout as delay } from 'node:timers/promises'
import { hasCode } from '../base/errors.ts'
import type { Config } from '../config/config.ts'
import type { Logger } from '../telemetry/logger.ts'

/** Name servers often cache an answer for 30 s. A misspelt name must still end the start. */
const patienceMs = 60_000
const askEveryMs = 250
const passing = ['ENOTFOUND', 'EAI_AGAIN', 'EADDRNOTAVAIL']

/** Resolves when the names of all listeners lead here, or after a minute. A listener then says what fails. */
export async function awaitOwnNames({ peerListen, apiListen, statusListen }: Config, logger: Logger): Promise<void> {
  const endMs = performance.now() + patienceMs
  const listeners = [peerListen, apiListen.kind === 'unix' ? null : apiListen, statusListen]
  for (const host of new Set(listeners.map((address) => address?.host))) {
    if (host === undefined || isIP(host) !== 0 || !(await isElsewhere(host))) continue
    const waiting = `Waiting up to ${patienceMs / 1000} s for the name ${host} to resolve to an address of this machine`
    logger.warn({ event: 'waiting-for-name', host }, `${waiting}. Check its spelling, or listen on 0.0.0.0`)
    while (performance.now() < endMs && (await isElsewhere(host))) await delay(askEveryMs)
  }
}

async function isElsewhere(host: string): Promise<boolean> {
  const server = createServer().listen(0, host)
  try {
    await once(server, 'listening')
    return false
  } catch (error) {
    return passing.some((code) => hasCode(error, code))
  } finally {
    server.close()
  }
}
