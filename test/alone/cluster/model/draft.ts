// The cluster's file in a form that is easy to edit, and what read-file.ts would make of it.

import assert from 'node:assert/strict'
import type { Deb } from '../../../../src/cli/cluster/deb.ts'
import { type ClusterFile, certificateSettings } from '../../../../src/cli/cluster/file.ts'
import { maxFounders } from '../../../../src/server/config/members.ts'

/** No history takes enough steps back from this release to reach the floor. */
const firstRelease = 50

export class Draft {
  /** The minor release. Every even one has a new cluster version. */
  release = firstRelease
  settings: Record<string, string> = { APP_URL: 'http://app' }
  tokens: ClusterFile['tokens'] = null
  afterBackup: string | null = null
  backupLog: ClusterFile['backupLog'] = null
  /** The serial number of the certificates. With 0, the nodes use a secret. */
  certificates = 0
  machines: { readonly id: string; ssh: string; isRemoved?: boolean; release?: number }[] = []

  get wanted() {
    return this.machines.filter(({ isRemoved }) => !isRemoved)
  }

  entry(id: string) {
    return this.machines.find((each) => each.id === id) as Draft['machines'][number]
  }

  read(): ClusterFile {
    const { tokens, afterBackup, backupLog, certificates, wanted } = this
    assert(wanted.length <= maxFounders, 'the program refuses a file with so many machines')
    const members = wanted.map(({ id, ssh }) => `${id}=${ssh}:4000`).sort()
    const names = certificates > 0 ? certificateSettings : []
    const contentOf = (path: string, id: string) => `${path === 'TLS_KEY' ? 'hush' : 'public'}-${id}-${certificates}`
    const machines = wanted.map(({ id, ssh, release }) => ({
      id,
      ssh,
      address: ssh,
      package: debOf(release ?? this.release),
      settings: { NODE_ID: id, CLUSTER: 'orders', MEMBERS: members.join(), ...this.settings },
      files: Object.fromEntries(names.map((path) => [path, { path, content: contentOf(path, id) }])),
    }))
    const removed = this.machines.filter(({ isRemoved }) => isRemoved)
    return { name: 'orders', package: debOf(this.release), tokens, afterBackup, backupLog, machines, removed }
  }
}

export function debOf(minor: number): Deb {
  const release = `0.${minor}.0`
  return { release, build: release, path: release, architecture: 'amd64', clusterVersion: minor >> 1 }
}
