// What an instance of the application offers on each of the compared systems.

export interface Setup {
  readonly kind: 'hooks' | 'store' | 'etcd' | 'rabbitmq' | 'restate'
  /** The checkout, or the directory in which the client library is installed. */
  readonly directory: string
  readonly port: number
  /** The port on which the instance listens, if its system calls it. */
  readonly ownPort?: number
  /** Only for Restate. */
  readonly adminPort?: number
}

/** A command, a value, or the data of a job. */
export interface Message {
  readonly id: number
  readonly key: string
  /** The zone in which the message is awaited. */
  readonly to: number | 'any'
  readonly padding: string
}

export interface Placement extends Setup {
  /** The position of the instance's node: 0, 1 or 2. */
  readonly zone: number
  /** Reports that a command or a job has reached the handler in the zone that awaits it. */
  arrived(id: number): void
}

/** `run` adds a job, and awaits its result. */
export type Instance = Partial<
  Record<'propose' | 'set' | 'get' | 'add' | 'run', (message: Message) => Promise<unknown>>
>

/** Jobs of one queue that an instance runs at a time. */
export const slots = 32
