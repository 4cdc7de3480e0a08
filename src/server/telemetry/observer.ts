// Logs the events of a node and updates its metrics: one line per event, and none for what happens per command.

import type { NodeEvent, NodeObserver, SnapshotFile } from '../node/ports.ts'
import { type BrokenParts, unguarded } from '../node/shared/broken-parts.ts'
import { type Configuration, nodeName } from '../raft/configuration.ts'
import type { LostLeader, RoleName } from '../raft/work.ts'
import type { AuditLine } from '../store/audit/audit.ts'
import type { Activity } from './activity.ts'
import type { Logger } from './logger.ts'
import { describeChanges, describeMembers } from './member-changes.ts'
import type { Metrics } from './metrics.ts'

const maxListed = 7

export interface ObserverOptions {
  readonly logger: Logger
  readonly metrics: Pick<Metrics, 'observe'>
  readonly activity: Pick<Activity, 'observe' | 'tell'>
  readonly audit: (lines: readonly AuditLine[]) => void
  /** Catches a bug in the metrics or the logging, so that the node continues. By default, the error is rethrown. */
  readonly brokenParts?: BrokenParts
}

export function createObserver(options: ObserverOptions): NodeObserver {
  const { logger, metrics, activity, audit, brokenParts = unguarded } = options
  const connected = new Map<string, boolean>()
  let configuration: Configuration | null = null
  let lastRole: RoleName = 'follower'

  function tell(level: 'info' | 'warn' | 'error', event: NodeEvent, sentence: string): void {
    logger[level](fields(event), sentence)
    activity.tell(sentence)
  }

  function membersChanged(event: Extract<NodeEvent, { readonly type: 'configuration' }>): void {
    const changes =
      configuration === null
        ? describeMembers(event.configuration)
        : describeChanges(configuration, event.configuration)
    configuration = event.configuration
    const ids = new Set(configuration.members.map(({ id }) => id))
    for (const id of connected.keys()) if (!ids.has(id)) connected.delete(id)
    if (changes !== '') tell('info', event, `Members since index ${event.index}: ${changes}`)
  }

  function connectionChanged(event: Extract<NodeEvent, { readonly type: 'peer' }>): void {
    const before = connected.get(event.id)
    // Log only changes, so that repeated failures to connect give one line.
    if (before === event.connected) return
    const member = configuration?.members.find(({ id }) => id === event.id)
    const matters = configuration?.maxVoters === undefined || member?.role === 'voter'
    if (matters || member !== undefined) connected.set(event.id, event.connected)
    const sentence = `${event.connected ? 'Connected' : 'Not connected'} to ${nodeName(event.id)}`
    // First connections, and those of lost or unknown members, are routine: new leaders and autoscalers cause many.
    const isRoutine = member === undefined || member.lostAtMs !== undefined || before === undefined
    if (matters) tell(event.connected ? 'info' : 'warn', event, sentence)
    else if (isRoutine) logger.debug(fields(event), sentence)
    else tell('info', event, sentence)
  }

  function log(event: NodeEvent): void {
    switch (event.type) {
      case 'role': {
        // A node that is cut off alternates between follower and precandidate. Log that only at debug level, because
        // the loss of the leader was already logged.
        const asking = isAsking(lastRole) && isAsking(event.role)
        lastRole = event.role
        const sentence = `Became ${event.role} in term ${event.term}: ${event.reason}`
        if (asking) logger.debug(fields(event), sentence)
        else tell('info', event, sentence)
        return
      }
      case 'leader':
        if (event.leader === null) tell('warn', event, `No leader is known in term ${event.term}${whyLost(event)}`)
        else tell('info', event, `${nodeName(event.leader)} leads in term ${event.term}${whyLost(event)}`)
        return
      case 'configuration':
        membersChanged(event)
        return
      case 'peer':
        connectionChanged(event)
        return
      case 'snapshotTaken':
        tell('info', event, `Took a snapshot through ${entryOf(event.file)}`)
        return
      case 'snapshotSkipped':
        tell('warn', event, event.reason)
        return
      case 'snapshotSent':
        tell('info', event, `Sent ${nodeName(event.to)} the snapshot through ${entryOf(event.file)}`)
        return
      case 'snapshotInstalled':
        tell('info', event, `Installed the snapshot of ${nodeName(event.from)} through ${entryOf(event.file)}`)
        return
      case 'storage':
        if (event.isFull || event.isStalled) tell('error', event, describeDiskProblem(event))
        else tell('info', event, 'The disk works again, and has free space')
        return
      case 'storesCompared':
        tell(event.outcome === 'equal' ? 'info' : 'error', event, event.sentence)
        return
      case 'instancesCompared':
        tell(
          event.outcome === 'equal' ? 'info' : event.outcome === 'may-differ' ? 'warn' : 'error',
          event,
          event.sentence,
        )
        return
      case 'audit':
        audit(event.lines)
        return
      case 'compacted':
        logger.debug(fields(event), `The log begins with entry ${event.firstIndex}`)
        return
      case 'saved':
      case 'committed':
      case 'applied':
      case 'answered':
      case 'read':
      case 'workflow':
        return
      default:
        event satisfies never
    }
  }

  return {
    event(event) {
      brokenParts.run('metrics', () => metrics.observe(event), event.type)
      brokenParts.run('history', () => activity.observe(event), event.type)
      brokenParts.run(event.type === 'audit' ? 'audit' : 'events', () => log(event), event.type)
    },
  }
}

/** Describes a snapshot for a log line, by its last entry and its size. */
function entryOf({ lastIncluded, sizeBytes }: SnapshotFile): string {
  return `entry ${lastIncluded.index}, ${sizeBytes} bytes`
}

function describeDiskProblem({ isFull, isStalled }: { readonly isFull: boolean; readonly isStalled: boolean }): string {
  const hang = 'The disk does not answer: a write takes longer than an election timeout. Check the disk'
  const full =
    'The disk is full, so this node accepts no new keys, jobs or commands: free some disk space, or enlarge the disk'
  return [...(isStalled ? [hang] : []), ...(isFull ? [full] : [])].join('. ')
}

/** Returns the end of a log sentence that says why the previous leader was lost, or '' if no leader was lost. */
function whyLost({ leader, lost }: { readonly leader: string | null; readonly lost: LostLeader | null }): string {
  if (lost === null || lost.id === leader) return ''
  const id = nodeName(lost.id)
  const sentences = {
    disconnected: `the connection to ${id} was lost`,
    silent: `${id} sent nothing for an election timeout`,
    'no-quorum': `no majority answered ${id}`,
    transferred: `${id} handed leadership over`,
    replaced: 'another node began a new term',
  } as const satisfies Record<LostLeader['reason'], string>
  return `: ${sentences[lost.reason]}`
}

/** Whether the role is one of the two between which a node alternates while it asks for pre-votes in vain. */
function isAsking(role: RoleName): boolean {
  return role === 'follower' || role === 'precandidate'
}

/** Returns the structured fields of an event's log line. */
function fields(event: NodeEvent): object {
  if (event.type === 'configuration' && event.configuration.members.length > maxListed) {
    // Log only the voters and a count, because all members of a large cluster would make the line many kilobytes long.
    const { members, maxVoters } = event.configuration
    const voters = members.flatMap(({ id, role }) => (role === 'voter' ? [id] : []))
    return { event: event.type, index: event.index, voters, maxVoters, members: members.length }
  }
  const { type, ...rest } = event
  return { event: type, ...rest }
}
