// The local API: one listener for the application, and an optional read-only one for other machines. `close` refuses
// new requests, and waits a limited time for the answers to earlier ones.

import { setMaxListeners } from 'node:events'
import type { Socket } from 'node:net'
import { Readable } from 'node:stream'
import Fastify, { type FastifyInstance, type FastifyReply, type FastifyRequest } from 'fastify'
import type { TSchema } from 'typebox'
import { socketFileAt } from '../../common/socket-file.ts'
import { exitCodes, FatalError } from '../base/errors.ts'
import { validatorOf } from '../base/schema.ts'
import { isLoopback } from '../config/address.ts'
import type { Token } from '../config/roles.ts'
import type { ApiUsage } from '../node/status/problems/limits.ts'
import { addDifferences } from './application/differences.ts'
import { addRepair } from './application/repair.ts'
import { keepBodiesUnread } from './bodies/body.ts'
import { BodyBudget } from './bodies/body-budget.ts'
import { outlastBody } from './bodies/unread-body.ts'
import { addChannel, shouldUpgrade } from './channel/upgrade.ts'
import { addAudit } from './cluster/audit.ts'
import { addBackups } from './cluster/backups.ts'
import { addCaller } from './cluster/caller.ts'
import { addDashboard } from './cluster/dashboard.ts'
import { addErasures } from './cluster/erasures.ts'
import { jsonWithoutQuotes, withoutErrorTexts, withoutQuotes } from './cluster/error-texts.ts'
import { addEvents } from './cluster/events.ts'
import { addHealth } from './cluster/health.ts'
import { addLeader, addTransfer } from './cluster/leader.ts'
import { addMembers } from './cluster/members.ts'
import { addSnapshot } from './cluster/snapshot.ts'
import { addActivity, addMetrics, addStatus } from './cluster/status.ts'
import { addBarrier } from './commands/barrier.ts'
import { addBatch } from './commands/batch.ts'
import { addCommandLog } from './commands/command-log.ts'
import { addCommands } from './commands/commands.ts'
import { addDeliveries } from './commands/deliveries.ts'
import { addRecentCommands } from './commands/recent-commands.ts'
import { addSkip } from './commands/skip.ts'
import { addRaftHeaders } from './http/answer.ts'
import { AnswerBudget } from './http/answer-budget.ts'
import {
  apiConnections,
  boundConnections,
  type ConnectionBound,
  keepAliveTimeoutMs,
  maxConnections,
  NotedResponse,
  requestTimeoutMs,
  statusConnections,
} from './http/connections.ts'
import { ErrorLog } from './http/error-log.ts'
import { refuseGarbage } from './http/garbage.ts'
import { noGuard, readOnlyGuard, TokenGuard } from './http/guard.ts'
import { guarded } from './http/guarded.ts'
import { type Listening, listenOnAll } from './http/listen.ts'
import { addNotFound, type MissingPath } from './http/not-found.ts'
import { Pace } from './http/pace.ts'
import { internalProblem, problemOf, Refusal, sendProblem } from './http/problem.ts'
import { type AddedRoute, routesOf } from './http/route.ts'
import { type CheckSite, createSiteCheck } from './http/site-check.ts'
import { maxOtherStreams, maxSearches, maxSessionStreams, StreamSlots } from './http/stream-slots.ts'
import { checksPerTimeout, readerTimeoutMs } from './http/unsent.ts'
import { addAllQueues } from './jobs/all-queues.ts'
import { addChildren } from './jobs/children.ts'
import { addDiagnoses } from './jobs/diagnoses.ts'
import { addFailures } from './jobs/failures.ts'
import { addGroups } from './jobs/groups.ts'
import { addHistory } from './jobs/history.ts'
import { JobEnds } from './jobs/job-ends.ts'
import { addJobLists } from './jobs/job-lists.ts'
import { JobSearches } from './jobs/job-searches.ts'
import { addJobStream } from './jobs/job-stream.ts'
import { addJobWaits } from './jobs/job-waits.ts'
import { addJobs } from './jobs/jobs.ts'
import { addManyJobs } from './jobs/many-jobs.ts'
import { addMessages } from './jobs/messages.ts'
import { addOneJob } from './jobs/one-job.ts'
import { addQueues } from './jobs/queues.ts'
import { addSchedulePauses } from './jobs/schedule-pauses.ts'
import { addScheduleRuns } from './jobs/schedule-runs.ts'
import { addSchedules } from './jobs/schedules.ts'
import { addKv } from './keys/kv.ts'
import { addOpenApi } from './openapi.ts'
import type { ApiContext, ApiOptions } from './options.ts'
import { addLocks } from './sessions/locks.ts'
import { addSessions } from './sessions/sessions.ts'
import { addTransactions } from './store/transactions.ts'

