import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { join } from 'node:path'
import { describe, it, type TestContext } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { promisify } from 'node:util'
import { gunzipSync, gzipSync } from 'node:zlib'
import Database from 'libsql'
import { sidecarProgram } from '../../../../scripts/build/compile.ts'
import { freePorts } from '../../../../scripts/harness/ports.ts'
import type { Checked } from '../../../../src/cli/check-hooks/check.ts'
import { allChecks } from '../../../../src/cli/check-hooks/checks.ts'
import { findAppSecret } from '../../../../src/server/config/app-secret.ts'
import {
  type Answer,
  type DeliveredBatch,
  type DeliveredCommand,
  DescribedApp,
  ExampleApp,
  parse,
  send,
} from '../../../tools/apps/example-app.ts'
import { temporaryDirectory } from '../../../tools/apps/temporary-directory.ts'
import { runAt, runCheckHooks } from '../../../tools/cli/command-line.ts'
import { orInSoak } from '../../../tools/variants.ts'

const secret = `whsec_${Buffer.from('the secret of the conformance test').toString('base64')}`

interface Run {
  readonly exitCode: number
  readonly findings: readonly Checked[]
  readonly complaint: string
}

async function examine(t: TestContext, apps: readonly ExampleApp[], ...options: readonly string[]): Promise<Run> {
  const urls = await Promise.all(apps.map((app) => app.listen()))
  t.after(() => Promise.all(apps.map((app) => app.close())))
  const [url = '', peerUrl] = urls
  const peer = peerUrl === undefined ? [] : ['--peer', peerUrl]
  const signed = apps[0]?.secret === null ? ['--no-secret'] : ['--secret', secret]
  return await run([url, ...peer, ...signed, '--json', ...options])
}

async function run(argv: readonly string[]): Promise<Run> {
  const { exitCode, stdout, stderr } = await runCheckHooks(argv)
  const { findings = [] } = JSON.parse(stdout || '{}')
  return { exitCode, findings, complaint: stderr.replace(/^raft-sidecar: /, '') }
}

function sentences(findings: readonly Checked[], status: Checked['status']): Record<string, string> {
  const chosen = findings.filter((finding) => finding.status === status)
  return Object.fromEntries(chosen.map(({ check, sentence }) => [check, sentence]))
}

/** Its results are equal as values, but not as texts. */
class ReorderingApp extends DescribedApp {
  #newest = 0

  override decide(command: DeliveredCommand): unknown {
    super.decide(command)
    if (command.index <= this.#newest) return { b: 2, a: 1 }
    this.#newest = command.index
    return { a: 1, b: 2 }
  }
}

/** It sends its snapshots in chunks. `frame` gets the text of raft-end, and returns headers and a text to append. */
function streamingApp(frame: (end: string) => readonly [Record<string, string>, string]): ExampleApp {
  return new (class extends ExampleApp {
    override async sendSnapshot(response: ServerResponse): Promise<void> {
      const [headers, tail] = frame(String(response.req.headers['raft-end']))
      response.writeHead(200, { 'raft-position': String(this.position), ...headers }).write(JSON.stringify(this.state))
      response.end(tail)
    }
  })()
}

/** Both copies of a batch of `overlap` pass its comparison of `after` before either one is applied. */
class RacingApp extends ExampleApp {
  #release: (() => void) | null = null

