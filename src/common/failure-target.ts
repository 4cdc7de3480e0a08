// The value of `onFailure` or `onUnread`, and its short form for a query or a flag: `QUEUE` or `QUEUE/NAME`.

/** The queue and the name of the job that the store adds for a failed job or an unread message. */
export interface FailureTarget {
  readonly queue: string
  readonly name?: string | undefined
}

/** It checks nothing. The name of a queue has no slash, but the name of a job may have some. */
export function targetOfText(text: string): FailureTarget {
  const slash = text.indexOf('/')
  return slash === -1 ? { queue: text } : { queue: text.slice(0, slash), name: text.slice(slash + 1) }
}

export function targetText({ queue, name }: FailureTarget): string {
  return name === undefined ? queue : `${queue}/${name}`
}
