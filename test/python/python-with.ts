import { spawnSync } from 'node:child_process'

/** Debian installs modules only for its own Python, which need not be the first on the PATH. */
export function pythonWith(modules: string): string | undefined {
  const program = `import sys, ${modules}; print(sys.executable)`
  for (const name of ['python3', '/usr/bin/python3']) {
    const { status, stdout } = spawnSync(name, ['-c', program], { encoding: 'utf8' })
    if (status === 0) return stdout.trim()
  }
  return undefined
}