  override async handle(request: IncomingMessage, response: ServerResponse): Promise<void> {
    if (request.url !== '/raft/apply') return await super.handle(request, response)
    const batch = parse(await this.receive(request))
    if (batch?.commands.length === 25 && batch.after === this.position) {
      if (this.#release !== null) this.#release()
      else
        await new Promise<void>((resolve) => {
          this.#release = resolve
        })
      this.#release = null
      this.position = batch.after
    }
    send(response, this.apply(batch))
  }
}

/** It has only /apply, and names its position in a 409. */
class ApplyOnlyApp extends ExampleApp {
  override answer(hook: string, body: Buffer, raftPosition: number): Answer {
    return hook === 'POST /raft/apply' ? super.answer(hook, body, raftPosition) : { status: 404 }
  }
  override apply(batch: DeliveredBatch | null): Answer {
    return batch && this.refuses(batch.after) ? { status: 409, body: { position: this.position } } : super.apply(batch)
  }
  refuses(after: number): boolean {
    return after !== this.position
  }
  override async sendSnapshot(response: ServerResponse): Promise<void> {
    send(response, { status: 501 })
  }
}

/** It keeps the text of the last `payload` of 19 digits in its state. `read` and `readBack` parse such a text. */
function integerApp({ read = String, readBack = String }: Record<string, (digits: string) => string>): ExampleApp {
  return new (class extends ExampleApp {
    override answer(hook: string, body: Buffer, raftPosition: number): Answer {
      const [, digits] = /"payload":(\d{19})/.exec(String(body)) ?? []
      const id = digits && read(digits)
      const answer = super.answer(hook, body, raftPosition)
      if (id) Object.assign(this.state, { id })
      return answer
    }
    override restore(body: Buffer, raftPosition: number): void {
      super.restore(Buffer.from(String(body).replace(/(?<="id":")\d+/, (digits) => readBack(digits))), raftPosition)
    }
  })()
}
const asFloat = (digits: string) => String(Number(digits))

/** Applications with one fault each, which fails one check. */
const wrong: Readonly<Record<string, readonly [check: string, sentence: RegExp, apps: () => readonly ExampleApp[]]>> = {
  'refuses a large snapshot with 400, as Django does': [
    'large-snapshot',
    /answered 400, although a smaller one/,
    () => [
      new (class extends ExampleApp {
        override answer(hook: string, body: Buffer, raftPosition: number): Answer {
          const isLarge = hook === 'PUT /raft/snapshot' && body.length > 2_500_000
          return isLarge ? { status: 400 } : super.answer(hook, body, raftPosition)
        }
      })(),
    ],
  ],
  'answers fewer results than there are commands': [
    'apply',
    /^The application answered 200 .* which does not fit the contract: answer one result for each command, not 2 for 3$/,
    () => [
      new (class extends ExampleApp {
        override apply(batch: DeliveredBatch | null): Answer {
          const { status, body } = super.apply(batch)
          const { results } = body as { results: unknown[] }
          return { status, body: { results: results.slice(1) } }
        }
      })(),
    ],
  ],
  'reports a position below the last index after a gap between indexes': [
    'position',
    /^After a batch that ended with 8, the application reports position 7 instead of 8: report the index of the last applied command$/,
    () => [
      new (class extends ExampleApp {
        #hole = false
        override apply(batch: DeliveredBatch | null): Answer {
          const before = this.position
          const answer = super.apply(batch)
          this.#hole = this.position > before + (batch?.commands.length ?? 0)
          return answer
        }
        override tellPosition(): Answer {
          return { status: 200, body: { position: this.position - (this.#hole ? 1 : 0) } }
        }
      })(),
    ],
  ],
  'refuses a command that has a key': [
    'attributes',
    /^The application answered 400, so it refuses the request/,
    () => [
      new (class extends ExampleApp {
        override apply(batch: DeliveredBatch | null): Answer {
          return batch?.commands.some((command) => 'key' in command) ? { status: 400 } : super.apply(batch)
        }
      })(),
    ],
  ],
  'refuses fields that it does not know': [
    'unknown-fields',
    /^The application answered 400/,
    () => [
      new (class extends ExampleApp {
        override apply(batch: DeliveredBatch | null): Answer {
          return batch?.commands.some((command) => 'added' in command) ? { status: 400 } : super.apply(batch)
        }
      })(),
    ],
  ],
  'answers 500 to opaque bytes': [
    'bytes',
    /^The application does not accept opaque bytes such as .* delivery would stop there: The application answered 500 .* Return a result that reports the error, or answer 422/,
    () => [
      new (class extends ExampleApp {
        override decide(command: DeliveredCommand): unknown {
          if (command.bytes !== undefined) throw new Error('what is this?')
          return super.decide(command)
        }
        override take(command: DeliveredCommand): unknown {
          if (command.index <= this.position) return null
          const result = this.decide(command)
          this.position = command.index
          return result
        }
      })(),
    ],
  ],
  'refuses JSON with the key __proto__': [
    'any-json',
    /^The application does not accept unexpected JSON such as .*__proto__.*: The application answered 400/,
    () => [
      new (class extends ExampleApp {
        override answer(hook: string, body: Buffer, raftPosition: number): Answer {
          return body.includes('__proto__') ? { status: 400 } : super.answer(hook, body, raftPosition)
        }
      })(),
    ],
  ],
  'refuses bodies above 1 MiB': [
    'large-batch',
    /^The application answered 413, so the request is too large: raise the limit/,
    () => [
      new (class extends ExampleApp {
        override answer(hook: string, body: Buffer, raftPosition: number): Answer {
          return hook === 'POST /raft/apply' && body.length > 1024 * 1024
            ? { status: 413 }
            : super.answer(hook, body, raftPosition)
        }
      })(),
    ],
  ],
  'refuses snapshots above 1 MiB': [
    'large-snapshot',
    /^PUT \/snapshot with 4 MiB was answered 413, .* client_max_body_size 0$/,
    () => [
      new (class extends ExampleApp {
        override async handle(request: IncomingMessage, response: ServerResponse): Promise<void> {
          let sizeBytes = 0
          // Like a proxy, it answers before the request has ended.
          request.on('data', ({ length }) => {
            sizeBytes += length
            if (request.method === 'PUT' && sizeBytes > 1024 * 1024 && !response.headersSent)
              send(response, { status: 413, headers: { connection: 'keep-alive' } })
          })
          await super.handle(request, response)
        }
      })(),
    ],
  ],
  'streams a snapshot through a proxy without a proof of its end': [
    'snapshot-end',
    /no proof of its end, .* Content-Length, or repeat the header raft-end/,
    () => [streamingApp(() => [{ server: 'nginx/1.22.1' }, ''])],
  ],
  'compares "after" before it holds the lock': [
    'overlap',
    /accepted both as new: take the write lock first/,
    () => [new RacingApp()],
  ],
  'compares "after" before it holds the lock, and returns no results': [
    'overlap',
    /^Batches arrived twice at the same time: the state differs/,
    () => [
      new (class extends RacingApp {
        override decide(command: DeliveredCommand): unknown {
          super.decide(command)
          return null
        }
      })(),
    ],
  ],
  'sends a snapshot without its position': [
    'snapshot',
    /^The application answered 200 without raft-position when asked for a snapshot: answer 200 with the header raft-position: N/,
    () => [
      new (class extends ExampleApp {
        #given = 0
        override async sendSnapshot(response: ServerResponse): Promise<void> {
          // Only the first snapshot is wrong, because other checks request snapshots too.
          if (++this.#given > 1) await super.sendSnapshot(response)
          else send(response, { status: 200, body: this.state })
        }
      })(),
    ],
  ],
  'sends a snapshot with a wrong position': [
    'snapshot',
    /^The snapshot has raft-position 0, but the last command in the state is \d+: read the state and its position in one transaction$/,
    () => [
      new (class extends ExampleApp {
        #given = 0
        override async sendSnapshot(response: ServerResponse): Promise<void> {
          if (++this.#given > 1) await super.sendSnapshot(response)
          else send(response, { status: 200, headers: { 'raft-position': '0' }, body: this.state })
        }
      })(),
    ],
  ],
  'keeps its own state when an older one is restored': [
    'restore',
    /^After restoring the snapshot at \d+, the snapshot differs from the expected one .* restore the whole state and nothing else$/,
    () => [
      new (class extends ExampleApp {
        override restore(body: Buffer, raftPosition: number): void {
          if (raftPosition > this.position) super.restore(body, raftPosition)
          this.position = raftPosition
        }
      })(),
    ],
  ],
  'answers with a counter that is not part of its state': [
    'restore',
    /^After restoring the snapshot at \d+, command \d+ returns .* but returned .* the first time: let the result depend only on the state and the command/,
    () => [
      new (class extends ExampleApp {
        #answered = 0
        override decide(command: DeliveredCommand): unknown {
          super.decide(command)
          return ++this.#answered
        }
      })(),
    ],
  ],
  'does not restore a newer snapshot': [
    'restore-newer',
    /^After restoring the snapshot at \d+ from position \d+, the application reports position \d+ instead of \d+/,
    () => [
      new (class extends ExampleApp {
        override restore(body: Buffer, raftPosition: number): void {
          if (raftPosition <= this.position) super.restore(body, raftPosition)
        }
      })(),
    ],
  ],
  'restores a snapshot before the request is complete': [
    'restore-broken-off',
    /^The connection ended after a snapshot of \d+ bytes, one less than its Content-Length, and the position went from \d+ to \d+/,
    () => [
      new (class extends ExampleApp {
        override async receive(request: IncomingMessage): Promise<Buffer> {
          const chunks: Buffer[] = []
          for await (const chunk of request) {
            chunks.push(chunk)
            if (request.method !== 'PUT') continue
            try {
              this.restore(Buffer.concat(chunks), Number(request.headers['raft-position']))
            } catch {
              // The snapshot is not complete yet.
            }
          }
          return Buffer.concat(chunks)
        }
      })(),
    ],
  ],
  'reads its state while the snapshot is being sent': [
    'snapshot-moment',
    /^The snapshot at \d+ changed when commands \d+ to \d+ were applied while it was read: copy the state before you send the headers$/,
    () => [
      new (class extends ExampleApp {
        override async sendSnapshot(response: ServerResponse): Promise<void> {
          const { position } = this
          const end = String(response.req.headers['raft-end'])
          response.writeHead(200, { 'raft-position': String(position), 'raft-end': end }).flushHeaders()
          // The checker runs in the same event loop. A batch that it sends after the headers arrives within these
          // turns.
          for (let turn = 0; turn < 200 && this.position === position; turn++) await nextTurn()
          response.end(JSON.stringify(this.state) + end)
        }
      })(),
    ],
  ],
  'includes the size of the batch in its results': [
    'portions',
    /^When it is sent alone and not in a batch, command \d+ returns .*"of":1.* but returned .*"of":6.* the first time/,
    () => [
      new (class extends ExampleApp {
        override take(command: DeliveredCommand, batch: DeliveredBatch): unknown {
          return { result: super.take(command, batch), of: batch.commands.length }
        }
      })(),
    ],
  ],
  'includes its own name in its results': [
    'determinism',
    /^The first instance returned "n1" for command 1, and the second "n2": take the time from the "timestamp"/,
    () =>
      ['n1', 'n2'].map(
        (name) =>
          new (class extends ExampleApp {
            override decide(command: DeliveredCommand): unknown {
              super.decide(command)
              return name
            }
          })(),
      ),
  ],
  'applies a batch of three again': [
    'repeat',
    /^The batch \d+ to \d+ was sent again: the application answered success, but the snapshot changed, although the position is still \d+: answer 409 {"position":\d+}, or 200 without applying them again$/,
    () => [
      new (class extends ExampleApp {
        override take(command: DeliveredCommand, batch: DeliveredBatch): unknown {
          if (command.index > this.position || batch.commands.length !== 3) return super.take(command, batch)
          return this.decide(command)
        }
      })(),
    ],
  ],
  'applies a whole batch again when only its end is new': [
    'rewind',
    /^Commands \d+ to \d+ were sent to an application at position \d+: the state differs from that after applying each command once\. Compare the index/,
    () => [
      new (class extends ExampleApp {
        override apply(batch: DeliveredBatch | null): Answer {
          const last = batch?.commands.at(-1)?.index ?? 0
          if (batch !== null && last > this.position && batch.after < this.position) this.position = batch.after
          return super.apply(batch)
        }
      })(),
    ],
  ],
  'moves its position back when an old batch comes again': [
    'rewind',
    /^Commands \d+ to \d+ were sent again: the application answered success, but the position went from \d+ to \d+/,
    () => [
      new (class extends ExampleApp {
        override apply(batch: DeliveredBatch | null): Answer {
          const answer = super.apply(batch)
          if (answer.status === 200) this.position = batch?.commands.at(-1)?.index ?? 0
          return answer
        }
      })(),
    ],
  ],
  'accepts a batch although earlier commands are missing': [
    'gap',
    /^Commands \d+ to \d+ with "after": \d+ were sent to an application at position (\d+): it applied them, and will never get \d+ to \d+\. Instead, answer 409 {"position":\1}/,
    () => [
      new (class extends ExampleApp {
        override apply(batch: DeliveredBatch | null): Answer {
          return super.apply(batch === null ? null : { ...batch, after: 0 })
        }
      })(),
    ],
  ],
  'applies the first command of a batch before it validates the second': [
    'malformed',
    /^The application answered 500 to a batch whose second command has no index, but the position went from \d+ to \d+: apply the whole batch or nothing$/,
    () => [
      new (class extends ExampleApp {
        override answer(hook: string, body: Buffer, raftPosition: number): Answer {
          if (hook !== 'POST /raft/apply') return super.answer(hook, body, raftPosition)
          const batch = JSON.parse(body.toString()) as DeliveredBatch
          if (!Number.isInteger(batch.after) || !Array.isArray(batch.commands)) return { status: 400 }
          return this.apply(batch)
        }
        override take(command: DeliveredCommand, batch: DeliveredBatch): unknown {
          if (!Number.isInteger(command.index)) throw new Error('no index')
          return super.take(command, batch)
        }
      })(),
    ],
  ],
  'answers 200 to a body that is not a batch': [
    'malformed',
    /^The application answered 200 to a body that is empty, "": answer 400 and apply nothing$/,
    () => [
      new (class extends ExampleApp {
        override apply(batch: DeliveredBatch | null): Answer {
          return batch === null ? { status: 200 } : super.apply(batch)
        }
      })(),
    ],
  ],
  'serves one request at a time': [
    'slow-body',
    /^The application did not answer a second request while the first one was still arriving: GET .* got no complete answer: timed out after 3000 ms\. .* serve them at the same time$/,
    () => [
      new (class extends ExampleApp {
        #turn: Promise<unknown> = Promise.resolve()
        override async receive(request: IncomingMessage): Promise<Buffer> {
          const received = this.#turn.then(() => super.receive(request))
          this.#turn = received.catch(() => {})
          return await received
        }
      })(),
    ],
  ],
  'reports a batch as applied when its first byte arrives': [
    'slow-body',
    /^The position went from \d+ to \d+ when only half of the batch \d+ to \d+ had arrived: apply a batch after the whole request has arrived$/,
    () => [
      new (class extends ExampleApp {
        #begun = 0
        override async receive(request: IncomingMessage): Promise<Buffer> {
          const isApply = request.url === '/raft/apply'
          if (isApply) this.#begun++
          try {
            return await super.receive(request)
          } finally {
            if (isApply) this.#begun--
          }
        }
        override tellPosition(): Answer {
          return { status: 200, body: { position: this.position + this.#begun } }
        }
      })(),
    ],
  ],
  'applies part of a batch whose request is cut off': [
    'cut-request',
    /^The last 40 bytes of the batch \d+ to \d+ never arrived, but the position went from \d+ to \d+: apply a batch after the whole request has arrived$/,
    () => [
      new (class extends ExampleApp {
        override async receive(request: IncomingMessage): Promise<Buffer> {
          const chunks: Buffer[] = []
          try {
            for await (const chunk of request) chunks.push(chunk)
          } catch (error) {
            const text = Buffer.concat(chunks).toString()
            const whole = text.slice(0, text.lastIndexOf(',{"index"'))
            if (request.url === '/raft/apply') this.apply(JSON.parse(`${whole}]}`))
            throw error
          }
          return Buffer.concat(chunks)
        }
      })(),
    ],
  ],
  'acknowledges first and applies later': [
    'lost-answer',
    /^The batch \d+ to \d+ was sent again because its answer was lost: the state differs from that after applying each command once/,
    () => [
      new (class extends ExampleApp {
        #acknowledged: DeliveredBatch[] = []
        override answer(hook: string, body: Buffer, raftPosition: number): Answer {
          if (hook !== 'POST /raft/apply') this.#catchUp()
          return super.answer(hook, body, raftPosition)
        }
        override apply(batch: DeliveredBatch | null): Answer {
          if (batch?.after !== this.#acknowledged[0]?.after) this.#catchUp()
          if (batch?.commands.length !== 2 || batch.after !== this.position) return super.apply(batch)
          this.#acknowledged.push(batch)
          return { status: 204 }
        }
        override async sendSnapshot(response: ServerResponse): Promise<void> {
          this.#catchUp()
          await super.sendSnapshot(response)
        }
        #catchUp(): void {
          for (const { commands } of this.#acknowledged.splice(0)) {
            for (const command of commands) this.decide(command)
            this.position = commands.at(-1)?.index ?? 0
          }
        }
      })(),
    ],
  ],
  'does not check the time of a signature': [
    'signature',
    /^A batch that is signed 600 s ago was answered 200: answer 401$/,
    () => [
      new (class extends ExampleApp {
        override isRecent(): boolean {
          return true
        }
      })(secret),
    ],
  ],
  'accepts a batch without a signature': [
    'signature',
    /^A batch that is unsigned was answered 200: answer 401$/,
    () => [
      new (class extends ExampleApp {
        override isToBeSigned(hook: string): boolean {
          return hook !== 'POST /raft/apply'
        }
      })(secret),
    ],
  ],
  'checks only the first signature': [
    'signature-rotation',
    /^The second of several signatures was valid, but the batch was not accepted: The application answered 401/,
    () => [
      new (class extends ExampleApp {
        override candidates(signatures: string): readonly string[] {
          return super.candidates(signatures).slice(0, 1)
        }
      })(secret),
    ],
  ],
  'restores a snapshot without a signature': [
    'signature-hooks',
    /^PUT \/snapshot unsigned was answered 204: answer 401$/,
    () => [
      new (class extends ExampleApp {
        override isToBeSigned(hook: string): boolean {
          return hook !== 'PUT /raft/snapshot'
        }
      })(secret),
    ],
  ],
  'gives its version as a text': [
    'machine',
    /`machine\.version` is not a whole number from 1 to 2147483647, so all of `machine` is ignored/,
    () => [
      new (class extends DescribedApp {
        override machine = { version: '2' }
      })(),
    ],
  ],
  'answers true as its machine': [
    'machine',
    /`machine` is not an object/,
    () => [
      new (class extends DescribedApp {
        override machine = true
      })(),
    ],
  ],
  'gives its digest in its machine': [
    'machine',
    /`machine\.digest` is not true or false/,
    () => [
      new (class extends DescribedApp {
        override machine = { digest: 'abc' }
      })(),
    ],
  ],
  'misspells a field of its machine': [
    'machine',
    /^The field "determinstic" .* is not a part of `machine`/,
    () => [
      new (class extends DescribedApp {
        override machine = { version: 2, determinstic: true }
      })(),
    ],
  ],
  'describes itself only before its first command': [
    'machine',
    /^machine was .*"version":2.* at the start, and is null now/,
    () => [
      new (class extends DescribedApp {
        override tellPosition(): Answer {
          return this.position === 0 ? super.tellPosition() : { status: 200, body: { position: this.position } }
        }
      })(),
    ],
  ],
  'refuses the commands of its older versions': [
    'apply',
    /^The application answered 503/,
    () => [
      new (class extends DescribedApp {
        override knows(version: number): boolean {
          return version === 2
        }
      })(),
    ],
  ],
  'checks only the version of the first command': [
    'newer-command',
    /^The batch \d+ to \d+, whose last command has version 3, was answered 200: answer 503 to a version above 2/,
    () => [
      new (class extends DescribedApp {
        override apply(batch: DeliveredBatch | null): Answer {
          const version = batch?.commands[0]?.version ?? 1
          return super.apply(batch && { ...batch, commands: batch.commands.map((each) => ({ ...each, version })) })
        }
      })(),
    ],
  ],
  'applies the commands before one with a newer version': [
    'newer-command',
    /^The batch .* was answered 503, but the position went from \d+ to \d+: check all versions before you apply a command$/,
    () => [
      new (class extends DescribedApp {
        override apply(batch: DeliveredBatch | null): Answer {
          const answer = super.apply(batch)
          if (batch !== null && answer.status === 503) super.apply({ ...batch, commands: batch.commands.slice(0, -1) })
          return answer
        }
      })(),
    ],
  ],
  'ignores the version of a snapshot': [
    'newer-snapshot',
    /^A snapshot with raft-version 3 was answered 204: answer 503/,
    () => [
      new (class extends DescribedApp {
        override mayRestore(): boolean {
          return true
        }
      })(),
    ],
  ],
  'clears its state before it checks the version of a snapshot': [
    'newer-snapshot',
    /^A snapshot with raft-version 3 was answered 503, but the snapshot changed, .*: check the header before/,
    () => [
      new (class extends DescribedApp {
        override mayRestore(version: unknown): boolean {
          const may = super.mayRestore(version)
          if (!may) this.state = { ...this.state, count: 0 }
          return may
        }
      })(),
    ],
  ],
  'promises a digest and has no such hook': [
    'digest',
    /^The application answered 404 without a valid digest: answer 200 /,
    () => [
      new (class extends DescribedApp {
        override tellDigest(): Answer {
          return { status: 404 }
        }
      })(),
    ],
  ],
  'answers a digest of 257 characters': [
    'digest',
    /^The application answered 200 .* with a text of 1 to 256 characters$/,
    () => [
      new (class extends DescribedApp {
        override digest(): string {
          return super.digest().padEnd(257)
        }
      })(),
    ],
  ],
  'answers its digest with a wrong position': [
    'digest',
    /^The digest has position 0, but the last command in the state is \d+/,
    () => [
      new (class extends DescribedApp {
        override tellDigest(): Answer {
          return { status: 200, body: { position: 0, digest: this.digest() } }
        }
      })(),
    ],
  ],
  'answers another digest each time': [
    'digest',
    /^At a second request without a command in between, the digest is "2" at position \d+ instead of "1" /,
    () => [
      new (class extends DescribedApp {
        #asked = 0
        override digest(): string {
          return String(++this.#asked)
        }
      })(),
    ],
  ],
  'keeps a running digest that a restore does not reset': [
    'digest-restore',
    /^After restoring the snapshot at \d+, the digest is .*: compute the digest from the state alone/,
    () => [
      new (class extends DescribedApp {
        #running = ''
        override decide(command: DeliveredCommand): unknown {
          const result = super.decide(command)
          this.#running = this.state.digest
          return result
        }
        override digest(): string {
          return this.#running
        }
      })(),
    ],
  ],
  'has another digest after a replay': [
    'digest-restore',
    /^After restoring the snapshot at \d+ and applying \d+ to \d+ again, the digest is /,
    () => [
      new (class extends DescribedApp {
        readonly #runs = new Map<number, number>()
        override decide(command: DeliveredCommand): unknown {
          this.#runs.set(command.index, (this.#runs.get(command.index) ?? 0) + 1)
          return super.decide(command)
        }
        override digest(): string {
          return `${super.digest()} ${this.#runs.get(this.position)}`
        }
      })(),
    ],
  ],
  'answers its digest in the middle of a batch': [
    'digest-moment',
    /^While the batch \d+ to \d+ was applied, the digest was .* between two batches$/,
    () => [
      new (class extends DescribedApp {
        #midBatch: (() => void) | null = null
        #hasDigested = false
        override async receive(request: IncomingMessage): Promise<Buffer> {
          const body = await super.receive(request)
          const batch = parse(body)
          if (this.#hasDigested && batch?.commands.length === 1000) {
            // Half of the batch is applied until the next digest.
            this.apply({ ...batch, commands: batch.commands.slice(0, 500) })
            await new Promise<void>((resolve) => {
              this.#midBatch = resolve
            })
          }
          return body
        }
        override digest(): string {
          this.#hasDigested = true
          this.#midBatch?.()
          return super.digest()
        }
      })(),
    ],
  ],
  'includes its own name in its digest': [
    'determinism',
    /^On the second instance, the digest is "n2.* instead of "n1/,
    () =>
      ['n1', 'n2'].map(
        (name) =>
          new (class extends DescribedApp {
            override digest(): string {
              return name + super.digest()
            }
          })(),
      ),
  ],
  'is deterministic, and orders the fields of a result differently in a replay': [
    'deterministic',
    /^In a replay, command \d+ returns {"b":2,"a":1}, but it returned {"a":1,"b":2} the first time\. .* equal text/,
    () => [new ReorderingApp()],
  ],
  'is deterministic, and orders the fields of a result differently on each instance': [
    'deterministic',
    /^On the second instance, command 1 returns {"b":2,"a":1}, but it returned {"a":1,"b":2} /,
    () =>
      ['n1', 'n2'].map(
        (name) =>
          new (class extends DescribedApp {
            override decide(command: DeliveredCommand): unknown {
              super.decide(command)
              return name === 'n1' ? { a: 1, b: 2 } : { b: 2, a: 1 }
            }
          })(),
      ),
  ],
  'answers its digest without a signature': [
    'signature-hooks',
    /^GET \/digest unsigned was answered 200: answer 401$/,
    () => [
      new (class extends DescribedApp {
        override isToBeSigned(hook: string): boolean {
          return hook !== 'GET /raft/digest'
        }
      })(secret),
    ],
  ],
  'gives a snapshot for the signature of another hook': [
    'signature-scope',
    /^POST \/snapshot with the headers of GET \/position was answered 200, .* unless webhook-id ends with/,
    () => [Object.assign(new ExampleApp(secret), { opensSnapshot: () => true })],
  ],
  'adds a bigint to a number': [
    'large-integer',
    /^The application does not accept an integer of 64 bits such as .*Cannot mix BigInt.* Keep its digits/,
    () => [integerApp({ read: (digits) => String(1 + BigInt(digits)) })],
  ],
  'rounds an integer of a command': [
    'large-integer',
    /^The application has rounded 1234567890123456891 to 1234567890123456800 in .* two ids can become one/,
    () => [integerApp({ read: asFloat })],
  ],
  'rounds an integer of a snapshot': [
    'large-integer',
    /^A restore has rounded 1234567890123456891 to 1234567890123456800/,
    () => [integerApp({ readBack: asFloat })],
  ],
  'shares its database with the other instance': [
    'determinism',
    /^The second instance went from position 0 to \d+ without a command, .* change to a listener/,
    () => {
      const one = new ExampleApp()
      return [one, Object.assign(new ExampleApp(), { handle: one.handle.bind(one) })]
    },
  ],
  'has a state in each of two processes behind one port': [
    'apply',
    /^The application reports position 3 on one connection and 0 on another, .* from one process$/,
    () => {
      const [workers, sockets] = [[new ExampleApp(), new ExampleApp()], new Set<unknown>()]
      const handle = (request: IncomingMessage, response: ServerResponse) =>
        workers[[...sockets.add(request.socket)].indexOf(request.socket) % 2].handle(request, response)
      return [Object.assign(new ExampleApp(), { handle })]
    },
  ],
  'answers 500 to leadership events': [
    'leadership',
    /^The application answered 500 to .*"event":"changed".*: answer 204, or 404 if it does not need the hook$/,
    () => [
      new (class extends ExampleApp {
        override hearOfLeadership(): Answer {
          return { status: 500 }
        }
      })(),
    ],
  ],
}

describe('conformance', () => {
  it('finds nothing wrong with two instances of a correct application', async (t) => {
    const { exitCode, findings } = await examine(t, [new DescribedApp(secret), new DescribedApp(secret)])
    assert.deepEqual(
      findings.filter(({ status }) => status !== 'ok'),
      [],
    )
    assert.deepEqual(
      findings.map(({ check }) => check),
      allChecks.map(({ name }) => name),
    )
    assert.equal(exitCode, 0)
  })

  it('sends no version and asks for no digest if the application does not describe itself', async (t) => {
    const news: string[] = []
    class Plain extends ExampleApp {
      override async receive(request: IncomingMessage): Promise<Buffer> {
        const body = await super.receive(request)
        if (request.url === '/raft/digest' || 'raft-version' in request.headers || body.includes('"version"'))
          news.push(`${request.method} ${request.url}`)
        return body
      }
    }
    const { exitCode, findings } = await examine(t, [new Plain(secret), new Plain(secret)])
    assert.deepEqual([exitCode, news], [0, []])
    assert.deepEqual(
      findings.filter(({ status }) => status !== 'ok'),
      [],
    )
  })

  it('accepts results that differ only as texts, if the application does not say that it is deterministic', async (t) => {
    const app = Object.assign(new ReorderingApp(), { machine: { version: 2, deterministic: null } })
    const { exitCode, findings } = await examine(t, [app])
    assert.match(sentences(findings, 'skipped').deterministic ?? '', /as our libraries do by default, would be stopped/)
    assert.equal(exitCode, 0)
  })

  it('fails an application that accepts unsigned requests, if no option is given', async (t) => {
    const app = new ExampleApp()
    t.after(() => app.close())
    const { signature = '', ...others } = sentences((await run([await app.listen(), '--json'])).findings, 'failed')
    assert.match(signature, /^The application accepts unsigned requests, .* give APP_SECRET to the nodes/)
    assert.deepEqual(others, {})
  })

  it('tells only an application that accepts the id of a snapshot twice to accept it once', async (t) => {
    const forgetful = Object.assign(new ExampleApp(secret), { opensSnapshot: (id: string) => id.includes('snapshot') })
    const scopeOf = async (app: ExampleApp) => sentences((await examine(t, [app])).findings, 'ok')['signature-scope']
    assert.match(await scopeOf(forgetful), /accept its webhook-id only once/)
    assert.doesNotMatch(await scopeOf(new ExampleApp(secret)), /only once/)
  })

  it('passes an application that keeps the digits of an integer, and leaves floats and texts as they are', async (t) => {
    assert.equal((await examine(t, [integerApp({})])).exitCode, 0)
    const command = '{"payload":{n}.5,"small":-1e-{n},"text":"number {n} \\"7"}'
    const { findings } = await examine(t, [integerApp({ read: asFloat })], '--command', command)
    assert.match(sentences(findings, 'ok')['large-integer'] ?? '', /no command has an integer/)
  })

  /** Existing hooks that lack these safeguards must not fail, so these checks only warn. */
  const warned = {
    'restore-length': [
      /ignores the header raft-length/,
      () => Object.assign(new ExampleApp(), { isShort: () => false }),
    ],
    'snapshot-encoding': [
      /Content-Encoding gzip/,
      () =>
        new (class extends ExampleApp {
          override async sendSnapshot(response: ServerResponse): Promise<void> {
            const body = gzipSync(JSON.stringify(this.state))
            const headers = {
              'raft-position': this.position,
              'content-encoding': 'gzip',
              'content-length': body.length,
            }
            response.writeHead(200, headers).end(body)
          }
          override restore(body: Buffer, raftPosition: number): void {
            super.restore(gunzipSync(body), raftPosition)
          }
        })(),
    ],
  } as const

  for (const [check, [sentence, app]] of Object.entries(warned)) {
    it(`warns in ${check} without failing`, async (t) => {
      const { exitCode, findings } = await examine(t, [app()])
      assert.match(sentences(findings, 'skipped')[check] ?? '', sentence)
      assert.equal(exitCode, 0)
    })
  }

  it('has a faulty application for each check', () => {
    const failed = new Set([...Object.values(wrong).map(([check]) => check), ...Object.keys(warned)])
    assert.deepEqual(
      allChecks.filter(({ name }) => !failed.has(name)),
      [],
    )
  })

  const allFaults = Object.entries(wrong)
  const oneForEachCheck = [...new Map(allFaults.map((fault) => [fault[1][0], fault])).values()]
  for (const [what, [check, sentence, apps]] of orInSoak(oneForEachCheck, allFaults)) {
    it(`fails ${check} alone for an application that ${what}`, async (t) => {
      // One application hangs on purpose, and the test waits for the time-out. The others get a long one, so that none
      // times out on a busy machine.
      const patience = sentence.source.includes('3000 ms') ? '3000' : '60000'
      const { exitCode, findings } = await examine(t, apps(), '--timeout-ms', patience)
      const failed = sentences(findings, 'failed')
      assert.deepEqual(Object.keys(failed), [check], JSON.stringify(failed, null, 2))
      assert.match(failed[check] ?? '', sentence)
      assert.equal(exitCode, 1)
    })
  }
})

describe('conformance explains the consequences', () => {
  it('of an application with only the apply hook: no compaction', async (t) => {
    const { exitCode, findings } = await examine(t, [new ApplyOnlyApp()], '--allow-reset')
    assert.deepEqual(sentences(findings, 'failed'), {})
    for (const check of ['position', 'repeat', 'gap', 'overlap']) assert.ok(check in sentences(findings, 'ok'), check)
    const skipped = sentences(findings, 'skipped')
    assert.match(skipped.snapshot ?? '', /^there is no snapshot hook: the log is never compacted/)
    assert.match(skipped.leadership ?? '', /^there is no leadership hook: .*GET \/v1\/leader/)
    assert.match(skipped.determinism ?? '', /^there is no second instance/)
    assert.equal(exitCode, 0)
  })

  const withoutPosition: Record<string, readonly [check: string, Partial<ApplyOnlyApp>]> = {
    'answers 204 to every batch': ['position', { apply: () => ({ status: 204 }) }],
    'answers 409 only to a batch after a gap': ['apply', { refuses: () => false }],
  }
  for (const [what, [check, fault]] of Object.entries(withoutPosition)) {
    it(`of an application without a position hook that ${what}: it needs that hook`, async (t) => {
      const { findings } = await examine(t, [Object.assign(new ApplyOnlyApp(), fault)], '--allow-reset')
      const failed = sentences(findings, 'failed')
      assert.deepEqual(Object.keys(failed), [check])
      assert.match(failed[check] ?? '', /to an empty batch, and has no position hook: add GET \/position/)
    })
  }

  it('of a snapshot that cannot be restored', async (t) => {
    const app = new (class extends ExampleApp {
      override answer(hook: string, body: Buffer, raftPosition: number): Answer {
        return hook === 'PUT /raft/snapshot' ? { status: 405 } : super.answer(hook, body, raftPosition)
      }
    })()
    const { findings } = await examine(t, [app])
    assert.deepEqual(sentences(findings, 'failed'), {})
    const skipped = sentences(findings, 'skipped')
    for (const check of ['restore', 'restore-newer', 'restore-broken-off']) {
      assert.match(skipped[check] ?? '', /^the application cannot restore snapshots: /)
    }
  })

  it('of commands that are always rejected: delivery stops at them', async (t) => {
    const app = new (class extends ExampleApp {
      override apply(batch: DeliveredBatch | null): Answer {
        const foreign = batch?.commands.find(({ command }) => typeof command !== 'object' || command === null)
        if (foreign === undefined) return super.apply(batch)
        return { status: 422, body: { index: foreign.index, reason: 'not mine' } }
      }
    })()
    const { findings } = await examine(t, [app])
    assert.deepEqual(sentences(findings, 'failed'), {})
    const ok = sentences(findings, 'ok')
    assert.match(ok['any-json'] ?? '', /the application rejects .*null.*, so delivery stops until `raft-sidecar skip`/)
    assert.match(ok.bytes ?? '', /the application rejects opaque bytes, so delivery stops/)
  })

  it('of test commands that are always rejected: the user has to pass other commands', async (t) => {
    const app = new (class extends ExampleApp {
      override apply(batch: DeliveredBatch | null): Answer {
        return { status: 422, body: { index: batch?.commands[0]?.index, reason: 'not mine' } }
      }
    })()
    const { findings } = await examine(t, [app])
    assert.match(sentences(findings, 'failed').apply ?? '', /^The application rejects command 1 \(422 "not mine"\)/)
    assert.ok(findings.slice(1).every(({ status }) => status === 'skipped'))
  })

  it('of different snapshots of the same state: each instance must continue correctly from the other snapshot', async (t) => {
    const apps = ['n1', 'n2'].map(
      (name) =>
        new (class extends ExampleApp {
          #given = 0
          override async sendSnapshot(response: ServerResponse): Promise<void> {
            const headers = { 'raft-position': String(this.position) }
            send(response, { status: 200, headers, body: { ...this.state, of: name, number: ++this.#given } })
          }
        })(),
    )
    const { findings } = await examine(t, apps)
    assert.deepEqual(sentences(findings, 'failed'), {})
    const ok = sentences(findings, 'ok')
    assert.match(ok.snapshot ?? '', /two snapshots of the same state differ, so the checks use only the position/)
    assert.match(ok.determinism ?? '', /each instance continues correctly from the snapshot of the other/)
  })

  it('of commands that do not change the state: the user should pass other commands', async (t) => {
    const app = new (class extends ExampleApp {
      override decide(): unknown {
        return null
      }
    })()
    const { findings } = await examine(t, [app])
    assert.match(sentences(findings, 'ok').snapshot ?? '', /give commands that change it with --command/)
    assert.match(
      sentences(findings, 'ok').apply ?? '',
      /all results are null, so a client learns only that its command was applied/,
    )
  })

  it('of a second instance without a position hook', async (t) => {
    const ahead = new ApplyOnlyApp()
    const { complaint, exitCode } = await examine(t, [new ExampleApp(), ahead])
    assert.match(complaint, /has no position hook, so it may hold data/)
    assert.equal(exitCode, 2)
  })

  it('of a missing --secret when the application expects signatures', async (t) => {
    const app = new ExampleApp(secret)
    t.after(() => app.close())
    const { findings } = await run([await app.listen(), '--json'])
    assert.match(sentences(findings, 'failed').position ?? '', /answered 401.*; give its secret with --secret$/)
  })

  it('of an application that is not running', async () => {
    const { findings, exitCode } = await run([`http://127.0.0.1:${await freePorts(1)}/raft`, '--json'])
    assert.match(sentences(findings, 'failed').position ?? '', /got no complete answer: .*ECONNREFUSED/)
    assert.equal(exitCode, 1)
  })
})

describe('odd JSON', () => {
  const unreadable = {
    'half an emoji': '\\ud800',
    'a huge number': '1e400',
    'a long integer': '9'.repeat(4301),
    'an empty key': '{"":',
    'a NUL key': '{"\\u0000',
    '500 levels': '['.repeat(500),
    null: '"command":null',
  }
  for (const [what, text] of Object.entries(unreadable)) {
    it(`fails an application that cannot read ${what}`, async (t) => {
      const app = new (class extends ExampleApp {
        override answer(hook: string, body: Buffer, raftPosition: number): Answer {
          return body.includes(text) ? { status: 500 } : super.answer(hook, body, raftPosition)
        }
      })()
      assert.deepEqual(Object.keys(sentences((await examine(t, [app])).findings, 'failed')), ['any-json'])
    })
  }
})

describe('a text that a database refuses', () => {
  for (const refused of [/\0/, /^.{3000}/, ...orInSoak([], [/\ud83d/u, /\ude00/u, /\u{1f600}/u, /'/])]) {
    it(`is found in a nested field of the user's command: ${refused}`, async (t) => {
      const app = new (class extends ExampleApp {
        override apply(batch: DeliveredBatch | null): Answer {
          const orders = batch?.commands.map(({ command }) => Object(command)).filter(({ op }) => op === 'order')
          return orders?.some(({ skus }) => refused.test(skus[0])) ? { status: 500 } : super.apply(batch)
        }
      })()
      const { findings } = await examine(t, [app], '--command', '{"op":"order","skus":["a\\":{n}"],"n":{n}}')
      const { 'any-json': sentence = '', ...others } = sentences(findings, 'failed')
      assert.match(sentence, /does not accept a text with .*skus.* before it reaches your database/)
      assert.deepEqual(others, {})
    })
  }
})

describe('a streamed snapshot', () => {
  const cases: Record<string, [Parameters<typeof streamingApp>[0], Checked['status'], RegExp]> = {
    'passes with raft-end behind a proxy': [(end) => [{ 'raft-end': end, via: '1.1 proxy' }, end], 'ok', /cut short$/],
    'fails if it has no proof and no proxy': [() => [{}, ''], 'failed', /has no proof of its end/],
    'fails with a line break after the text': [
      (end) => [{ 'raft-end': end }, `${end}\n`],
      'failed',
      /does not end with/,
    ],
    'fails with the text but not the header': [(end) => [{}, end], 'failed', /repeat that header/],
    'fails with a text of its own': [() => [{ 'raft-end': 'END' }, 'END'], 'failed', /repeat that header/],
  }
  for (const [title, [frame, status, sentence]] of Object.entries(cases)) {
    it(title, async (t) => {
      const { findings, exitCode } = await examine(t, [streamingApp(frame)])
      assert.match(sentences(findings, status)['snapshot-end'] ?? '', sentence)
      assert.equal(exitCode, status === 'ok' ? 0 : 1)
    })
  }
})

describe('a snapshot that is the file of a database', () => {
  /** Each write changes a counter in the file. `table` is where a restore reads the state. */
  async function sqliteApp(t: TestContext, { isZipped = false, table = 'received.state' } = {}): Promise<ExampleApp> {
    const directory = await temporaryDirectory(t)
    const [own, received] = [join(directory, 'own.db'), join(directory, 'received.db')]
    const db = new Database(own)
    t.after(() => db.close())
    db.exec('PRAGMA synchronous = OFF; CREATE TABLE state (id INTEGER PRIMARY KEY, json TEXT)')
    return new (class extends ExampleApp {
      override apply(batch: DeliveredBatch | null): Answer {
        const { position } = this
        const answer = super.apply(batch)
        if (this.position !== position) db.prepare('REPLACE INTO state VALUES (1, ?)').run(JSON.stringify(this.state))
        return answer
      }
      override async sendSnapshot(response: ServerResponse): Promise<void> {
        response
          .setHeader('raft-position', this.position)
          .end(isZipped ? gzipSync(readFileSync(own)) : readFileSync(own))
      }
      override restore(body: Buffer, raftPosition: number): void {
        writeFileSync(received, isZipped ? gunzipSync(body) : body)
        db.exec(`ATTACH '${received}' AS received; REPLACE INTO state SELECT * FROM ${table}; DETACH received; VACUUM`)
        rmSync(received)
        super.restore(Buffer.from(db.prepare('SELECT json FROM state').all()[0].json), raftPosition)
      }
    })()
  }

  for (const isZipped of [false, true]) {
    it(`passes although a restore changes its bytes${isZipped ? ', also when it is compressed' : ''}`, async (t) => {
      const { findings } = await examine(t, [await sqliteApp(t, { isZipped })])
      assert.deepEqual(sentences(findings, 'failed'), {})
      assert.match(sentences(findings, 'ok').restore ?? '', /the checks compare results and digests/)
    })
  }

  it('fails when a restore keeps the old rows', async (t) => {
    const { findings } = await examine(t, [await sqliteApp(t, { table: 'main.state' })])
    assert.match(
      sentences(findings, 'failed').restore ?? '',
      /^After restoring the snapshot at \d+, command \d+ returns/,
    )
  })
})

describe('the command line of conformance', () => {
  it('warns before the first write', async (t) => {
    const app = new ExampleApp()
    t.after(() => app.close())
    const warnings: string[] = []
    await runAt('', ['check-hooks', `${await app.listen()}/`], {
      stderr: (text) => warnings.push(`${app.position} ${text}`),
    })
    assert.match(warnings.join(''), /^0 Warning: the checks overwrite the state of http:\S+\/raft\. /)
  })

  const places: Record<string, [env: Record<string, string>, files: Record<string, string>]> = {
    'the environment, during a rotation': [{ APP_SECRET: `${secret} whsec_${'A'.repeat(32)}` }, {}],
    'a .env from Windows': [{}, { '.env': `\uFEFFAPP_SECRET="${secret}"\r\n` }],
    'a file, beside the APP_SECRET of a framework': [
      { APP_SECRET_FILE: 'key' },
      { key: `${secret}\r\n`, '.env': 'APP_SECRET=2ca64f8d' },
    ],
    'a credential': [{ CREDENTIALS_DIRECTORY: '.' }, { APP_SECRET: secret }],
  }
  for (const [place, [env, files]] of Object.entries(places)) {
    it(`finds the secret in ${place}`, async (t) => {
      const app = new ExampleApp(secret)
      t.after(() => app.close())
      const cwd = await temporaryDirectory(t)
      for (const [name, text] of Object.entries(files)) await writeFile(join(cwd, name), text)
      const { stdout } = await promisify(execFile)(
        process.execPath,
        [sidecarProgram, 'check-hooks', await app.listen()],
        { cwd, env },
      )
      assert.match(stdout, /^ok +signature:/m)
    })
  }

  it('finds the secret of a service', async (t) => {
    const directory = await temporaryDirectory(t)
    await writeFile(join(directory, 'shop.env'), 'NODE_ID=n1\n')
    await writeFile(join(directory, 'shop.app-secret'), `${secret}\n`)
    assert.equal(findAppSecret('shop', directory), secret)
  })

  it('runs as `npm run conformance` without a terminal, and exits with 64 when the application holds data', async (t) => {
    const app = new ExampleApp()
    t.after(() => app.close())
    const args = ['run', '--silent', 'conformance', '--', await app.listen(), '--no-secret', '--json']
    assert.equal(JSON.parse((await promisify(execFile)('npm', args)).stdout).ok, true)
    await assert.rejects(promisify(execFile)('npm', args), { code: 64 })
  })

  it('does not change an application that has data, unless --allow-reset is given', async (t) => {
    const app = new ExampleApp()
    app.position = 41
    const url = await app.listen()
    t.after(() => app.close())
    const refused = await run([url])
    assert.equal(refused.exitCode, 2)
    assert.match(
      refused.complaint,
      /is at position 41\. .* start a new instance, or allow the loss of its data with --allow-reset/,
    )
    assert.deepEqual(app.state, { count: 0, digest: '' })
    const allowed = await run([url, '--allow-reset', '--no-secret', '--json'])
    assert.equal(allowed.exitCode, 0)
    assert.ok(app.position > 41)
  })

  it('sends the given commands in turn, and numbers them', async (t) => {
    const file = join(await temporaryDirectory(t), 'commands.ndjson')
    await writeFile(file, '\uFEFF{"op":"b","id":"{n}"}\r\n\r\n{"op":"c"}\n')
    const seen: unknown[] = []
    const app = new (class extends ExampleApp {
      override decide(command: DeliveredCommand): unknown {
        if (seen.length < 4) seen.push(command.command)
        return super.decide(command)
      }
    })()
    const { exitCode } = await examine(t, [app], '--command', '{"op":"a","n":{n}}', '--commands', file)
    assert.deepEqual(seen, [{ op: 'a', n: 1 }, { op: 'b', id: '2' }, { op: 'c' }, { op: 'a', n: 4 }])
    assert.equal(exitCode, 0)
  })

  it('prints one line per check, and a summary', async (t) => {
    const app = new DescribedApp()
    const url = await app.listen()
    t.after(() => app.close())
    const { lines } = await runCheckHooks([url, '--no-secret'])
    assert.equal(lines.length, allChecks.length + 2)
    assert.match(lines[0] ?? '', /^http:.*, from index 1 on, with neutral commands like .*: the checks see more with/)
    assert.equal(
      lines[1],
      'ok       apply: the application answers a batch with one result per command, or with an empty body',
    )
    assert.match(lines.at(-1) ?? '', /^\d+ ok, 0 failed, 5 skipped; the application may now hold test data$/)
  })

  const refused: Readonly<Record<string, readonly [argv: readonly string[], complaint: RegExp]>> = {
    'no URL': [[], /missing required argument 'url'/],
    'a URL with a query': [['http://127.0.0.1:9/hook?a=1'], /^Cannot append \/apply to /],
    'an invalid URL': [['localhost:8080'], /^localhost:8080 is not an HTTP URL/],
    'an invalid secret': [['http://127.0.0.1:9', '--secret', 'geheim'], /^The secret is invalid/],
    'a command that is not valid JSON': [['http://127.0.0.1:9', '--command', '{op}'], /^The command {op} is not JSON/],
    'a missing file': [['http://127.0.0.1:9', '--commands', '/nowhere'], /^Cannot read \/nowhere/],
    'an invalid time-out': [['http://127.0.0.1:9', '--timeout-ms', '5s'], /^--timeout-ms is 5s/],
    'an unknown option': [['http://127.0.0.1:9', '--force'], /--force/],
  }
  for (const [what, [argv, expected]] of Object.entries(refused)) {
    it(`answers ${what} with an explanation`, async () => {
      const { exitCode, complaint } = await run(argv)
      assert.equal(exitCode, 2)
      assert.match(complaint, expected)
    })
  }
})
