// The protocol between the suite and a driver, and the suite's end of it. A driver is a small program around one
// client, which it uses as an application would. It has no logic of its own: the scenarios steer even its handlers.
//
// Each message is a line of JSON, in which integers keep all their digits. The driver exits when its input ends.
// SIGTERM stops its workers in the way that the manual of its language shows, and then ends it.
//
//   in   {"id":1,"call":"add","args":{…}}       Make this call, at the same time as all others.
//   out  {"id":1,"value":…}                     The call has returned. Without a value below, any will do.
//   out  {"id":1,"error":{"code":…,"message":…}}  It has failed. Only errors of the client have a code.
//   out  {"id":1,"item":…}                      The next item of a call that streams.
//   out  {"id":1,"scope":4,"given":{…}}         The client has called the function of this call. See "Scopes".
//   in   {"id":2,"call":"step","args":{…},"scope":4}  Make this call within that function.
//   out  {"report":"…"}                         The text of an error that no call can return (`onError`).
//
// Names are those of the TypeScript client. Arguments in brackets may be missing, and then the client's default
// applies. Durations are whole milliseconds, and times are texts in ISO 8601. A value may have more fields than those
// below, and may leave out a field that is null, false, 0 or empty.
//
//   connect       [url token label]  The first call. It creates the client. `url` is a text or a list of texts.
//   close
//   add           queue data [options timeout]   → {id existed}
//   addMany       queue list [options]           → [{id existed}]
//   get           queue id                       → JOB or null
//   result        queue id [timeout]             → the result
//   list          queue filter [pageSize]        → [JOB]
//   count, cancelAll  queue filter               → the number of jobs
//   retryAll      queue filter                   → {count [skipped withFailureJob]}
//   runAllNow     queue filter                   → {count [skipped messageWaits]}
//   update        queue id [data keepSteps priority delay]
//   send          queue id name [value]          → {status [unread]}
//   retry, remove  queue id
//   configure     queue settings                 settings: [attempts minBackoff maxBackoff maxRun concurrency paused]
//                                                [expires onFailure onUnread]
//   info          queue                          → {waiting delayed failed}
//   events        queue                          streams {type data}
//   work          queue [slots grace names]      Returns when the worker has stopped. With `names`, it has one handler
//                 [version]                      for each. Scope: {id name data attempt version handler}, where
//                                                `handler` is the name under which the handler was registered.
//   stop          queue                          Stops the worker of this queue, and waits for that.
//   lock          name [wait again]              → what the work returns. Scope: {fencingToken}
//   revokeLock    name
//   schedule      name [cron timezone every at job command]  → {existed next}; job: {queue data}
//   unschedule    name
//   pauseSchedule name                           → whether that changed anything
//   resumeSchedule name                          → the same
//   schedules                                    → [{name}]
//   setKey        key value [ttl session ifMatch ifNoneMatch]  → {modifiedIndex}; the flags are true or missing
//   getKey        key                            → {value modifiedIndex} or null
//   deleteKey     key [ifMatch]
//   deletePrefix  prefix
//   listKeys      prefix [pageSize]              → [{key value}]
//   watchKeys     prefix                         streams {type key value}
//   transaction   conditions changes [idempotencyKey]  → {succeeded}
//   leader                                       is sent only once
//   propose       command [key wait version timeout]  → {index result}
//   proposeBatch  commands [wait]                → [{index}]
//   barrier       [wait] [timeout]               → {index} or {position}
//   skip          index [strict] [force]
//
//   options    [id name delay at group priority unique replace maxDelay meta]
//              [attempts minBackoff maxBackoff maxRun keep expires onFailure]
//   filter     [state name group search hasFailureJob retryRisk held]
//   JOB        {id name state data result error attempts progress}
//   condition  {key modifiedIndex}, {lock fencingToken} or {job queue state}
//   change     {set value [ttl]}, {delete}, {addJob data [id delay]}, {cancelJob queue}
//              or {sendMessage queue name [value]}
//
// Scopes. A handler, the work of a step, and the work under a lock all do the same. They announce a new number, and
// then make the calls that arrive with this number, one after the other. They continue after a call has failed, and
// after they were told to stop, even by the cancellation of their task. Only these calls end them, without an answer:
//
//   return    [value invalid]     With `invalid`, it returns something that has no JSON form.
//   fail      message [retryIn]   Throws a JobError. `retryIn` is a duration or "never".
//   throw     message             Throws an ordinary error. In Go, it panics.
//   rethrow                       Throws the error of the last call that failed in this scope.
//
//   aborted                       Waits until the function is told to stop. → the code of the reason
//   onFinish  changes             In a handler or a step. The calls below are for handlers only.
//   progress  [value invalid]
//   snooze    duration
//   saved     name                → true or false
//   step      name [attempts minBackoff maxBackoff]  → its result. Scope: {name}, which may call `step` too
//   sleep     name duration
//   waitFor   name timeout        → {received value}
//   waitForAny  name messages timeout  → {received name value}
//   together  calls [loose]       Makes each call in a branch. → the list of their values; calls: [{call args}] of
//                                 `branch`, `step`, `sleep`, `waitFor` and `waitForAny`. With `loose`, TypeScript and
//                                 Python use `Promise.all`, `asyncio.gather` or a pool of threads instead. Go uses
//                                 goroutines if the calls are steps.
//   branch    name                Only within `together`. Scope: {name}, with the calls of a handler. → what it returns
//   children  name jobs           → their results; jobs: [{queue data}]. The error for failed children has
//                                 `failed`, the list of their positions.
//   fork                          Python only. Forks a child with multiprocessing, waits until it runs, and
//                                 terminates it. → its exit code