/** Schema compilers for Fastify. With both of them given, Fastify does not load its default compilers. */
const compilersFactory = {
  // Fastify passes an object, although its types say that it passes the schema.
  buildValidator: () => createQueryValidator as never,
  // Routes send text, so there is nothing to serialize by a schema.
  buildSerializer: () => () => JSON.stringify,
}

function createQueryValidator({ schema }: { readonly schema: TSchema }) {
  return (query: unknown) => {
    const validator = validatorOf(schema)
    return validator.Check(query) ? true : { error: validator.Errors(query) }
  }
}

/** All headers of a request together have at most 16 KiB, so a path cannot be longer. */
const maxKeyLength = 16_384

export interface Api {
  /** Throws FatalError when an address cannot be bound. */
  listen(): Promise<Listening>
  /** Replaces the tokens of API_TOKENS_FILE. Does nothing if the API was created without any token. */
  renewTokens(tokens: readonly Token[]): void
  usage(): ApiUsage
  close(): Promise<void>
}

export function createApi(options: ApiOptions): Api {
  const { listen, statusListen, token, tokens = [], logger, closeTimeoutMs = 5_000 } = options
  const guard = token === null && tokens.length === 0 ? null : new TokenGuard(token, tokens)
  if ('host' in listen && !isLoopback(listen.host) && guard === null) {
    throw new FatalError(
      exitCodes.configuration,
      `API_LISTEN=${listen.host}:${listen.port} is open to other machines: set API_TOKENS_FILE or API_TOKEN, or listen on 127.0.0.1.`,
    )
  }
  const closing = new AbortController()
  // Each open stream listens for `closing`, so turn off Node's warning about too many listeners.
  setMaxListeners(0, closing.signal)
  const streams = new StreamSlots(options.maxStreams ?? maxOtherStreams)
  const context: ApiContext = {
    ...options,
    closing: closing.signal,
    streamIdleTimeoutMs: options.streamIdleTimeoutMs ?? readerTimeoutMs,
    bodies: new BodyBudget(options.maxPendingBytes),
    pace: new Pace(),
    answers: new AnswerBudget(closing.signal),
    streams,
    sessionStreams: new StreamSlots(maxSessionStreams, 'sessions on this node'),
    jobEnds: new JobEnds(options.node),
    // Searches have their own slots, so that leaked watches do not keep an operator from finding and changing jobs.
    jobSearches: new JobSearches(
      options.node,
      new StreamSlots(maxSearches, 'searches and changes of many jobs'),
      closing.signal,
    ),
    errors: new ErrorLog(logger),
    socketFile: null,
  }
  const checkSite = createSiteCheck(listen, guard !== null)
  const apiHint: MissingPath = { detail: 'There is nothing at this path.', reason: 'unknown-path' }
  const main = createListener(context, checkSite, apiConnections, apiHint, (app) => {
    const added: AddedRoute[] = []
    const route = routesOf(app, guard ?? noGuard, added)
    addOpenApi(route, context, added)
    for (const add of routes) add(route, context)
    addChannel(route, context, app)
  })
  const statusHint: MissingPath = {
    detail:
      'STATUS_LISTEN offers only the dashboard without jobs, the health checks, /metrics, /v1/leader, /v1/status and /v1/activity.',
    reason: 'other',
  }
  const status =
    statusListen === null
      ? null
      : createListener(context, createSiteCheck(statusListen, false), statusConnections, statusHint, (app) => {
          app.setReplySerializer(jsonWithoutQuotes)
          const route = routesOf(app, readOnlyGuard, [])
          for (const add of [addLeader, addMetrics, addActivity]) add(route, context)
          addHealth(route, context, withoutQuotes)
          addStatus(route, context, withoutErrorTexts)
          addDashboard(route, context)
        })
  const listeners = status === null ? [main] : [main, status]
  const connectionLimit = maxConnections(apiConnections, options.openFileLimit())
  let closed: Promise<void> | null = null
  const closeStalled = guarded(
    () => context.answers.unsent.closeStalled(listeners.flatMap(({ sockets }) => [...sockets])),
    (error) => context.errors.failed('The check for clients that read nothing', error),
  )
  const stallTimer = setInterval(closeStalled, context.streamIdleTimeoutMs / checksPerTimeout).unref()

  async function closeAll(): Promise<void> {
    closing.abort()
    clearInterval(stallTimer)
    const cut = setTimeout(() => {
      for (const { sockets } of listeners) for (const socket of sockets) socket.destroy()
    }, closeTimeoutMs)
    await Promise.all(
      listeners.map(({ app, sockets }) => {
        const done = app.close()
        // The server does not count a connection without any request as idle, so it would hold up the close.
        for (const socket of sockets) if (socket.bytesRead === 0) socket.destroy()
        return done
      }),
    )
    clearTimeout(cut)
  }

  function close(): Promise<void> {
    closed ??= closeAll()
    return closed
  }

  return {
    async listen() {
      await Promise.all(listeners.map(({ app }) => app.ready()))
      // Examine the file at once, because a proxy may later take its path.
      main.app.server.once('listening', () => {
        if ('path' in listen) context.socketFile = socketFileAt(listen.path)
      })
      try {
        const listening = await listenOnAll(main.app.server, status?.app.server ?? null, options)
        for (const { app } of listeners) {
          app.server.on('error', (error) => logger.error({ error }, 'An API listener failed'))
        }
        logger.info(listening, 'The API accepts requests')
        return listening
      } catch (error) {
        await close()
        throw error
      }
    },
    renewTokens: (renewed) => guard?.renew(renewed),
    usage() {
      const sessions = context.sessionStreams.usage
      // Idle connections do not count, because they give way to new ones.
      const connections = { used: sessions.used + streams.usage.used, max: connectionLimit }
      return { sessions, streams: streams.usage, connections }
    },
    close,
  }
}

