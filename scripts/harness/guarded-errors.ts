// A node survives a bug in a request or in its status, and only logs it. Tests must still fail on each such line.

export function isGuardedError(line: string): boolean {
  return line.includes('"event":"part-broken"') || line.includes('"code":"internal-error"')
}
