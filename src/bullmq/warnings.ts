// Warnings about what works differently than on Redis. A program that meets one keeps running.

const given = new Set<string>()

export function warnOnce(message: string): void {
  if (given.has(message)) return
  given.add(message)
  process.emitWarning(`raft-sidecar: ${message}`)
}

export function warnOfIgnored(what: string, reason: string): void {
  warnOnce(`${what} has no effect, because ${reason}.`)
}