/** docs/reference/http.md lists the routes of each subject in this order. */
export const routes = [
  addHealth,
  addDashboard,
  addCaller,
  addCommands,
  addBatch,
  addCommandLog,
  addRecentCommands,
  addSkip,
  addDeliveries,
  addDifferences,
  addRepair,
  addBarrier,
  addKv,
  addTransactions,
  addSessions,
  addLocks,
  addSchedules,
  addSchedulePauses,
  addScheduleRuns,
  addJobs,
  addJobLists,
  addOneJob,
  addManyJobs,
  addChildren,
  addMessages,
  addJobWaits,
  addQueues,
  addAllQueues,
  addDiagnoses,
  addFailures,
  addGroups,
  addHistory,
  addJobStream,
  addLeader,
  addTransfer,
  addMembers,
  addStatus,
  addActivity,
  addEvents,
  addSnapshot,
  addBackups,
  addErasures,
  addAudit,
  addMetrics,
]

interface Listener {
  readonly app: FastifyInstance
  readonly sockets: ReadonlySet<Socket>
}

/** Creates one HTTP server of the API. `hint` is the error text for paths that do not exist. */
function createListener(
  context: ApiContext,
  checkSite: CheckSite,
  connections: ConnectionBound,
  hint: MissingPath,
  addRoutes: (app: FastifyInstance) => void,
): Listener {
  const { node, closing, errors, openFileLimit } = context
  const answerError = (error: unknown, request: FastifyRequest, reply: FastifyReply): void => {
    const problem = problemOf(error, request) ?? internalProblem(request.method)
    errors.answered(request, problem, error)
    outlastBody(request.raw)
    // Once the headers are sent, no error response is possible. So close the connection, which leaves the client with
    // an unknown outcome.
    if (reply.raw.headersSent) reply.hijack().raw.destroy()
    else sendProblem(reply, problem)
  }
  const breakOff = (connection: { destroy(): void }) => (error: unknown) => {
    errors.failed('The refusal of a request', error)
    connection.destroy()
  }
  const app: FastifyInstance = Fastify({
    logger: false,
    http: { ServerResponse: NotedResponse, shouldUpgradeCallback: shouldUpgrade },
    keepAliveTimeout: keepAliveTimeoutMs,
    requestTimeout: requestTimeoutMs,
    // The `onRequest` hook refuses requests during a shutdown instead, with problem+json.
    return503OnClosing: false,
    routerOptions: { maxParamLength: maxKeyLength },
    schemaController: { compilersFactory },
    clientErrorHandler: (error, socket) =>
      guarded(() => refuseGarbage(error, socket as Socket, node.appliedIndex('store')), breakOff(socket))(),
    frameworkErrors: (error, request, reply) => {
      const refuse = () => {
        addRaftHeaders(reply, context)
        answerError(error, request, reply)
      }
      guarded(refuse, breakOff(reply.raw))()
    },
  })
  const sockets = boundConnections(app.server, connections, openFileLimit)

  app.decorateRequest('caller', null)
  app.addHook('onRequest', (request, _reply, done) => {
    const late = closing.aborted ? new Refusal('shutting-down', 'This node is shutting down.') : undefined
    done(checkSite(request) ?? late)
  })
  // Answers to writes bypass this hook, so `answerWrite` sets the same headers itself.
  app.addHook('onSend', (_request, reply, payload, done) => {
    addRaftHeaders(reply, context)
    // Fastify breaks off an answer whose stream fails, but tells no one.
    if (payload instanceof Readable && payload.listenerCount('error') === 0)
      payload.once('error', (error) => errors.failed('A long answer', error))
    done(null, payload)
  })
  app.setErrorHandler(answerError)
  keepBodiesUnread(app)
  addNotFound(app, hint)
  addRoutes(app)
  return { app, sockets }
}
