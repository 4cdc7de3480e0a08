// The writes that clients propose. Every written value is different, so that a read shows which write it saw. A client
// may repeat a keyed command, or use its key for another command by mistake.

import type { NewCommand, Reader } from '../../src/server/node/contract.ts'
import { encodeSet } from '../../src/server/store/command.ts'
import type { Invariants } from './invariants/invariants.ts'
import type { Profile } from './profile.ts'
import { rejectedMark } from './world/application.ts'
import type { Random } from './world/random.ts'

export interface Write {
  readonly command: NewCommand
  /** Null when the linearizability check does not cover the write. */
  readonly recorded: { readonly key: string; readonly value: string | null } | null
  /** Id in the history. Null before the first proposal. */
  historyId: number | null
}

type Draft = Pick<Write, 'recorded'> & { readonly command: Pick<NewCommand, 'kind' | 'payload'> }

/** Number of keyed writes that are kept for repeats. */
const maxRemembered = 60

export class Writes {
  readonly #profile: Profile
  readonly #invariants: Invariants
  readonly #random: Random
  #count = 0
  readonly #keyed: Write[] = []

  constructor(profile: Profile, invariants: Invariants, random: Random) {
    this.#profile = profile
    this.#invariants = invariants
    this.#random = random
  }

  /** The latest writes with a key, newest last. */
  get keyed(): readonly Write[] {
    return this.#keyed
  }

  draw(): Write {
    const { keyedShare, repeatShare } = this.#profile.idempotency
    if (!this.#random.chance(keyedShare)) return written(this.#draft(false), null)
    if (!this.#random.chance(repeatShare)) return this.#remember(written(this.#draft(true), this.#newKey()))
    return this.again() ?? this.#remember(written(this.#draft(true), this.#newKey()))
  }

  /** New writes that no other client repeats. As in the API, all of them have a key, or none has. */
  lines(count: number): readonly Write[] {
    const isKeyed = this.#random.chance(this.#profile.idempotency.keyedShare)
    // Only a batch of commands can wait for a listener.
    const reader = this.#profile.listener !== null && this.#random.chance(0.7) ? 'application' : undefined
    return Array.from({ length: count }, () => written(this.#draft(isKeyed, reader), isKeyed ? this.#newKey() : null))
  }

  /** Returns an earlier keyed write, or sometimes another command with the same key. */
  again(): Write | null {
    if (this.#keyed.length === 0) return null
    const earlier = this.#random.pick(this.#keyed)
    return this.#random.chance(0.85) ? earlier : this.other(earlier)
  }

  /** Returns another command with the same key. */
  other({ command: { key = null } }: Write): Write {
    return this.#remember(written(this.#draft(true), key))
  }

  /** A write to the store, or a command of the application. */
  set(reader: Reader, key: string): Write {
    return written(this.#set(reader, key, undefined), null)
  }

  #remember(write: Write): Write {
    this.#keyed.push(write)
    if (this.#keyed.length > maxRemembered) this.#keyed.shift()
    return write
  }

  #newKey(): string {
    return `key-${++this.#count}`
  }

  #draft(isKeyed: boolean, only?: Reader): Draft {
    const { keys, app, listener, idempotency } = this.#profile
    // A write may be applied twice when its idempotency key has expired, so these writes have their own data keys.
    const prefix = isKeyed && idempotency.keysExpire ? 'e' : ''
    const key = `${prefix}k${this.#random.below(keys)}`
    // Without an application, its commands are still committed, but have no effect.
    const reader = only ?? (this.#random.chance((app ?? listener) === null ? 0.05 : 0.5) ? 'application' : 'store')
    const rejectedShare = listener === null ? (app?.rejectedShare ?? 0) : 0.1
    if (reader === 'application' && this.#random.chance(rejectedShare)) return this.#rejected()
    const dice = this.#random.next()
    if (dice < 0.7) return this.#set(reader, key, undefined)
    if (dice < 0.8) return this.#delete(reader, key)
    // Conditional writes and deleted prefixes have their own keys, because the linearizability check does not support
    // them. The reference store does.
    if (reader === 'store' && dice >= 0.97) return this.#deletePrefix('c')
    if (dice < 0.9 || reader === 'store') {
      const mustBeNew = this.#random.chance(0.3)
      return this.#set(reader, `c${key}`, mustBeNew ? 0 : this.#random.below(this.#invariants.commitIndex + 2))
    }
    return dice < 0.95 ? this.#custom() : this.#opaque()
  }

  #set(reader: Reader, key: string, ifModifiedIndex: number | undefined): Draft {
    const value = `${this.#tag()}${'x'.repeat(this.#random.below(this.#profile.payloadBytes))}`
    const valueJson = JSON.stringify(value)
    const isRecorded = ifModifiedIndex === undefined && !key.startsWith('e')
    const recorded = isRecorded ? this.#recorded(reader, key, valueJson) : null
    if (reader === 'application')
      return { command: json(JSON.stringify({ op: 'set', key, value, ifModifiedIndex })), recorded }
    const payload = encodeSet(key, Buffer.from(valueJson), ifModifiedIndex ?? null)
    return { command: { kind: 'store', payload }, recorded }
  }

  #delete(reader: Reader, key: string): Draft {
    const recorded = key.startsWith('e') ? null : this.#recorded(reader, key, null)
    return {
      command: { kind: reader === 'store' ? 'store' : 'json', payload: this.#unique({ op: 'delete', key }) },
      recorded,
    }
  }

  #deletePrefix(prefix: string): Draft {
    return { command: { kind: 'store', payload: this.#unique({ op: 'delete-prefix', prefix }) }, recorded: null }
  }

  /** White space after the JSON makes each deletion a different command. */
  #unique(deletion: object): Uint8Array {
    const number = ++this.#count
    const mark = number.toString(2).replaceAll('0', ' ').replaceAll('1', '\t')
    return json(`${JSON.stringify(deletion)}${mark}`).payload
  }

  /** Returns null for a command when there is no application, because nothing can read its effect. */
  #recorded(reader: Reader, key: string, value: string | null): Write['recorded'] {
    const { app, listener } = this.#profile
    return reader === 'application' && (app ?? listener) === null ? null : { key: `${reader} ${key}`, value }
  }

  #custom(): Draft {
    return { command: json(JSON.stringify({ op: 'custom', name: this.#tag(), payload: null })), recorded: null }
  }

  #opaque(): Draft {
    return { command: { kind: 'bytes', payload: Buffer.from(this.#tag()) }, recorded: null }
  }

  /** A command that faulty applications reject. Its key is unique, so that no other command depends on its effect. */
  #rejected(): Draft {
    const tag = this.#tag()
    const command = json(JSON.stringify({ op: 'set', key: `p${tag}`, value: `${tag}${rejectedMark}` }))
    return { command, recorded: null }
  }

  #tag(): string {
    this.#count++
    return `w${this.#count}.`
  }
}

function written({ command, recorded }: Draft, key: string | null): Write {
  return { command: { ...command, key }, recorded, historyId: null }
}

function json(text: string): Pick<NewCommand, 'kind' | 'payload'> {
  return { kind: 'json', payload: Buffer.from(text) }
}
