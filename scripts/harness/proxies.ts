// A real HAProxy or nginx in front of three applications. Only the addresses differ from the examples in systemd/.

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { project } from '../build/compile.ts'
import type { Ports } from './application-cluster.ts'
import { freePorts } from './ports.ts'
import { Subprocess } from './subprocess.ts'
import { until } from './until.ts'

export const proxyNames = ['haproxy', 'nginx'] as const
export type ProxyName = (typeof proxyNames)[number]

/** Debian installs both programs outside the PATH of ordinary users. */
export const proxyEnv = { PATH: `${process.env.PATH}:/usr/sbin` }

/** Reason to skip a test, or false when the proxy is installed. */
export function whyNoProxy(name: ProxyName): string | false {
  return spawnSync(name, ['-v'], { env: proxyEnv }).error !== undefined && `${name} is not installed`
}

export function exampleOf(name: ProxyName): Promise<string> {
  return readFile(join(project, 'systemd', name === 'haproxy' ? 'haproxy.cfg' : 'nginx.conf'), 'utf8')
}

/** Writes the configuration into the directory, and returns the arguments that run it as one process. */
export async function configure(name: ProxyName, text: string, directory: string): Promise<string[]> {
  const file = join(directory, `${name}.conf`)
  const paths = ['client_body', 'fastcgi', 'proxy', 'scgi', 'uwsgi'].map((kind) => `${kind}_temp_path ${kind};`)
  const main = 'daemon off; master_process off; pid nginx.pid; error_log stderr; events {}'
  await writeFile(file, name === 'haproxy' ? text : `${main} http { access_log off; ${paths.join(' ')} ${text} }`)
  return name === 'haproxy' ? ['-db', '-f', file] : ['-e', 'stderr', '-p', directory, '-c', file]
}

/** Resolves when the proxy answers, even with 503. `example` is the text of the configuration, if a user changed it. */
export async function startProxy(name: ProxyName, nodes: readonly Ports[], directory: string, example?: string) {
  const address = `127.0.0.1:${(await freePorts(1))[0]}`
  let text = (example ?? (await exampleOf(name))).replace('0.0.0.0:8200', address)
  // Only root can become another user.
  if (process.getuid?.() !== 0) text = text.replace(/^ +(user|group) haproxy$/gm, '')
  for (const [at, { port, statusPort }] of nodes.entries()) {
    text = text
      .replaceAll(`10.0.0.${at + 1}:8080`, `127.0.0.1:${port}`)
      .replaceAll(`10.0.0.${at + 1}:4002`, `127.0.0.1:${statusPort}`)
      .replaceAll(`10.0.0.${at + 1} port 4002`, `127.0.0.1 port ${statusPort}`)
  }
  assert.deepEqual([...new Set(text.match(/\d+(\.\d+){3}/g))], ['127.0.0.1'], 'The example has an unknown address')
  const proxy = new Subprocess(name)
  proxy.run([name, ...(await configure(name, text, directory))], { env: proxyEnv })
  const url = `http://${address}`
  await until(`${name} to answer`, () => {
    assert(proxy.isRunning, `${name} ended unexpectedly: ${proxy.log.join('')}`)
    return fetch(url, { method: 'HEAD' }).catch(() => null)
  })
  return { url, pid: proxy.pid, close: () => proxy.stop() }
}
