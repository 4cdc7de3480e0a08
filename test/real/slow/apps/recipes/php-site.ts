// Debian's nginx and PHP-FPM with the files of docs/examples/php. Only directories, addresses and secrets are replaced.

import assert from 'node:assert/strict'
import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { chmod, mkdir, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import type { TestContext } from 'node:test'
import Database from 'libsql'
import { project } from '../../../../../scripts/build/compile.ts'
import { freePorts } from '../../../../../scripts/harness/ports.ts'
import type { SidecarProcess } from '../../../../../scripts/harness/processes.ts'
import type { Command } from '../../../../../scripts/harness/subprocess.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { secret } from '../../../../tools/apps/recipes/recipe-cluster.ts'

const nginx = '/usr/sbin/nginx'
const fpm = `/usr/sbin/${readdirSync('/usr/sbin').find((name) => name.startsWith('php-fpm'))}`
const isRoot = process.getuid?.() === 0
export const token = 'the-token-of-the-site'

export function whyNoPhp(): string | false {
  const isInstalled = existsSync(nginx) && String(spawnSync(fpm, ['-m']).stdout).includes('sqlite3')
  return !isInstalled && 'needs nginx, php-fpm and php-sqlite3'
}

// These two take the place of Debian's main files, which name paths that all machines of a test would share.
const nginxMain = `# /etc/nginx/nginx.conf
${isRoot ? 'user www-data;' : ''}
daemon off;
pid /run/nginx.pid;
events {}
http {
  gzip on;
  access_log off;
  ${['client_body', 'fastcgi', 'proxy', 'scgi', 'uwsgi'].map((kind) => `${kind}_temp_path /run/${kind};`).join('\n')}
  include /etc/nginx/conf.d/*.conf;
}`
const fpmMain = `; /etc/php-fpm.conf
[global]
error_log = /run/php-fpm.log
include = /etc/php/*/fpm/pool.d/*.conf`

export class PhpSite {
  readonly url: string
  readonly hooksUrl: string
  /** Takes the place of `/` in the paths of the manual. */
  readonly root: string
  /** What both servers have written to standard error. */
  log = ''
  readonly #servers = new Map<string, ChildProcess>()

  private constructor(root: string, url: string, hooksUrl: string) {
    this.root = root
    this.url = url
    this.hooksUrl = hooksUrl
  }

  /** Without a node, only the hooks work. Both servers end with the test. */
  static async start(t: TestContext, node: SidecarProcess | null, appSecret = secret): Promise<PhpSite> {
    const [url = '', hooksOrigin, unusedUrl = ''] = (await freePorts(3)).map((port) => `http://127.0.0.1:${port}`)
    const root = await mkdtemp(join(tmpdir(), 'raft-php-'))
    const site = new PhpSite(root, url, node?.env.APP_URL ?? `${hooksOrigin}/raft`)
    t.after(async () => {
      await Promise.all([site.#kill(nginx), site.killPhp()])
      await rm(root, { recursive: true })
      const errors = site.log.match(/PHP Fatal error.{0,200}/g)
      if (errors !== null) t.diagnostic(`The last error of PHP, which may be intended: ${errors.at(-1)}`)
    })
    await site.#install(node?.apiUrl ?? unusedUrl, appSecret)
    site.#spawn([nginx, '-e', 'stderr', '-c', `${root}/etc/nginx/nginx.conf`])
    await site.startPhp()
    return site
  }

  async startPhp(): Promise<void> {
    this.#spawn([fpm, '-FO', '-y', `${this.root}/etc/php-fpm.conf`, '-d', `sys_temp_dir=${this.root}/tmp`])
    await until('nginx and PHP-FPM to serve', async () => {
      for (const { exitCode } of this.#servers.values()) assert.equal(exitCode, null, this.log)
      const response = await fetch(this.hooksUrl, { method: 'HEAD' }).catch(() => null)
      return response !== null && response.status !== 502
    })
  }

  killPhp(): Promise<void> {
    return this.#kill(fpm)
  }

  /** All notes in the database file, as pairs of id and text. */
  notes(): unknown[] {
    const db = new Database(`${this.root}/var/lib/notes/notes.db`, { timeout: 60_000 })
    const rows = db.prepare('SELECT id, text FROM notes ORDER BY id').raw().all()
    db.close()
    return rows
  }

  async #install(apiUrl: string, appSecret: string): Promise<void> {
    await chmod(this.root, 0o755)
    for (const folder of ['run/php', 'var/lib/notes', 'tmp']) {
      await mkdir(join(this.root, folder), { recursive: true })
      await chmod(join(this.root, folder), 0o777)
    }
    const example = join(project, 'docs/examples/php')
    const files = readdirSync(example).map((name) => readFileSync(join(example, name), 'utf8'))
    for (const original of [nginxMain, fpmMain, ...files]) {
      const text = original
        .replace(/\/(etc|run|srv|var)\//g, `${this.root}$&`)
        .replace('listen 80;', `listen ${new URL(this.url).host};`)
        .replace('127.0.0.1:8081', new URL(this.hooksUrl).host)
        .replace('http://127.0.0.1:4001', apiUrl)
        .replace('YOUR-SECRET', appSecret)
        .replace('YOUR-TOKEN', token)
      // The first line of each file names its path.
      const file = text.slice(text.indexOf(this.root), text.indexOf('\n'))
      await mkdir(dirname(file), { recursive: true })
      await writeFile(file, isRoot ? text : text.replace(/^.* = www-data\n/gm, ''))
    }
    await symlink('/etc/nginx/fastcgi_params', `${this.root}/etc/nginx/fastcgi_params`)
  }

  /** Each server leads a process group, so that its workers can be killed with it. */
  #spawn([program, ...args]: Command): void {
    const child = spawn(program, args, { detached: true, stdio: ['ignore', 'ignore', 'pipe'] })
    child.stderr.on('data', (chunk) => {
      this.log += chunk
    })
    this.#servers.set(program, child)
  }

  async #kill(program: string): Promise<void> {
    const child = this.#servers.get(program)
    this.#servers.delete(program)
    if (child?.pid === undefined || child.exitCode !== null) return
    process.kill(-child.pid, 'SIGKILL')
    await once(child, 'close')
  }
}
