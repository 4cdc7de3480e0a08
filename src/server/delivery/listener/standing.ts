// The standing: how the listener's last answer fits this node's record of delivery. `transition` makes every change of
// it, and README.md draws them.

/** `setBacks` counts the 409 answers that have set delivery back since the listener last took a command. */
export type ListenerStanding =
  /** No answer contradicts the record. */
  | { readonly type: 'in-step' }
  /** A crash has left the record ahead of the log. The node moves it back, and barriers wait. */
  | { readonly type: 'rewinding' }
  /** The listener has named its position in a 409, and has taken no command since. */
  | { readonly type: 'named'; readonly position: number; readonly setBacks: number }
  /** Delivery cannot continue from the named position, or the node still checks that. Barriers wait. */
  | { readonly type: 'astray'; readonly position: number; readonly setBacks: number }

export type StandingEvent =
  | { readonly type: 'rewinds' | 'agrees' | 'is-questioned' | 'is-redelivered' }
  | { readonly type: 'names'; readonly position: number }
  | { readonly type: 'is-followed'; readonly direction: 'back' | 'again' | 'ahead' }

/** Returns the standing after this event. Throws if the event cannot occur in this standing. */
export function transition(now: ListenerStanding, event: StandingEvent): ListenerStanding {
  if (event.type === 'agrees') return { type: 'in-step' }
  if (now.type === 'in-step') {
    if (event.type === 'rewinds') return { type: 'rewinding' }
    if (event.type === 'names') return { type: 'named', position: event.position, setBacks: 0 }
    if (event.type === 'is-redelivered') return now
  } else if (now.type !== 'rewinding') {
    if (event.type === 'names') return { ...now, position: event.position }
    if (event.type === 'is-questioned') return { ...now, type: 'astray' }
    if (event.type === 'is-redelivered') return { ...now, setBacks: 0 }
    if (event.type === 'is-followed') {
      const setBacks = { back: now.setBacks + 1, again: now.setBacks, ahead: 0 }[event.direction]
      return { type: 'named', position: now.position, setBacks }
    }
  }
  throw new Error(`A listener that is ${now.type} cannot have the event ${event.type}`)
}
