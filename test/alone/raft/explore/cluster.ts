// The states of a cluster, and the states that can follow each. Saves, deliveries and losses may happen at any time,
// and everything else as often as the budget allows. Messages from one node to another keep their order, as on a
// connection, but any of them may be lost: to deliver a message is to lose those before it.

import type { Core } from './core.ts'
import { type News, noPast, type Past, remember } from './invariants.ts'
import { idsOf, type Setup } from './node.ts'
import { type Action, type Delivery, type Event, type NodeState, type Step, Steps } from './steps.ts'
import { Table } from './values.ts'

/** One of these actions may happen at one of the nodes `at`, at most `times` times in all. */
export interface Allowance {
  readonly times: 1 | 2 | 3
  readonly at: string
  /** `repeat` delivers any message in flight, also out of order, and leaves it in flight. */
  readonly actions: readonly (Action | 'repeat')[]
}

export type Command =
  | readonly [node: string, action: Action]
  | readonly [node: string, action: 'receive', from: string]
  /** These nodes save, and exchange messages, until they are idle. */
  | readonly ['settle', nodes: string]
  | readonly ['lose all messages']

export interface Bounds extends Setup {
  /** Leads to the state at which the search begins. */
  readonly start: readonly Command[]
  readonly budget: readonly Allowance[]
}

/** The messages in flight to one node. `changed` caches what a new message, or the delivery of the nth one, leaves. */
interface Inbox {
  readonly id: number
  readonly messages: readonly Delivery[]
  readonly changed: Table<Delivery | number, Inbox>
}

type KnownPast = Past & { readonly id: number; readonly after: Table<News, KnownPast> }

/** The last step to a state. */
export interface Trail {
  readonly previous: Trail | null
  readonly event: Event
  readonly node: NodeState
}

export interface State {
  readonly nodes: NodeState[]
  readonly inboxes: Inbox[]
  readonly past: KnownPast
  /** How often each allowance was used, in two bits each. */
  spent: number
  readonly trail: Trail | null
}

/** One action of an allowance. A null event stands for `repeat`. */
interface Choice {
  readonly name: string
  readonly event: Event | null
  readonly isAllowedAt: readonly boolean[]
  readonly times: number
  readonly shift: number
  hasHappened: boolean
}

export class Cluster {
  readonly start: State
  readonly #steps: Steps
  readonly #save: Event
  readonly #revert: Event
  readonly #takesShortcuts: boolean
  readonly #choices: readonly Choice[]
  readonly #inboxes = new Table<string, Inbox>()
  readonly #pasts = new Table<string, KnownPast>()

