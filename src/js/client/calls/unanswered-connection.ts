// A connection to a Pod that has just ended gets no answer. The kernel repeats its first packet to the same Pod, also
// when the address already leads to a new one. Only a new connection reaches that Pod before the session ends.

import type { ClientRequest } from 'node:http'
import { afterTurn, inBackgroundAfter } from '../clock.ts'

const connectPatienceMs = 1000
/** After this many replaced connections, the next one waits, because the network may only be slow. */
export const maxRedials = 3

/** Calls the function if the request has no connection after a second. It has then sent nothing. */
export function ifUnanswered(request: ClientRequest, act: () => void): void {
  // After a blocked event loop, the timer fires before the connection is noticed.
  const check = () => afterTurn(() => request.socket?.connecting && act())
  request.once('close', inBackgroundAfter(connectPatienceMs, check))
}
