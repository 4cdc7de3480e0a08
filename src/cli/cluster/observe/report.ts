// What a machine says about its service. It is all that the planner knows of the machine.

import type { Token } from '../../../server/config/roles.ts'
import type { EntryId } from '../../../server/raft/entry.ts'
import type { DebFacts } from '../deb.ts'
import type { BackupLog, FileSetting, SettingValues } from '../file.ts'

/** Rises when a report or a step changes so that the other side could misread it. */
export const reportVersion = 1

export interface ServiceReport {
  readonly version: number
  /** Null without the deb. */
  readonly installed: DebFacts | null
  /** The releases of the running node and of the members that it reaches. The previous release's agent lacks this. */
  readonly releases?: Readonly<Record<string, string>>
  /** `by-hand`: the command has never managed this service. `unfinished`: its last set-up was interrupted. */
  readonly setUp: 'none' | 'by-hand' | 'unfinished' | 'done'
  readonly settings: SettingValues
  readonly secrets: MachineSecrets
  /** The token that the application gets at its next start. */
  readonly handedToken: string | null
  /** The running units that have loaded that token, with the secrets that they have now. */
  readonly applications: readonly { readonly unit: string; readonly secrets: readonly string[] }[]
  readonly afterBackup: string | null
  readonly backupLog: BackupLog
  /** Other services share the program, and the script that copies backups. */
  readonly hasOtherServices: boolean
  readonly defaultStoreBytes: number
  /** `removed`: the node has stopped because the cluster has removed or replaced it. */
  readonly state: 'running' | 'stopped' | 'removed'
  /** Whether the node starts at boot, and takes backups. */
  readonly isEnabled: boolean
  /** Whether the program, a setting or a secret has changed since the node started. */
  readonly needsRestart: boolean
  /** What a restart still has to wait for, before another node may stop. */
  readonly awaited: 'node' | 'application' | null
  /** Whether an unfinished `apply --restart` has restarted this node within the last hour. */
  readonly isRestarted: boolean
  /** The command that keeps the node stopped. */
  readonly hold: string | null
  readonly holdKind?: NodeHold['kind'] | undefined
  /** Where the log ended when an unfinished restore or recovery first stopped this node. */
  readonly firstTry: Pick<NodeData, 'cluster' | 'last'> | null
  readonly missingDisk: string | null
  /** `half-replaced`: a crash has interrupted an exchange of the files, which must be rolled back. */
  readonly files: 'none' | 'join-only' | 'data' | 'unreadable' | 'half-replaced'
  readonly data: NodeData | null
  /** The old directories that hold readable data. */
  readonly old: readonly (NodeData & { readonly name: string })[]
  /** `earlier`: the newest backup is not from the present cluster. `unknown`: their disk is missing or fails. */
  readonly backups: 'none' | 'earlier' | 'current' | 'failed' | 'unknown'
  /** The newest backup on this machine. Absent without one. */
  readonly lastBackup?: { readonly time: string; readonly index: number }
  /** Null unless the node answers as a member. */
  readonly node: RunningNode | null
  /** The node's worst problem, or why it does not answer or its files cannot be read. */
  readonly diagnosis: string
  /** All problems of the running node, the worst first. `member` is set if one is only about that other member. */
  readonly problems: readonly { readonly name: string; readonly text: string; readonly member?: string }[]
  /** The members whose port for peers accepts a connection from this machine. Empty unless the command asks. */
  readonly listening: readonly string[]
}

export type HeldSecrets = Pick<ServiceReport, 'settings' | 'secrets' | 'handedToken' | 'afterBackup'>

export interface NodeHold {
  /** `step`: one step of `apply` exchanges the node's files. The other kinds last for a whole restore or recovery. */
  readonly kind: 'step' | 'going-back' | 'installer'
  readonly command: string
}

/** Each list has its newest secret last. */
export interface MachineSecrets {
  readonly peer: readonly string[]
  readonly app: readonly string[]
  readonly tokens: readonly Token[]
  /** API_TOKEN, which a node accepts beside `tokens`. */
  readonly singleToken: string | null
  /** The content of each file that a setting names. */
  readonly files: { readonly [Name in FileSetting]?: string }
}

export interface NodeData {
  /** The founding digest, which differs between any two clusters. */
  readonly cluster: string
  readonly owner: string
  /** The index after which the cluster's log begins. */
  readonly after: number
  readonly last: EntryId
  /** The time of the last entry. Null while the node has a leader. */
  readonly timestamp: string | null
  readonly members: readonly { readonly id: string; readonly peerAddress: string; readonly isVoter: boolean }[]
  /** False for a founder. */
  readonly hasJoined: boolean
  /** Set only on the machine on which this command began the cluster. */
  readonly origin: ClusterOrigin | null
}

export interface ClusterOrigin {
  /** Equal for two commands that go back to the same data. */
  readonly choice: string
  /** The members of the old cluster that kept their data, because they were gone. */
  readonly gone: readonly string[]
  /** The entry that a restore has gone back to, and its flags. Release 0.10 has not recorded them. */
  readonly restored?: { readonly last: EntryId; readonly backup: string | null; readonly again: string | undefined }
}

export interface RunningNode {
  readonly role: string
  readonly hasLeader: boolean
  /** Whether writes are committed, even if the application does not get its commands. */
  readonly acceptsWrites: boolean
  readonly clusterVersion: number
  readonly storeBytes: number
  readonly reachable: readonly string[]
  readonly permanent: readonly string[]
  readonly application: 'none' | 'answers' | 'silent'
  readonly isForked: boolean
  readonly hasExpiredCertificate: boolean
}

/** `answers`: the machine is switched on, but has refused the login or has failed to report. */
export type Sighting = { readonly report: ServiceReport } | { readonly error: string; readonly answers: boolean }

/** By the machine's name. A removed machine without `ssh` is missing. */
export type Sightings = ReadonlyMap<string, Sighting>
