// Numbers and times as people read them. Times are in the viewer's zone.

import { durationInWords, shortDuration } from '../common/duration.ts'
import { type FailureTarget, targetText } from '../common/failure-target.ts'
import { inflect } from '../common/words.ts'
import { unreadQueue } from '../common/workflow.ts'

const numbers = new Intl.NumberFormat('en')
const shortNumbers = new Intl.NumberFormat('en', { notation: 'compact', maximumFractionDigits: 1 })
const times = new Intl.DateTimeFormat('en-GB', { dateStyle: 'medium', timeStyle: 'medium' })
const clocks = new Intl.DateTimeFormat('en-GB', { timeStyle: 'short' })

export const viewerZone = times.resolvedOptions().timeZone

export function count(value: number): string {
  return numbers.format(value)
}

export function shortCount(value: number): string {
  return value < 10_000 ? count(Math.round(value * 10) / 10) : shortNumbers.format(value)
}

export function quantity(value: number, one: string, many?: string): string {
  return `${count(value)} ${inflect(value, one, many)}`
}

/** In whole seconds, because the page does not update more often. */
export function age(time: string): string {
  return shortDuration(Math.max(Math.abs(Date.now() - Date.parse(time)), 1000))
}

export function relative(time: string): string {
  const aheadMs = Date.parse(time) - Date.now()
  if (Math.abs(aheadMs) < 1000) return 'now'
  return aheadMs > 0 ? `in ${age(time)}` : `${age(time)} ago`
}

/** Rounded to the nearest unit, so that a new wait of three days says 3 days. */
export function timeLeft(until: string): string {
  return durationInWords(Date.parse(until) - Date.now(), Math.round)
}

export function dateTime(time: string | number): string {
  return times.format(new Date(time))
}

export function clock(time: string | number): string {
  return clocks.format(new Date(time))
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
  if (setting === 'onUnread') return unreadQueue
  return isTarget(setting) ? 'none' : 'no limit'
}

export function capital(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1)
}

export function sum(values: readonly (number | null | undefined)[]): number {
  return values.reduce<number>((total, value) => total + (value ?? 0), 0)
}
