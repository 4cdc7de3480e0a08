// Warnings about what works differently than on Redis. A program that meets one keeps running.

/** Some warnings name a queue. */
const maxRemembered = 1000
const given = new Set<string>()

export function warnOnce(message: string): void {
  if (given.has(message)) return
  if (given.size === maxRemembered) given.clear()
  given.add(message)
  process.emitWarning(`raft-sidecar: ${message}`)
}

export function warnOfIgnored(what: string, reason: string): void {
  warnOnce(`${what} has no effect, because ${reason}.`)
}
