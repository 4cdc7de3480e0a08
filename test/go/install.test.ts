// Follows docs/go.md in an empty folder: its commands install the package without a network, and its example runs.

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { cp, mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { promisify } from 'node:util'
import { project } from '../../scripts/build/compile.ts'
import { ClusterProcesses } from '../../scripts/harness/processes.ts'
import { whyNoGo } from '../apps/service-process.ts'

const run = promisify(execFile)
const page = readFileSync(join(project, 'docs/go.md'), 'utf8')
const [example = '', fromArchive = '', fromGit = ''] = [...page.matchAll(/^```\w+\n(.*?)^```$/gms)].map(
  ([, code]) => code,
)

describe('the manual for Go', { skip: whyNoGo() }, () => {
  let cluster: ClusterProcesses
  before(async () => {
    cluster = await ClusterProcesses.start({ size: 1 })
    const onlyFiles = '[protocol]\nallow = never\n[protocol "file"]\nallow = always\n'
    await writeFile(join(cluster.directory, 'gitconfig'), onlyFiles)
  })
  after(() => cluster.close())

  async function follow(name: string, commands: string): Promise<void> {
    const cwd = join(cluster.directory, name)
    await mkdir(cwd)
    await writeFile(join(cwd, 'main.go'), example)
    const env = {
      ...process.env,
      RAFT_SIDECAR_URL: (await cluster.leader()).apiUrl,
      GOPROXY: 'off',
      GOMODCACHE: join(cluster.directory, 'modules'),
      GOFLAGS: '-modcacherw -buildvcs=false',
      GIT_CONFIG_GLOBAL: join(cluster.directory, 'gitconfig'),
    }
    const script = `go mod init example\n${commands}go list raft-sidecar.invalid/raftsidecar/sidecartest >&2\ngo run .`
    const { stdout } = await run('bash', ['-ec', script], { cwd, env })
    assert.equal(stdout, /\/\/ prints: (.*\n)/.exec(example)?.[1])
  }

  it('installs the package from the archive of npm, and its example prints what it says', async () => {
    // The scripts of the package would rebuild dist/ while other tests run the programs in it.
    const pack = ['pack', '--ignore-scripts', '--json', '--pack-destination', cluster.directory]
    const [{ filename }] = JSON.parse((await run('npm', pack, { cwd: project })).stdout)
    await follow('from-archive', fromArchive.replace('ARCHIVE', join(cluster.directory, filename)))
  })

  it('installs the package from a git URL', async () => {
    const cwd = join(cluster.directory, 'repository')
    await cp(join(project, 'src/go'), join(cwd, 'src/go'), { recursive: true })
    const commit = 'git -c user.name=test -c user.email=test@example.invalid -c commit.gpgsign=false commit -qm test'
    await run('bash', ['-ec', `git init -qb main; git add .; ${commit}`], { cwd })
    await follow('from-git', fromGit.replace('REPOSITORY', `file://${cwd}`))
  })
})
