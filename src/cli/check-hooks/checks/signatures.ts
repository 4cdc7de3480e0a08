// Signatures of Standard Webhooks. The application must refuse requests that are not from the sidecar, or that were
// signed long ago.

import { signatureHeaders, webhookKey } from '../../../common/standard-webhooks.ts'
import type { Entry } from '../../../server/raft/entry.ts'
import type { Check } from '../check.ts'
import { Failure, Skip } from '../finding.ts'
import { difference, type Subject } from '../subject.ts'

const unsignedRun = 'the requests were not signed'
const otherSecret = `whsec_${Buffer.from('a secret of another sidecar').toString('base64')}`
/** The libraries of Standard Webhooks accept signatures that are up to five minutes old. */
const toleranceSeconds = 300

export const signatures: readonly Check[] = [
  {
    name: 'signature',
    claim: 'the application refuses a batch without a valid and recent signature',
    async run({ subject, secret, allowsUnsigned }) {
      if (allowsUnsigned) throw new Skip(unsignedRun)
      if (secret === null)
        throw new Failure(
          'The application accepts unsigned requests, so any program can send it commands: give APP_SECRET to the nodes, then to the application, and to this check. If you want no secret, add --no-secret',
        )
      const batch = subject.log.append(2)
      const body = subject.bodyOf(batch)
      const before = await subject.state()
      for (const [what, headers] of forgeries(secret, subject.hooks.applyId(batch), body)) {
        const { status } = await subject.hooks.applyAs(headers, body)
        // A listener may leave the error of its library to its framework, which answers 400 or 500.
        if (subject.hooks.kind === 'hooks' || status < 400) expectRefused(status, `A batch that is ${what}`)
        const changed = difference(before, await subject.state())
        if (changed !== null) throw new Failure(`A batch that is ${what} was answered ${status}, but ${changed}`)
      }
      await subject.take(batch)
      return undefined
    },
  },
  {
    name: 'signature-rotation',
    claim: 'the application accepts one valid signature among several, so that a secret can be replaced',
    async run({ subject, secret }) {
      if (secret === null) throw new Skip(unsignedRun)
      for (const place of ['second', 'first'] as const) {
        const batch = subject.log.append(1)
        const body = subject.bodyOf(batch)
        await expectTaken(subject, batch, body, rotated(secret, subject.hooks.applyId(batch), body, place), place)
      }
      return undefined
    },
  },
  {
    name: 'signature-hooks',
    claim:
      'the application answers 401 to unsigned requests for snapshots, restores, digests and changes of leadership',
    async run({ subject, secret }) {
      if (secret === null) throw new Skip(unsignedRun)
      const before = await subject.state()
      const snapshot = await subject.hooks.snapshot()
      if (snapshot !== null) {
        expectRefused(await subject.hooks.snapshotAs({}), 'POST /snapshot unsigned')
        const { status } = await subject.hooks.unsigned('restore', snapshot.position, snapshot.body)
        if (!isNotOffered(status)) expectRefused(status, 'PUT /snapshot unsigned')
      }
      if (subject.digestsWell)
        expectRefused((await subject.hooks.unsigned('digest', 0, Buffer.alloc(0))).status, 'GET /digest unsigned')
      const news = Buffer.from(JSON.stringify({ event: 'acquired', leader: 'n1', term: 9, fencingToken: 9 }))
      const { status } = await subject.hooks.unsigned('leadership', 0, news)
      if (!isNotOffered(status)) expectRefused(status, 'POST /leadership unsigned')
      const changed = difference(before, await subject.state())
      if (changed !== null) throw new Failure(`The application answered 401 to unsigned requests, but ${changed}`)
      return undefined
    },
  },
  {
    name: 'signature-scope',
    claim: 'the signature of another hook does not read the state',
    async run({ subject, secret }) {
      if (secret === null) throw new Skip(unsignedRun)
      const { hooks } = subject
      await subject.snapshot()
      // Both requests have no body, so only the id tells their signatures apart. Proxies often log such headers.
      const status = await hooks.snapshotAs(hooks.signedFor('position'))
      if (status !== 401)
        throw new Failure(
          `POST /snapshot with the headers of GET /position was answered ${status}, so a logged request can read the state: answer 401 unless webhook-id ends with "-snapshot-" and digits. Our newest libraries do that`,
        )
      const headers = hooks.signedFor('snapshot')
      await hooks.snapshotAs(headers)
      // Hooks in many processes would need a table of ids, so this only gives advice.
      if ((await hooks.snapshotAs(headers)) === 401) return undefined
      return 'a logged request for a snapshot can be repeated for five minutes: accept its webhook-id only once'
    },
  },
]

type Forgery = readonly [what: string, headers: Readonly<Record<string, string>>]

function forgeries(secret: string, id: string, body: Buffer): readonly Forgery[] {
  const seconds = Math.floor(Date.now() / 1000)
  const signedAt = (timestamp: number, by = secret, content: Uint8Array = body) =>
    signatureHeaders([webhookKey(by)], { id, timestamp, content })
  return [
    ['unsigned', {}],
    ['signed with another secret', signedAt(seconds, otherSecret)],
    ['changed after it was signed', signedAt(seconds, secret, Buffer.concat([body, Buffer.from(' ')]))],
    ['signed with another id', { ...signedAt(seconds), 'webhook-id': `${id}0` }],
    ['signed with malformed signatures', { ...signedAt(seconds), 'webhook-signature': 'v1, v1  ,' }],
    [`signed ${toleranceSeconds * 2} s ago`, signedAt(seconds - toleranceSeconds * 2)],
    [`signed ${toleranceSeconds * 2} s in the future`, signedAt(seconds + toleranceSeconds * 2)],
    ['signed with an invalid time', { ...signedAt(seconds), 'webhook-timestamp': 'now' }],
  ]
}

function rotated(secret: string, id: string, body: Buffer, place: 'first' | 'second') {
  const keys = (place === 'first' ? [secret, otherSecret] : [otherSecret, secret]).map(webhookKey)
  const headers = signatureHeaders(keys, { id, timestamp: Math.floor(Date.now() / 1000), content: body })
  // `v1a` is an asymmetric signature. Applications may ignore unknown versions, but must not reject the request because
  // of them.
  return { ...headers, 'webhook-signature': headers['webhook-signature'].replace(' ', ' v1a,AAAA ') }
}

async function expectTaken(
  subject: Subject,
  batch: readonly Entry[],
  body: Buffer,
  headers: Readonly<Record<string, string>>,
  place: string,
): Promise<void> {
  const outcome = subject.hooks.judgeApply(await subject.hooks.applyAs(headers, body), batch)
  if (outcome.type === 'applied') {
    subject.resultsOf(outcome, batch)
    return
  }
  const met = outcome.type === 'failed' ? outcome.reason : `the answer is ${outcome.type}`
  throw new Failure(
    `The ${place} of several signatures was valid, but the batch was not accepted: ${met}. Check all signatures, which are separated by spaces`,
  )
}

function expectRefused(status: number, what: string): void {
  if (status !== 401) throw new Failure(`${what} was answered ${status}: answer 401`)
}

function isNotOffered(status: number): boolean {
  return status === 404 || status === 405 || status === 501
}