  constructor(core: Core, bounds: Bounds, takesShortcuts: boolean) {
    const steps = new Steps(core, bounds)
    const ids = idsOf(bounds)
    this.#steps = steps
    this.#save = steps.action('save')
    this.#revert = steps.action('revert')
    this.#takesShortcuts = takesShortcuts
    this.#choices = bounds.budget.flatMap(({ times, at, actions }, i) =>
      actions.map((name) => {
        const event = name === 'repeat' ? null : steps.action(name)
        return { name, event, isAllowedAt: ids.map((id) => at.includes(id)), times, shift: 2 * i, hasHappened: false }
      }),
    )
    const inboxes = ids.map(() => this.#inboxOf([]))
    let state: State = { nodes: [...steps.first], inboxes, past: this.#pastOf(noPast), spent: 0, trail: null }
    for (const command of bounds.start) {
      const next = this.#obey(state, command, ids)
      if (next === null || next.past.violation !== null)
        throw new Error(
          `Cannot start the scenario: "${command.join(' ')}" fails. ${next?.past.violation?.detail ?? ''}`,
        )
      state = next
    }
    this.start = { ...state, trail: null }
  }

  /** Actions of the budget that were impossible in every state so far. */
  get unusedActions(): string[] {
    return this.#choices.filter(({ hasHappened }) => !hasHappened).map(({ name }) => name)
  }

  successors(state: State): State[] {
    const found: State[] = []
    for (let at = 0; at < state.nodes.length; at++) {
      const saved = this.#after(state, at, this.#save)
      if (saved !== null) found.push(saved)
      const { messages } = state.inboxes[at] as Inbox
      for (const choice of this.#choices) {
        const { event, isAllowedAt, times, shift } = choice
        if (!isAllowedAt[at] || ((state.spent >> shift) & 3) === times) continue
        for (const chosen of event === null ? messages : [event]) {
          const next = chosen === this.#revert ? this.#afterRevert(state, at) : this.#try(state, at, chosen)
          if (next === null) continue
          next.spent += 1 << shift
          choice.hasHappened = true
          found.push(next)
        }
      }
      let skippedSender = -1
      for (let nth = 0; nth < messages.length; nth++) {
        const message = messages[nth] as Delivery
        const next = message.from === skippedSender ? null : this.#try(state, at, message, nth)
        if (next === null) continue
        found.push(next)
        // Shortcut: this message only draws an answer. To lose it is the same as to deliver it and lose the answer.
        const isUnchanged = next.nodes[at] === state.nodes[at] && next.past === state.past
        if (this.#takesShortcuts && isUnchanged) skippedSender = message.from
      }
    }
    return found
  }

  /** Shortcut: leaves out a step without an effect, which would only use up a message or the budget. */
  #try(state: State, at: number, event: Event, nth?: number): State | null {
    const node = state.nodes[at] as NodeState
    return this.#takesShortcuts && isSilent(node, this.#steps.of(node, event))
      ? null
      : this.#after(state, at, event, nth)
  }

  /** The state after an event at the node `at`, which takes the nth message of its inbox. Null if there is none. */
  #after(state: State, at: number, event: Event, nth?: number): State | null {
    const before = state.nodes[at] as NodeState
    const step = this.#steps.of(before, event)
    if (step === null) return null
    const { next: node, sent, news } = step
    const nodes = state.nodes.slice()
    const inboxes = state.inboxes.slice()
    nodes[at] = node
    let own = inboxes[at] as Inbox
    if (nth !== undefined) own = own.changed.get(nth) ?? this.#change(own, nth)
    if (node.role !== before.role || node.durableTerm !== before.durableTerm)
      own = this.#inboxOf(own.messages.filter((message) => !this.#isObsolete(node, message)))
    inboxes[at] = own
    for (const message of sent) {
      if (this.#isObsolete(nodes[message.to] as NodeState, message)) continue
      const inbox = inboxes[message.to] as Inbox
      inboxes[message.to] = inbox.changed.get(message) ?? this.#change(inbox, message)
    }
    const past = news === null ? state.past : this.#pastAfter(state.past, news)
    return { nodes, inboxes, past, spent: state.spent, trail: { previous: state.trail, event, node } }
  }

  /**
   * A boot ends the node's connections. It also lasts until the leaders and candidates of older terms have given up.
   * The first promise for a disk that goes back fails if one of them is paused meanwhile (docs/reference/limits.md).
   */
  #afterRevert(state: State, at: number): State | null {
    const newestTerm = Math.max(...state.nodes.map(({ term }) => term))
    const isOutdated = ({ role, term }: NodeState) => (role === 'leader' || role === 'candidate') && term < newestTerm
    if (state.nodes.some((node, i) => i !== at && isOutdated(node))) return null
    const isKept = ({ from, to }: Delivery) => from !== at && to !== at
    const inboxes = state.inboxes.map(({ messages }) => this.#inboxOf(messages.filter(isKept)))
    return this.#after({ ...state, inboxes }, at, this.#revert)
  }

  /** Shortcut: an answer is lost immediately if the node ignores it, and its election or leadership is over. */
  #isObsolete(node: NodeState, message: Delivery): boolean {
    const { type, term } = message
    if (!this.#takesShortcuts || term > node.durableTerm) return false
    const isOver =
      (type === 'RequestVoteResponse' && node.role !== 'candidate') ||
      (type === 'AppendEntriesResponse' && node.role === 'follower') ||
      (term < node.durableTerm && type.endsWith('Response'))
    return isOver && isSilent(node, this.#steps.of(node, message))
  }

  /** Null if the command is impossible. */
  #obey(state: State, [first, second = '', third]: Command, ids: readonly string[]): State | null {
    const receive = (to: string, senders: string) => {
      const at = ids.indexOf(to)
      const { messages } = state.inboxes[at] as Inbox
      const nth = messages.findIndex(({ from }) => senders.includes(ids[from] as string))
      return nth < 0 ? null : this.#after(state, at, messages[nth] as Delivery, nth)
    }
    if (first === 'lose all messages') return { ...state, inboxes: ids.map(() => this.#inboxOf([])) }
    if (third !== undefined) return receive(first, third)
    if (first !== 'settle') return this.#after(state, ids.indexOf(first), this.#steps.action(second as Action))
    for (const id of second) {
      const next = this.#after(state, ids.indexOf(id), this.#save) ?? receive(id, second)
      if (next !== null) return next.past.violation === null ? this.#obey(next, ['settle', second], ids) : next
    }
    return state
  }

  #change({ messages, changed }: Inbox, change: Delivery | number): Inbox {
    const after =
      typeof change === 'number'
        ? messages.filter(({ from }, i) => i > change || from !== messages[change]?.from)
        : [...messages, change].sort((a, b) => a.from - b.from)
    return changed.ensure(change, () => this.#inboxOf(after))
  }

  #inboxOf(messages: readonly Delivery[]): Inbox {
    return this.#inboxes.ensure(`${messages.map(({ id }) => id)}`, (id) => ({ id, messages, changed: new Table() }))
  }

  #pastAfter(past: KnownPast, news: News): KnownPast {
    return past.after.ensure(news, () => this.#pastOf(remember(past, news)))
  }

  #pastOf({ leaders, committed, reads, violation }: Past): KnownPast {
    const past = { leaders, committed, reads, violation }
    return this.#pasts.ensure(JSON.stringify(past), (id) => ({ ...past, id, after: new Table() }))
  }
}

function isSilent(state: NodeState, step: Step | null): boolean {
  return step?.next === state && step.sent.length === 0 && step.news === null
}
