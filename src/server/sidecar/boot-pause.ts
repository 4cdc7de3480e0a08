// Delays a node's first connection to its peers after a boot. Its disk may have lost writes, and so gone back to the
// term of a deposed leader that has not stepped down yet. With this node, that leader would have a majority again, and
// could fork the log. Most machines boot more slowly than this delay, so their nodes do not wait.

/**
 * Returns the minimum time between a boot and the first connection to peers. A deposed leader steps down within one
 * election timeout, and an election may take another.
 */
export function shortestBootMs(electionTimeoutMaxMs: number): number {
  return 2 * electionTimeoutMaxMs
}

/** Returns how long a node that may have lost writes in a reboot must still wait before it connects to its peers. */
export function bootPauseMs(electionTimeoutMaxMs: number, uptimeSeconds: number): number {
  return Math.max(shortestBootMs(electionTimeoutMaxMs) - 1000 * uptimeSeconds, 0)
}
