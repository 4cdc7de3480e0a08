// Node.js tries the addresses of a host in turn, and gives each but the last only a fraction of a second. Over a slow
// link, it then abandons the only address that works. So a patient attempt follows, with two seconds for each address.
// Patience from the start would delay every connection to a host whose first address is dead.

import type { Socket } from 'node:net'
import type { BackgroundTimer } from './host-name.ts'

export const patientMs = 2000
/** The options of a patient attempt to connect. */
export const patientOptions = { autoSelectFamilyAttemptTimeout: patientMs } as const

/** Learns from the attempts to connect to one host whether the next one should be patient. */
export class ConnectPatience {
  #isNeeded = false
  #patientAttempts = 0

  /** False while a patient attempt is in progress, so that quick ones notice when a host is back. */
  get isDue(): boolean {
    return this.#isNeeded && this.#patientAttempts === 0
  }

  /** Call it for each socket that has begun to connect. */
  watch(socket: Socket, isPatient: boolean): void {
    if (isPatient) this.#watchPatient(socket)
    else this.#watchQuick(socket)
  }

  #watchQuick(socket: Socket): void {
    socket.once('connectionAttemptTimeout', () => {
      this.#isNeeded = true
      socket.once('connect', () => {
        this.#isNeeded = false
      })
    })
  }

  #watchPatient(socket: Socket): void {
    let hasMetDeadAddress = false
    const end = (hasHelped: boolean) => {
      socket.off('close', failed)
      this.#patientAttempts--
      this.#isNeeded = hasHelped
    }
    const failed = () => end(false)
    this.#patientAttempts++
    socket.once('connectionAttemptTimeout', () => {
      hasMetDeadAddress = true
    })
    socket.once('connect', () => end(!hasMetDeadAddress)).once('close', failed)
  }
}

/**
 * Calls `replace` if an address has run out of time, and the others fail or hang. The socket has then sent nothing.
 * The call comes before the socket's other listeners get its error.
 */
export function ifTooHasty(socket: Socket, after: BackgroundTimer, replace: () => void): void {
  socket.once('connectionAttemptTimeout', () => {
    const stop = () => {
      cancel()
      socket.off('error', giveUp)
    }
    const giveUp = () => {
      stop()
      replace()
    }
    // Node.js sets no limit for the last address.
    const cancel = after(patientMs, giveUp)
    socket.prependListener('error', giveUp).once('connect', stop).once('close', stop)
  })
}
