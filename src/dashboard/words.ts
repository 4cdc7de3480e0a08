// Numbers, sizes and times as people read them. Times are in the viewer's zone.

import { timeLeftText } from '../common/duration.ts'
import { type FailureTarget, targetText } from '../common/failure-target.ts'

const numbers = new Intl.NumberFormat('en')
const shortNumbers = new Intl.NumberFormat('en', { notation: 'compact', maximumFractionDigits: 1 })
const lists = new Intl.ListFormat('en-GB')
const times = new Intl.DateTimeFormat('en-GB', { dateStyle: 'medium', timeStyle: 'medium' })
const clocks = new Intl.DateTimeFormat('en-GB', { timeStyle: 'short' })

export const viewerZone = times.resolvedOptions().timeZone

export function count(value: number): string {
  return numbers.format(value)
}

export function shortCount(value: number): string {
  return value < 10_000 ? count(Math.round(value * 10) / 10) : shortNumbers.format(value)
}

export function quantity(value: number, one: string, many = `${one}s`): string {
  return `${count(value)} ${value === 1 ? one : many}`
}

/** Counts the names after the first five, because a cluster may have 200 members. */
export function names(all: readonly string[]): string {
  return lists.format(all.length <= 6 ? all : [...all.slice(0, 5), `${all.length - 5} more`])
}

export function duration(ms: number): string {
  if (ms < 1000) return `${ms < 10 ? Math.round(Math.max(ms, 0) * 10) / 10 : Math.round(ms)} ms`
  if (ms < 10_000) return `${Math.round(ms / 100) / 10} s`
  const seconds = Math.round(ms / 1000)
  const both = (large: string, small: number, unit: string) => (small === 0 ? large : `${large} ${small} ${unit}`)
  if (seconds < 60) return `${seconds} s`
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min`
  if (seconds < 86_400) return both(`${Math.floor(seconds / 3600)} h`, Math.floor(seconds / 60) % 60, 'min')
  return both(`${Math.floor(seconds / 86_400)} d`, Math.floor(seconds / 3600) % 24, 'h')
}

/** In whole seconds, because the page does not update more often. */
export function age(time: string): string {
  return duration(Math.max(Math.round(Math.abs(Date.now() - Date.parse(time)) / 1000), 1) * 1000)
}

export function relative(time: string): string {
  const aheadMs = Date.parse(time) - Date.now()
  if (Math.abs(aheadMs) < 1000) return 'now'
  return aheadMs > 0 ? `in ${age(time)}` : `${age(time)} ago`
}

export function timeLeft(until: string): string {
  return timeLeftText(Date.parse(until) - Date.now())
}

export function dateTime(time: string | number): string {
  return times.format(new Date(time))
}

export function clock(time: string | number): string {
  return clocks.format(new Date(time))
}

export function byteSize(bytes: number): string {
  const units = ['bytes', 'KiB', 'MiB', 'GiB', 'TiB']
  const at = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), units.length - 1)
  const value = bytes / 1024 ** at
  return `${value >= 100 ? Math.round(value) : Math.round(value * 10) / 10} ${units[at]}`
}

/** The value of a setting. Only a target is an object. */
export function settingText(value: string | number | boolean | FailureTarget): string {
  return typeof value === 'object' ? targetText(value) : String(value)
}

/** Whether the setting names a queue. */
export function isTarget(setting: string): boolean {
  return setting === 'onFailure' || setting === 'onUnread'
}

/** What it means that the setting has no value. */
export function unsetText(setting: string): string {
  return isTarget(setting) ? 'none' : 'no limit'
}

export function capital(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1)
}

export function sum(values: readonly (number | null | undefined)[]): number {
  return values.reduce<number>((total, value) => total + (value ?? 0), 0)
}
