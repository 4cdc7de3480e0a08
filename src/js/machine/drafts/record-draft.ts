// The draft of a plain object. `__proto__` is an ordinary key here, so a user's text can never change a prototype.

import { type Props, plainProperty, setField } from '../values.ts'
import { draftKey } from './copy.ts'
import { objectTarget } from './draft.ts'
import { KeyedDraft } from './keyed-draft.ts'

export class RecordDraft extends KeyedDraft<Props, string | symbol> implements ProxyHandler<object> {
  readonly face: object = new Proxy(objectTarget, this)

  protected baseHas(key: string): boolean {
    return Object.hasOwn(this.base, key)
  }

  protected baseGet(key: string): unknown {
    return this.base[key]
  }

  protected baseSet(key: string, value: unknown): void {
    setField(this.base, key, value)
  }

  protected baseDelete(key: string): void {
    delete this.base[key]
  }

  get(_: object, key: string | symbol): unknown {
    if (key === draftKey) return this
    if (this.contains(key)) return this.read(key)
    return this.kind === 'bare' || key === '__proto__' ? undefined : Reflect.get(Object.prototype, key)
  }

  set(_: object, key: string | symbol, value: unknown, receiver: object): boolean {
    // An object that inherits from the face gets the property itself.
    if (receiver !== this.face) return Reflect.defineProperty(receiver, key, plainProperty(value))
    this.write(key, value)
    return true
  }

  deleteProperty(_: object, key: string | symbol): boolean {
    this.remove(key)
    return true
  }

  has(_: object, key: string | symbol): boolean {
    return this.contains(key) || (this.kind !== 'bare' && key !== '__proto__' && key in Object.prototype)
  }

  getOwnPropertyDescriptor(_: object, key: string | symbol): PropertyDescriptor | undefined {
    return this.contains(key) ? plainProperty(this.read(key)) : undefined
  }

  ownKeys(): (string | symbol)[] {
    this.refuseLateUse()
    const kept = Object.keys(this.base).filter((key) => !this.isDeleted(key))
    if (this.additions === null) return kept
    // A real object decides the order, because integer keys come first.
    return Reflect.ownKeys(Object.fromEntries([...kept, ...this.additions.keys()].map((key) => [key, null])))
  }
}
