import { spawnSync } from 'node:child_process'
import { delimiter, join } from 'node:path'

/** The first Python on the PATH that has the modules. Debian installs them only for its own, which may come later. */
export function pythonWith(modules: string): string | undefined {
  const program = `import sys, ${modules}; print(sys.executable)`
  for (const folder of new Set([...(process.env.PATH ?? '').split(delimiter), '/usr/bin'])) {
    const { status, stdout } = spawnSync(join(folder, 'python3'), ['-c', program], { encoding: 'utf8' })
    if (status === 0) return stdout.trim()
  }
  return undefined
}
