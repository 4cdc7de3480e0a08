// Health checks: by role for load balancers, /livez for supervisors, and /readyz for people. /readyz says what is
// wrong, in the format of etcd.

import type { FastifyReply } from 'fastify'
import { type Static, Type } from 'typebox'
import type { Node } from '../../node/contract.ts'
import { Refusal } from '../http/problem.ts'
import { type AddRoute, json, plainText } from '../http/route.ts'
import { type Checks, closed, NodeRole, NoQuery } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'
import { checksOf } from './checks.ts'
import { withoutErrorTexts } from './error-texts.ts'

const ReadyQuery = Type.Object(
  {
    verbose: Type.Optional(
      Type.String({ description: 'List every check, even when all are ok. The parameter needs no value' }),
    ),
  },
  closed,
)

export const HealthResponse = Type.Object(
  { ok: Type.Boolean(), role: NodeRole, term: Type.Integer() },
  { $id: 'Health' },
)
export type HealthResponse = Static<typeof HealthResponse>

const healthy: Readonly<Record<string, (node: Node) => boolean>> = {
  leader: (node) => node.holdsQuorum(),
  follower: (node) => node.status().role === 'follower' && node.leader() !== null,
  learner: (node) => node.status().role === 'learner' && node.leader() !== null,
}

export function addHealth(add: AddRoute, { node, problems }: ApiContext, shown = (why: string) => why): void {
  const currentChecks = () =>
    checksOf(problems(withoutErrorTexts(node.status()))).map((check) => ({
      ...check,
      why: check.why && shown(check.why),
    }))
  // HAProxy asks with OPTIONS by default.
  const route: AddRoute = (name, operation, handler) => {
    add(name, operation, handler)
    const id = operation.id.replace(/^[a-z]+/, '$&Options')
    add(`OPTIONS /${name.slice('GET /'.length)}`, { ...operation, id }, handler)
  }
  for (const [role, isHealthy] of Object.entries(healthy)) {
    route(
      `GET /health/${role}`,
      {
        id: `health${role[0]?.toUpperCase()}${role.slice(1)}`,
        role: 'none',
        tag: 'health',
        summary: `Check whether this node is a healthy ${role}`,
        description:
          'A leader is healthy while a quorum confirms it, and other nodes while they know a leader. Every member without a vote counts as a learner.',
        query: NoQuery,
        answers: {
          200: json('The node has this role and is healthy', HealthResponse),
          503: json('The node has another role or is not healthy.', HealthResponse),
        },
      },
      async (_request, reply) => {
        const ok = isHealthy(node)
        reply.code(ok ? 200 : 503)
        return { ok, role: node.status().role, term: node.currentTerm } satisfies HealthResponse
      },
    )
  }

  route(
    'GET /livez',
    {
      id: 'livez',
      role: 'none',
      tag: 'health',
      summary: 'Check whether the process runs',
      query: ReadyQuery,
      answers: { 200: plainText('The process runs') },
    },
    (_request, reply) => answerText(reply, 200, 'ok\n'),
  )

  route(
    'GET /readyz',
    {
      id: 'readyz',
      role: 'none',
      tag: 'health',
      summary: 'Check whether this node is ready to serve',
      description: 'A node counts as caught up when its log is at most 3 s behind, and its application at most 10 s.',
      query: ReadyQuery,
      answers: { 200: plainText('Every check is ok'), 503: plainText('A check failed: one line per check.') },
    },
    (request, reply) => {
      const checks = currentChecks()
      const ready = checks.every(({ ok }) => ok)
      const lines = ready && request.query.verbose === undefined ? [] : checks.map(checkText)
      answerText(reply, ready ? 200 : 503, [...lines, ready ? 'ok' : 'not ready', ''].join('\n'))
    },
  )

  route(
    'GET /readyz/:check',
    {
      id: 'readyzCheck',
      role: 'none',
      tag: 'health',
      summary: 'Run one of the checks of /readyz',
      query: ReadyQuery,
      params: { check: 'Name of the check' },
      answers: { 200: plainText('The check is ok'), 503: plainText('The check failed.') },
      problems: ['not-found'],
    },
    (request, reply) => {
      const checks = currentChecks()
      const check = checks.find(({ name }) => name === request.params.check)
      if (check === undefined) {
        const names = checks.map(({ name }) => name).join(', ')
        throw new Refusal('not-found', `There is no such check. The checks are: ${names}.`)
      }
      answerText(reply, check.ok ? 200 : 503, `${checkText(check)}\n`)
    },
  )
}

function checkText({ name, ok, why }: Static<typeof Checks>[number]): string {
  return ok ? `[+]${name} ok` : `[-]${name} failed: ${why}`
}

function answerText(reply: FastifyReply, status: number, text: string): void {
  reply.code(status).header('content-type', 'text/plain; charset=utf-8').header('cache-control', 'no-store').send(text)
}
