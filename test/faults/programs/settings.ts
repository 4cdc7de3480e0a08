// What the programs on a machine and the run that starts them agree on.

export const apiPort = 4001
export const apiToken = 'token-of-the-fault-tests'
export const hooksPort = 8080

export const queueName = 'work'
export const receiptPrefix = 'done/'
export const scheduleName = 'beat'
export const scheduleEveryMs = 1000
/** Every worker gets this lock often. The other locks are held for longer than a session outlasts a partition. */
export const shortLock = 'short'

export type Behaviour =
  | { readonly type: 'honest' | 'hangs' | 'fails' | 'fails-after-applying' }
  /** The answer to `GET /position` is wrong by this much. */
  | { readonly type: 'lies'; readonly by: number }
