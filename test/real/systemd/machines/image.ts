// The root directory of Debian that every machine of the test shares. Creating it takes a minute, so it is kept.

import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { mkdir, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { crc32 } from 'node:zlib'

const run = promisify(execFile)

export const cache = '/var/cache/raft-sidecar-test'

/** Programs of this machine that the test needs, each with its Debian package. */
const tools = {
  debootstrap: 'debootstrap',
  'systemd-nspawn': 'systemd-container',
  ip: 'iproute2',
  haproxy: 'haproxy',
  faketime: 'faketime',
  openssl: 'openssl',
  'ssh-keygen': 'openssh-client',
}

/** The tutorial asks for libatomic1. */
const usualPackages =
  'systemd,systemd-sysv,curl,dbus,iproute2,libatomic1,openssh-server,openssh-client,openssl,rsync,sudo,age,rclone'

export const removeLibatomic = 'dpkg --purge libatomic1'
/** The machines have no network, but debootstrap has left its downloads. */
export const installLibatomic = 'dpkg --install /var/cache/apt/archives/libatomic1_*.deb'

/** They have systemd 247, 252 and 257. */
const codeNames: Readonly<Record<string, string>> = { 11: 'bullseye', 12: 'bookworm', 13: 'trixie' }

export async function installTools(): Promise<void> {
  const lacks = async (tool: string) => !(await run('which', [tool]).catch(() => null))
  const missing: string[] = []
  for (const [tool, name] of Object.entries(tools)) if (await lacks(tool)) missing.push(name)
  if (missing.length === 0) return
  console.log(`Installing ${missing.join(', ')}`)
  await run('apt-get', ['update', '-q'])
  const env = { ...process.env, DEBIAN_FRONTEND: 'noninteractive' }
  await run('apt-get', ['install', '-qy', '--no-install-recommends', ...missing], { env })
}

/** `debian` is a number, or a code name, such as `bookworm`. Returns the path of the directory. */
export async function createImage(debian: string, ...morePackages: readonly string[]): Promise<string> {
  const release = codeNames[debian] ?? debian
  const packages = [usualPackages, ...morePackages].join()
  const image = `${cache}/${release}-${crc32(packages)}`
  if (existsSync(image)) return image
  console.log(`Creating ${image}`)
  const part = `${image}.part`
  await rm(part, { recursive: true, force: true })
  await mkdir(part, { recursive: true })
  await run('debootstrap', ['--variant=minbase', `--include=${packages}`, release, part])
  await prepare(part)
  await rename(part, image)
  return image
}

/** Debian maps the own name of a machine to a loopback address. Null: this machine has none of the names. */
export function hostsOf(own: number | null): string {
  const names = [1, 2, 3, 4, 5, 6].map(
    (number) => `${number === own ? '127.0.1.1' : `10.0.0.${number}`} host-${number} n${number}\n`,
  )
  return `127.0.0.1 localhost\n${names.join('')}10.0.0.4 backup\n`
}

/** The machines know each other's names, and share one key for SSH. */
async function prepare(image: string): Promise<void> {
  const ssh = join(image, 'root/.ssh')
  await mkdir(ssh, { recursive: true, mode: 0o700 })
  await run('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', join(ssh, 'id_ed25519')])
  await rename(join(ssh, 'id_ed25519.pub'), join(ssh, 'authorized_keys'))
  await writeFile(join(ssh, 'config'), 'StrictHostKeyChecking no\nLogLevel ERROR\n')
  await run('chroot', [image, 'useradd', '--create-home', '--shell', '/bin/bash', 'admin'])
  await writeFile(join(image, 'etc/sudoers.d/admin'), 'admin ALL=(ALL) NOPASSWD:ALL\n', { mode: 0o440 })
  await writeFile(join(image, 'etc/hosts'), hostsOf(null))
  await run('systemctl', ['--root', image, 'enable', 'systemd-networkd'])
  await run('systemctl', ['--root', image, 'mask', 'systemd-networkd-wait-online'])
}
