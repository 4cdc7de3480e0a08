// What a run and its faults need from this machine, and why it is missing.

import { spawnSync } from 'node:child_process'
import { existsSync, readdirSync } from 'node:fs'
import { whyNoPreviousRelease } from '../../../../scripts/harness/previous-release.ts'
import { whyNoSlowSync } from '../../../tools/cluster/slow-sync.ts'
import { whyNoLoopDisk } from '../../../tools/storage/disk/loop-device.ts'

/**
 * Options of `unshare` for a run. Its namespaces, mounts, loop devices and processes end with its first process.
 * Without root, a user namespace gives everything but disks and delays.
 */
export const namespaces = [
  ...(process.getuid?.() === 0 ? [] : ['--map-root-user']),
  ...['--mount', '--net', '--pid', '--fork', '--kill-child', '--mount-proc'],
]

/** Each returns the reason why it is missing, or false. */
export const needs = {
  namespaces: () =>
    whyNot('needs Linux, iproute2, and root or user namespaces', 'ip link add one type veth peer name other'),
  nftables: () => whyNot('needs nftables', 'nft add table ip probe'),
  tun: () => whyNot('needs python3 and access to /dev/net/tun', 'python3 -c "" && ip tuntap add mode tun name probe'),
  disks: whyNoLoopDisk,
  strace: whyNoSlowSync,
  faketime: () => findFaketime() === null && 'needs libfaketime',
  'previous release': whyNoPreviousRelease,
} satisfies Record<string, () => string | false>

export type Need = keyof typeof needs

export function findFaketime(): string | null {
  const folders = [
    '/usr/lib',
    '/usr/lib64',
    '/usr/local/lib',
    ...readdirSync('/usr/lib').map((name) => `/usr/lib/${name}`),
  ]
  return folders.map((folder) => `${folder}/faketime/libfaketimeMT.so.1`).find(existsSync) ?? null
}

function whyNot(need: string, probe: string): string | false {
  const { status, stderr, error } = spawnSync('unshare', [...namespaces, 'sh', '-c', probe], { encoding: 'utf8' })
  return status !== 0 && `${need} (${error?.message ?? stderr.trim()})`
}
