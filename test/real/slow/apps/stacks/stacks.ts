// Debian's servers with their settings for production. Each runs the same application, written without our libraries:
// a command `{ text }` adds a note and returns `{ id }`, and GET /notes lists all texts.

import assert from 'node:assert/strict'
import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, writeFileSync } from 'node:fs'
import { chmod, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { request } from 'undici'
import { project } from '../../../../../scripts/build/compile.ts'
import { freePorts } from '../../../../../scripts/harness/ports.ts'
import type { Command } from '../../../../../scripts/harness/subprocess.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { secret } from '../../../../tools/apps/recipes/recipe-cluster.ts'

export type Receiver = 'hooks' | 'listener'

interface Place {
  readonly receiver: Receiver
  /** The port for users. */
  readonly port: string
  /** A port for a second server. */
  readonly innerPort: string
  /** Empty at each start. */
  readonly directory: string
}

export interface Stack {
  readonly name: string
  readonly skip: string | false
  /** The stack refuses or redirects a request without these headers. */
  readonly headers?: Readonly<Record<string, string>>
  /** The hooks are on the inner port. */
  readonly hasOwnPool?: boolean
  /** The application gets the two secrets of a rotation. */
  readonly takesTwoSecrets?: boolean
  /** The other listeners refuse a batch without commands. */
  readonly answersProbes?: boolean
  /** The stack gives its application an empty body in place of one without a length. */
  readonly dropsChunks?: boolean
  servers(place: Place): readonly Command[]
}

const [python, puma, nginx] = ['/usr/bin/python3', '/usr/bin/puma', '/usr/sbin/nginx']
const behindTls = { Host: 'shop.example', 'X-Forwarded-Proto': 'https' }

function hasModules(...names: string[]): boolean {
  const program = 'import importlib.util, sys; sys.exit(not all(map(importlib.util.find_spec, sys.argv[1:])))'
  return spawnSync(python, ['-c', program, ...names]).status === 0
}

export const rack: Stack = {
  name: 'Rack under Puma',
  skip: !(existsSync(puma) && existsSync('/usr/bin/rackup')) && 'needs puma and ruby-rack',
  takesTwoSecrets: true,
  answersProbes: true,
  hasOwnPool: true,
  servers({ receiver, port }) {
    const file = receiver === 'hooks' ? join(project, 'docs/examples/rack/config.ru') : 'rack-listener.ru'
    return [[puma, '--environment', 'production', '--workers', '0', '--bind', `tcp://127.0.0.1:${port}`, file]]
  },
}

export const stacks: readonly Stack[] = [
  {
    name: 'Django under gunicorn',
    skip: !hasModules('django', 'gunicorn') && 'needs python3-django and gunicorn',
    dropsChunks: true,
    headers: behindTls,
    servers: ({ port }) => [
      [python, '-m', 'gunicorn', '--workers', '2', '--preload', '--bind', `127.0.0.1:${port}`, 'django_site'],
    ],
  },
  {
    name: 'FastAPI under uvicorn',
    skip: !hasModules('fastapi', 'uvicorn') && 'needs python3-fastapi and python3-uvicorn',
    headers: behindTls,
    servers: ({ port }) => [[python, '-m', 'uvicorn', '--proxy-headers', '--port', port, 'fastapi_site:app']],
  },
  rack,
  {
    name: 'Express behind nginx',
    skip: !existsSync(nginx) && 'needs nginx',
    headers: { Host: 'shop.example' },
    servers(place) {
      const file = join(place.directory, 'nginx.conf')
      writeFileSync(file, nginxConfiguration(place))
      return [
        [process.execPath, 'express-site.mjs'],
        [nginx, '-e', 'stderr', '-c', file],
      ]
    },
  },
]

/** By default, nginx buffers both directions, and calls the application with HTTP/1.0. */
function nginxConfiguration({ port, innerPort, directory }: Place): string {
  const kinds = ['client_body', 'fastcgi', 'proxy', 'scgi', 'uwsgi']
  return `daemon off;
    pid ${directory}/nginx.pid;
    events {}
    http {
      access_log off;
      gzip on;
      gzip_proxied any;
      gzip_types *;
      ${kinds.map((kind) => `${kind}_temp_path ${directory}/${kind};`).join('\n')}
      server {
        listen 127.0.0.1:${port} default_server;
        return 301 https://shop.example$request_uri;
      }
      server {
        listen 127.0.0.1:${port};
        server_name shop.example;
        include /etc/nginx/proxy_params;
        location / { proxy_pass http://127.0.0.1:${innerPort}; }
        location /raft/ {
          client_max_body_size 0;
          proxy_pass http://127.0.0.1:${innerPort};
        }
      }
    }`
}

/** One instance of the application in a stack. */
export class Site {
  readonly url: string
  /** The APP_URL or APP_WEBHOOK_URL. */
  readonly webhookUrl: string
  /** What a node and `check-hooks` need besides the URL. */
  readonly settings: Readonly<Record<string, string>>
  /** What the servers have written to standard error. */
  log = ''
  readonly #stack: Stack
  readonly #place: Place
  #servers: readonly ChildProcess[] = []

  private constructor(stack: Stack, place: Place) {
    this.#stack = stack
    this.#place = place
    this.url = `http://127.0.0.1:${place.port}`
    const hooksUrl = `http://127.0.0.1:${stack.hasOwnPool ? place.innerPort : place.port}/raft`
    this.webhookUrl = place.receiver === 'hooks' ? hooksUrl : `${this.url}/raft/commands`
    const headers = Object.entries(stack.headers ?? {}).map((header) => header.join(': '))
    this.settings = { APP_SECRET: secret, ...(headers.length > 0 && { APP_HEADERS: headers.join(', ') }) }
  }

  /** Starts nothing yet. The servers end with the test. */
  static async prepare(t: TestContext, stack: Stack, receiver: Receiver): Promise<Site> {
    const [port = '', innerPort = ''] = (await freePorts(2)).map(String)
    const directory = await mkdtemp(join(tmpdir(), 'raft-stack-'))
    const site = new Site(stack, { receiver, port, innerPort, directory })
    t.after(async () => {
      await site.#kill()
      await rm(directory, { recursive: true })
    })
    return site
  }

  /** Kills the servers if they run, and starts them without any state. */
  async startEmpty(sidecarUrl: string): Promise<void> {
    await this.#kill()
    const directory = await mkdtemp(join(this.#place.directory, 'start-'))
    // The workers of nginx run as another user.
    for (const path of [this.#place.directory, directory]) await chmod(path, 0o755)
    const env = {
      PATH: process.env.PATH,
      NODE_ENV: 'production',
      PYTHONDONTWRITEBYTECODE: '1',
      APP_SECRET: this.#stack.takesTwoSecrets ? `whsec_${'next'.repeat(8)} ${secret}` : secret,
      PORT: this.#place.innerPort,
      RAFT_APP_URL: this.webhookUrl,
      RAFT_SIDECAR_URL: sidecarUrl,
      STATE_DIRECTORY: directory,
    }
    this.#servers = this.#stack.servers({ ...this.#place, directory }).map(([program, ...args]) => {
      // Each server leads a process group, so that its workers can be killed with it.
      const child = spawn(program, args, { cwd: import.meta.dirname, env, detached: true, stdio: 'pipe' })
      child.stdout.resume()
      child.stderr.on('data', (chunk) => {
        this.log += chunk
      })
      return child
    })
    await until(`${this.#stack.name} to refuse a request without a signature`, async () => {
      for (const { exitCode } of this.#servers) assert.equal(exitCode, null, this.log)
      const options = { method: 'POST', headers: this.#stack.headers ?? {}, body: '{}', reset: true } as const
      const url = this.#place.receiver === 'hooks' ? `${this.webhookUrl}/apply` : this.webhookUrl
      const response = await request(url, options).catch(() => null)
      await response?.body.dump()
      return response?.statusCode === 401
    })
  }

  async #kill(): Promise<void> {
    const running = this.#servers.filter(({ exitCode, signalCode }) => exitCode === null && signalCode === null)
    this.#servers = []
    for (const { pid } of running) if (pid !== undefined) process.kill(-pid, 'SIGKILL')
    await Promise.all(running.map((child) => once(child, 'close')))
  }
}
