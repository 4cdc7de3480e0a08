// Builds one of the Go programs that use etcd's own client. It takes the sources that Debian installs, and downloads
// nothing.

import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { compiledDirectory } from '../build/compile.ts'

/** Returns the path of the program. If it cannot be built, says so and returns null. */
export function buildEtcdProgram(name: 'etcd-client' | 'etcd-watcher'): string | null {
  const env = { ...process.env, GO111MODULE: 'off', GOPATH: '/usr/share/gocode', GOFLAGS: '', CGO_ENABLED: '0' }
  const [source, path] = [join(import.meta.dirname, `programs/${name}.go`), join(compiledDirectory, `bench-${name}`)]
  if (spawnSync('go', ['build', '-o', path, source], { env, stdio: ['ignore', 2, 2] }).status === 0) return path
  console.log(
    'etcd is left out because its Go client cannot be built: run "apt-get install golang-go golang-etcd-server-dev"',
  )
  return null
}
