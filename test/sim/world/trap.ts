// While a history runs, no code may use real timers, clocks, randomness, files, sockets or processes. Every attempt
// throws, and is reported even when the caller swallows the error. A history may give simulated functions that run in
// place of some real ones.

import childProcess from 'node:child_process'
import crypto from 'node:crypto'
import dgram from 'node:dgram'
import dns from 'node:dns'
import fs from 'node:fs'
import fsPromises from 'node:fs/promises'
import http from 'node:http'
import https from 'node:https'
import { syncBuiltinESMExports } from 'node:module'
import net from 'node:net'
import os from 'node:os'
import timers from 'node:timers'
import timersPromises from 'node:timers/promises'
import tls from 'node:tls'

/** The function is called with the arguments and the `this` of the real one. */
export type StandIn = (this: never, ...args: never[]) => unknown

/** By the name of the real function. `harmless` lets the real one run, because it reaches nothing itself. */
export type StandIns = Readonly<Record<string, StandIn | 'harmless'>>

let report: ((what: string) => void) | null = null
let standIns: StandIns = {}
let isInstalled = false

const timerNames = ['setTimeout', 'setInterval', 'setImmediate', 'clearTimeout', 'clearInterval', 'clearImmediate']
const randomNames = [
  'randomBytes',
  'randomFill',
  'randomFillSync',
  'randomInt',
  'randomUUID',
  'getRandomValues',
  'generateKeyPairSync',
]

/**
 * Runs a function synchronously with the trap set. `reached` is called with the name of each real function that was
 * called.
 */
export function withTrap<T>(reached: (what: string) => void, run: () => T, given: StandIns = {}): T {
  installTrap()
  report = reached
  standIns = given
  try {
    return run()
  } finally {
    report = null
    standIns = {}
  }
}

/** For the simulator's own output. Node.js writes to a file with `fs.writeSync`. */
export function outsideTrap(run: () => void): void {
  const before = { report, standIns }
  report = null
  standIns = {}
  try {
    run()
  } finally {
    report = before.report
    standIns = before.standIns
  }
}

/** Call it before you load code that keeps a real function in a variable. The trap would not see its calls. */
export function installTrap(): void {
  if (isInstalled) return
  isInstalled = true
  for (const name of timerNames) guard(globalThis, name, name)
  guard(globalThis, 'fetch', 'fetch')
  guard(Math, 'random', 'Math.random')
  guard(Object.getPrototypeOf(performance), 'now', 'performance.now')
  guard(performance, 'eventLoopUtilization', 'performance.eventLoopUtilization')
  guard(AbortSignal, 'timeout', 'AbortSignal.timeout')
  guard(process.hrtime, 'bigint', 'process.hrtime.bigint')
  guard(process, 'hrtime', 'process.hrtime')
  guard(os, 'hostname', 'os.hostname')
  guard(net.Socket.prototype, 'connect', 'net.Socket.connect')
  guard(net.Server.prototype, 'listen', 'net.Server.listen')
  guard(http.Agent.prototype, 'createConnection', 'http.Agent.createConnection')
  for (const name of ['wait', 'yield']) guard(timersPromises.scheduler, name, `scheduler.${name}`)
  guard(process, 'uptime', 'process.uptime')
  guard(globalThis.crypto, 'getRandomValues', 'crypto.getRandomValues')
  guard(globalThis.crypto, 'randomUUID', 'crypto.randomUUID')
  for (const name of randomNames) guard(crypto, name, `crypto.${name}`)
  guardAll({ fs, net, dgram, dns, http, https, tls, timers })
  guardAll({ 'fs/promises': fsPromises, 'timers/promises': timersPromises, child_process: childProcess })
  guardDate()
  syncBuiltinESMExports()
}

function guardAll(modules: Readonly<Record<string, object>>): void {
  for (const [module, exports] of Object.entries(modules)) {
    for (const name of Object.keys(exports)) {
      // Classes are not guarded, because other modules extend them when they load. Their instances need one of the
      // guarded functions.
      if (/^[a-z]/.test(name)) guard(exports, name, `${module}.${name}`)
    }
  }
}

export function guard(holder: object, name: string, what: string): void {
  const original: unknown = Reflect.get(holder, name)
  if (typeof original !== 'function') return
  const guarded = function (this: unknown, ...args: unknown[]): unknown {
    const standIn = standIns[what]
    if (typeof standIn === 'function') return Reflect.apply(standIn, this, args)
    if (report !== null && standIn === undefined) spring(what)
    return new.target === undefined ? Reflect.apply(original, this, args) : Reflect.construct(original, args)
  }
  // Properties of the original stay available, such as hrtime.bigint and the symbols of promisify.
  Object.setPrototypeOf(guarded, original)
  // The client recognises faked timers by their names.
  Object.defineProperty(guarded, 'name', { value: original.name })
  Reflect.defineProperty(holder, name, { value: guarded, configurable: true, writable: true })
}

function guardDate(): void {
  const original = Date
  guard(original, 'now', 'Date.now')
  globalThis.Date = new Proxy(original, {
    construct(target, args) {
      if (report === null || args.length > 0) return Reflect.construct(target, args)
      // The cron library reads the clock even when it is given a time. It gets 1970, which would show in a due time.
      if (new Error().stack?.includes('.nextRun ')) return new original(0)
      return 'Date.now' in standIns ? new original(original.now()) : spring('new Date()')
    },
    apply(target, self, args) {
      if (report !== null) spring('Date()')
      return Reflect.apply(target, self, args)
    },
  })
}

function spring(what: string): never {
  report?.(what)
  throw new Error(`A history reached the real ${what}`)
}
