// The environment of a local node or a process of the demo. Settings of the caller's shell must not reach them.

export function childEnvironment(own: Readonly<Record<string, string>> = {}): Record<string, string> {
  const inherited: Record<string, string> = {}
  for (const name of ['PATH', 'HOME', 'TMPDIR', 'LANG', 'TZ', 'LD_LIBRARY_PATH']) {
    const value = process.env[name]
    if (value !== undefined) inherited[name] = value
  }
  return { ...inherited, ...own }
}
