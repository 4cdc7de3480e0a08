// What the programs on a machine and the run that starts them agree on.

export const apiPort = 4001
export const apiToken = 'token-of-the-fault-tests'
export const hooksPort = 8080
/** The API's default. The status ignores timeouts of calls that allow less time. */
export const usualTimeoutMs = 5000

/** What gets the commands of each node. Each has a file in receivers/. */
export const receivers = ['hooks', 'machine', 'listener', 'handwritten'] as const
export type Receiver = (typeof receivers)[number]

/** The argument of an application or a worker, as JSON. */
export interface Setup {
  readonly node: string
  readonly seed: number
  readonly receiver: Receiver
  /** The newest application version that the program knows. */
  readonly version: number
  /** Without faults, no job fails on purpose either. */
  readonly hasFaults: boolean
  /** Factor for the pauses between calls. */
  readonly slowness: number
  readonly historyPath: string
  readonly statePath: string
  readonly neighbourUrl: string
}

export const queues = { jobs: 'work', orders: 'orders', parts: 'parts', notices: 'notices', imports: 'imports' }
/** With these options, no fault uses up the attempts of a job or a step. */
export const persistent = { attempts: 1000, minBackoff: 100, maxBackoff: 1000 }
export const receiptPrefix = 'done/'
export const effectPrefix = 'effect/'
/** Jobs of the queue `imports` fail finally while this key exists. */
export const outageKey = 'outage'
export const partsPerOrder = 3
export const scheduleName = 'beat'
export const scheduleEveryMs = 1000
/** Every worker gets this lock often. The other locks are held for longer than a session outlasts a partition. */
export const shortLock = 'short'
/** The first wallet also gets the fees. */
export const openingBalances: readonly number[] = [1000, 1000, 1000, 1000, 1000]
/** Valid JSON that only a state machine can take. */
export const unreadableCommand = 'half an emoji: \ud83d'
/** `APP_TIMEOUT_MS` for the handwritten application, so that its late batches need not take 30 s. */
export const batchTimeoutMs = 6000

export type Behaviour =
  | { readonly type: 'honest' | 'hangs' | 'fails' | 'fails-after-applying' | 'not-found' }
  /** The answer to `GET /position` is wrong by this much. */
  | { readonly type: 'lies'; readonly by: number }
  /** The next command leaves a flaw in the state. A flawed state keeps the right count, but answers its negative. */
  | { readonly type: 'deviates' }
  /** This one and the next are only for the handwritten application. */
  | { readonly type: 'crowded' | 'late' | 'cuts-snapshots' }
  | { readonly type: 'warns'; readonly hasVisitors: boolean }
