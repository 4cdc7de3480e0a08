// The client's calls for operators: backups, restores, comparing and repairing instances, deliveries, and the audit.

import type { ActionResponse } from '../../server/api/cluster/audit.ts'
import type { BackupReportRequest, DataDiskResponse } from '../../server/api/cluster/backups.ts'
import type { ErasureResponse } from '../../server/api/cluster/erasures.ts'
import type { Accepted, CommandResults, Comparison, Deliveries, Redelivery, Repair } from './answers.ts'
import { downloadLog, type LogDownload, type LogDownloadOptions } from './backup.ts'
import { type Caller, type CallOptions, defaultTimeoutMs, type OnceOptions } from './calls/caller.ts'
import { read } from './calls/pages.ts'
import { type ApiRequest, once, type Places, requestOf, retried } from './calls/request.ts'
import type { ReadOptions } from './key-value.ts'

export type Action = ActionResponse
export type BackupReport = BackupReportRequest
export type Erasure = ErasureResponse

export interface RepairOptions extends CallOptions {
  /** The member whose instance has the right state. Default: a member of the majority. */
  readonly from?: string
}

export interface AcceptOptions extends CallOptions {
  /** The member whose answers are accepted. Default: all members. */
  readonly member?: string
}

export interface Operations {
  /** The last thousand actions of operators, changes of many jobs or keys, and changes of settings, oldest first. */
  audit(options?: ReadOptions): Promise<readonly Action[]>
  /** Tells the cluster that the file of `openBackup` is written and verified, has failed, or was copied elsewhere. */
  reportBackup(report: BackupReport, options?: OnceOptions): Promise<void>
  /** Reads about 4 MiB of the committed log for a backup directory, from the entry `from` on. */
  downloadLog(from: number, options?: LogDownloadOptions): Promise<LogDownload>
  /** Identifies the disk of the node's data, which backups must not fill. */
  dataDisk(options?: OnceOptions): Promise<DataDiskResponse>
  /** Makes every member remove deleted data from its files. Resolves when that has begun. */
  erase(options?: CallOptions): Promise<{ readonly index: number }>
  /**
   * Lists the members that still hold deleted data. Pass the index that `erase` has returned. The erasure is complete
   * when no member is listed.
   */
  erasure(index: number, options?: CallOptions): Promise<Erasure>
  /** Resumes the queues and schedules that a restore has paused. */
  resumeAll(options?: CallOptions): Promise<{ readonly count: number }>
  /**
   * Replaces the state of this member's application with that of another instance. The old state is first saved to a
   * file. Check `state`, because the repair may have failed. If the repair outlasts `timeoutMs` (at most a minute),
   * `state` is `running`, and `machine.repairs` of `status` shows its end. The request is sent only once.
   */
  repair(id: string, options?: RepairOptions): Promise<Repair>
  /**
   * Accepts the answers that instances have given so far. `status` then no longer reports these answers as differences.
   * No state changes. The request is sent only once.
   */
  acceptAnswers(options?: AcceptOptions): Promise<Accepted>
  /** Asks all instances for the digests of their states, and waits at most a minute. The request is sent only once. */
  compareInstances(options?: CallOptions): Promise<Comparison>
  /** The command at this index, and what each instance has answered to it, as JSON texts. */
  commandResults(index: number, options?: CallOptions): Promise<CommandResults>
  /** The last 100 requests with commands that this node has sent to its application since it started, newest first. */
  deliveries(options?: OnceOptions): Promise<Deliveries>
  /**
   * Sends all commands after the index `after` to this node's listener again. `after` is 0, or the index of a command
   * in the log. Check `outcome`, which is the listener's first answer. The request is sent only once. Without an
   * answer, `deliveries` shows what happened.
   */
  redeliver(after: number, options?: OnceOptions): Promise<Redelivery>
}

/** Creates the client's calls for operators, such as `audit`, `repair` and `erase`. */
export function createOperations(caller: Caller): Operations {
  /**
   * Posts a request without retries, because it has no idempotency key. A repeated `repair` would report a file with
   * the repaired state instead of the old one. A repeated `acceptAnswers` could hide a difference that the operator has
   * never seen.
   */
  async function postOnce<Answer, Options extends CallOptions>(
    name: string,
    path: string,
    options: Options | undefined,
    places: Places<Options>,
  ): Promise<Answer> {
    return await sendOnce(requestOf(name, `POST ${path}`, options, places), options)
  }

  async function sendOnce<Answer>(request: ApiRequest, options: OnceOptions | undefined): Promise<Answer> {
    // The sidecar accepts timeouts from 100 ms to 60 s.
    const timeoutMs = Math.round(Math.min(Math.max(options?.timeoutMs ?? defaultTimeoutMs, 100), 60_000))
    return (await caller.attempt(request, timeoutMs, options?.signal)) as Answer
  }

  return {
    async audit(options) {
      const answer: { readonly actions: readonly Action[] } = await caller.call('audit', 'GET /v1/audit', options, read)
      return answer.actions
    },
    async reportBackup(report, options) {
      await caller.callOnce('reportBackup', 'POST /v1/backups', options, undefined, JSON.stringify(report))
    },
    downloadLog: (from, options) => downloadLog(caller, from, options),
    dataDisk: (options) => caller.callOnce('dataDisk', 'GET /v1/data-disk', options),
    erase: (options) => caller.write('erase', 'POST /v1/erasures', options, retried),
    erasure: (index, options) => caller.call('erasure', `GET /v1/erasures/${index}`, options, retried),
    resumeAll: (options) => caller.write('resumeAll', 'POST /v1/resume', options, retried),
    repair: (id, options) =>
      postOnce('repair', `/v1/members/${encodeURIComponent(id)}/repair`, options, { ...retried, from: '?from' }),
    acceptAnswers: (options) =>
      postOnce('acceptAnswers', '/v1/application/accept', options, { ...retried, member: '?member' }),
    compareInstances: (options) => postOnce('compareInstances', '/v1/application/compare', options, retried),
    commandResults: (index, options) =>
      caller.call('commandResults', `GET /v1/commands/${index}/results`, options, retried),
    async deliveries(options) {
      const request = requestOf('deliveries', 'GET /v1/deliveries', options, once)
      return await caller.askOnce({ ...request, node: caller.nodes.first }, options)
    },
    async redeliver(after, options) {
      const request = requestOf('redeliver', 'POST /v1/deliveries/redeliver', options, once)
      return await sendOnce({ ...request, query: { after: String(after) }, node: caller.nodes.first }, options)
    },
  }
}
