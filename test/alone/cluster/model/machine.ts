// One machine of the model: what its disks, /run and systemd hold.

import { isDeepStrictEqual } from 'node:util'
import type { Deb } from '../../../../src/cli/cluster/deb.ts'
import type { BackupLog, SettingValues } from '../../../../src/cli/cluster/file.ts'
import type { MachineSecrets, NodeData, NodeHold, ServiceReport } from '../../../../src/cli/cluster/observe/report.ts'

export interface Log extends NodeData {
  readonly timestamp: string
  /** Every member votes. A node that has lost its disk is another incarnation. */
  readonly members: readonly (NodeData['members'][number] & { readonly incarnation: string })[]
  /** The indexes of the clients' writes. No index repeats in a later cluster. */
  readonly writes: readonly number[]
  readonly clusterVersion: number
}

/** A value of ZONE that passes the check of the settings, and with which no node starts. */
export const fatalZone = 'fatal'

export class Machine {
  /** Both `ssh` and the address for peers. */
  readonly host: string
  isOn = true
  /** The operator has promised to keep it switched off. */
  isGone = false
  isMounted = true
  installed: Deb | null = null
  managed: string | null = null
  settings: SettingValues = {}
  secrets: MachineSecrets = { peer: [], app: [], tokens: [], singleToken: null, files: {} }
  handedToken: string | null = null
  afterBackup: string | null = null
  backupLog: BackupLog = 'never'
  isEnabled = false
  firstTry: ServiceReport['firstTry'] = null
  data: Log | null = null
  isJoinOnly = false
  isHalfReplaced = false
  old: (Log & { readonly name: string })[] = []
  backup: Log | null = null
  incarnation: string
  /** What the node has read at its start. Only tokens are read again. */
  process: { readonly settings: SettingValues; readonly secrets: MachineSecrets; readonly deb: Deb } | null = null
  application: { readonly token: string; readonly secrets: readonly string[] } | null = null
  leader: Machine | null = null
  wasRemoved = false
  hold: string | null = null
  holdKind: NodeHold['kind'] | undefined
  isApplicationDeployed = false
  awaited: ServiceReport['awaited'] = null
  isRestarted = false

  constructor(host: string) {
    this.host = host
    this.incarnation = host
  }

  get id(): string {
    return this.settings.NODE_ID ?? ''
  }

  get member(): Log['members'][number] {
    return { id: this.id, peerAddress: this.host, isVoter: true, incarnation: this.incarnation }
  }

  get isOutdated(): boolean {
    const { process, installed, settings, secrets } = this
    if (!process) return false
    const loaded = ({ tokens, ...rest }: MachineSecrets) => ({ ...rest, hasTokens: tokens.length > 0 })
    if (process.deb.build !== installed?.build || !isDeepStrictEqual(process.settings, settings)) return true
    return process.secrets !== secrets && !isDeepStrictEqual(loaded(process.secrets), loaded(secrets))
  }

  isIn(log: Log | null): boolean {
    return log?.members.some(({ incarnation }) => incarnation === this.incarnation) === true
  }

  start(): void {
    const { settings, secrets, installed: deb } = this
    if (this.process || !deb || !this.isOn || !this.isMounted || this.hold || this.isHalfReplaced) return
    if (settings.ZONE === fatalZone || deb.clusterVersion < (this.data?.clusterVersion ?? 0)) return
    if (secrets.peer.length === 0 && !secrets.files.TLS_CERT) return
    this.process = { settings, secrets, deb }
    this.wasRemoved = false
  }

  stop(): void {
    this.process = this.leader = null
  }

  /** Through `Wants=`, this also starts a node that is disabled. */
  restartApplication(): void {
    if (!this.isOn || (!this.isEnabled && this.handedToken === null)) return
    this.application = { token: this.handedToken ?? 'no-token-is-installed', secrets: this.secrets.app }
    this.isApplicationDeployed = true
    this.start()
  }

  switchOff(): void {
    this.stop()
    this.application = this.hold = null
    this.isOn = this.isRestarted = this.wasRemoved = false
  }

  reboot({ isMounted = true } = {}): void {
    const hadApplication = this.application !== null
    this.switchOff()
    this.isOn = true
    this.isMounted = isMounted
    if (this.isEnabled) this.start()
    if (hadApplication) this.restartApplication()
  }

  setFilesAside(): void {
    if (this.data) this.old.push({ ...this.data, name: `old-${this.incarnation.length}` })
    this.data = null
    this.isJoinOnly = true
    this.incarnation += '+'
  }

  /** The settings and the backups are on another disk. */
  loseDisk(): void {
    this.setFilesAside()
    this.old = []
    this.isJoinOnly = this.isHalfReplaced = false
    this.reboot()
  }

  connectsTo(other: Machine): boolean {
    const [own, theirs] = [this.process?.secrets, other.process?.secrets]
    if (!own || !theirs) return false
    return Boolean(own.files.TLS_CERT && theirs.files.TLS_CERT) || own.peer.some((each) => theirs.peer.includes(each))
  }

  locksApplicationOut(): boolean {
    const { application, secrets } = this
    if (application === null) return false
    if (secrets.tokens.length > 0 && !secrets.tokens.some(({ token }) => token === application.token)) return true
    return application.secrets.length > 0 && !secrets.app.some((each) => application.secrets.includes(each))
  }
}
