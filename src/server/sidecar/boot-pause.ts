// Keeps a node away from the others right after a boot. Its disk may have gone back to the term of a deposed leader
// that has not stepped down yet. With this node, that leader would have a majority again, and could fork the history.
// Most machines take longer than this to boot, so their nodes do not wait.

/** A leader steps down one election timeout after its last answers. An election in progress may take another one. */
export function shortestBootMs(electionTimeoutMaxMs: number): number {
  return 2 * electionTimeoutMaxMs
}

/** How long an unconfirmed node must still wait before it connects. */
export function bootPauseMs(electionTimeoutMaxMs: number, uptimeSeconds: number): number {
  return Math.max(shortestBootMs(electionTimeoutMaxMs) - 1000 * uptimeSeconds, 0)
}