import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { until } from '../../../scripts/harness/until.ts'
import { exactJson } from '../../../src/js/client/exact-json.ts'

export type Fields = Readonly<Record<string, unknown>>

export interface Request {
  readonly id: number
  readonly call: string
  readonly args: Fields
  readonly scope?: number | undefined
}

interface Message {
  readonly id: number
  readonly value?: unknown
  readonly error?: { readonly message: string }
  readonly item?: Fields
  readonly scope?: number
  readonly given?: Fields
  readonly report?: string
}

/** A call in progress. */
export class Call<Value = Fields> {
  readonly items: Fields[] = []
  readonly scopes: Scope[] = []
  end: Message | null = null
  readonly #what: string
  readonly #driver: Driver
  #taken = 0

  constructor(what: string, driver: Driver) {
    this.#what = what
    this.#driver = driver
  }

  /** Rejects with an error that has the fields of the driver's error. */
  async value(): Promise<Value> {
    const { value = null, error } = await this.#driver.until(`the end of ${this.#what}`, () => this.end)
    if (error !== undefined) throw Object.assign(new Error(), error)
    return value as Value
  }

  /** The first scope that this method has not returned yet. */
  async next(): Promise<Scope> {
    const at = this.#taken++
    await this.#driver.until(`scope ${at + 1} of ${this.#what}`, () => this.scopes[at] ?? this.end)
    const scope = this.scopes[at]
    if (scope === undefined) throw new Error(`${this.#what} has ended with ${exactJson.stringify(this.end)}`)
    return scope
  }

  async item(type: string): Promise<Fields> {
    return await this.#driver.until(`${type} from ${this.#what}`, () => this.items.find((each) => each.type === type))
  }
}

/** A function of the driver that the client has called, and that waits for calls. */
export interface Scope {
  readonly given: Fields
  begin<Value = unknown>(call: string, args?: Fields): Call<Value>
  call<Value = unknown>(call: string, args?: Fields): Promise<Value>
  end(call: 'return' | 'fail' | 'throw' | 'rethrow', args?: Fields): void
}

export class Driver {
  readonly reports: string[] = []
  /** Standard error. */
  output = ''
  hasEnded = false
  #ending = ''
  readonly #child: ChildProcessWithoutNullStreams
  readonly #calls: Call<unknown>[] = []

  constructor([program, ...given]: readonly [string, ...string[]], env: Readonly<Record<string, string>>) {
    const { RAFT_SIDECAR_URL: _url, API_TOKEN: _token, ...inherited } = process.env
    this.#child = spawn(program, given, { env: { ...inherited, ...env } })
    this.#child.stdin.on('error', () => {})
    this.#child.stderr.on('data', (chunk) => {
      this.output += chunk
    })
    this.#child.on('close', (exitCode, signal) => {
      this.#ending = signal ?? `exit code ${exitCode}`
      this.hasEnded = true
    })
    let rest = ''
    // Unlike readline, this does not end a line at U+2028.
    this.#child.stdout.setEncoding('utf8').on('data', (chunk) => {
      const lines = (rest + chunk).split('\n')
      rest = lines.pop() ?? ''
      for (const line of lines) this.#receive(exactJson.parse(line) as Message)
    })
  }

  begin<Value = Fields>(call: string, args: Fields = {}, scope?: number): Call<Value> {
    const begun = new Call<Value>(`${call} ${exactJson.stringify(args)?.slice(0, 100)}`, this)
    const request: Request = { id: this.#calls.push(begun), call, args, scope }
    this.#child.stdin.write(`${exactJson.stringify(request)}\n`)
    return begun
  }

  call<Value = Fields>(call: string, args?: Fields): Promise<Value> {
    return this.begin<Value>(call, args).value()
  }

  signal(signal: NodeJS.Signals): void {
    this.#child.kill(signal)
  }

  /** Fails as soon as the driver has ended, and shows what it has printed. */
  async until<Found>(what: string, probe: () => Found | null | undefined | false): Promise<Found> {
    try {
      return await until(what, () => {
        const found = probe()
        if (!found && this.hasEnded) throw new Error(`The driver has ended (${this.#ending}) before ${what}`)
        return found
      })
    } catch (error) {
      throw new Error([(error as Error).message, ...this.reports.slice(-5), this.output.slice(-3000)].join('\n'))
    }
  }

  #receive(message: Message): void {
    const { id, item, scope, given = {}, report } = message
    if (report !== undefined) return void this.reports.push(report)
    const call = this.#calls[id - 1]
    if (call === undefined) throw new Error(`The driver has answered an unknown call: ${exactJson.stringify(message)}`)
    if (item !== undefined) call.items.push(item)
    else if (scope === undefined) call.end = message
    else
      call.scopes.push({
        given,
        begin: (name, args) => this.begin(name, args, scope),
        call: <Value>(name: string, args?: Fields) => this.begin<Value>(name, args, scope).value(),
        end: (name, args) => void this.begin(name, args, scope),
      })
  }
}
