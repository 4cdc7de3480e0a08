// Every listener hears the same commands in order, at least once. It is told of a gap, and only a fault of a disk or a
// change of the members may cause one.

import { type Event, eventsOf, type History, receiverOf } from '../history.ts'
import { type Checker, groupBy, neighbours, violation } from './checker.ts'

/** The first record of each command that any listener has heard, in the order of the log. */
export function heardOf(history: History): readonly Event<'heard'>[] {
  return [...groupBy(eventsOf(history, 'heard'), ({ index }) => index).values()]
    .flatMap((same) => same.slice(0, 1))
    .sort((a, b) => a.index - b.index)
}

/** Ranges of the log that all listeners were told to have missed, as when every disk is full. */
export function unheardOf(history: History): readonly { readonly from: number; readonly through: number }[] {
  return [...neighbours(heardOf(history))]
    .filter(([before, { after, missed }]) => missed && after > before.index)
    .map(([before, { after }]) => ({ from: before.index + 1, through: after }))
}

export const listeners: Checker = {
  name: 'listeners',
  claim: 'Every listener hears each command in order, or is told of a gap',
  appliesTo: (history) => receiverOf(history) === 'listener',
  count: (history) => eventsOf(history, 'heard').length,
  *check(history) {
    const all = heardOf(history)
    const places = new Map(all.map(({ index }, place) => [index, place]))
    const excuse = eventsOf(history, 'fault').find(({ group }) => group === 'disks' || group === 'members')
    const newest = new Map<string, Event<'heard'>>()
    for (const heard of eventsOf(history, 'heard')) {
      const { node, index, after } = heard
      const place = places.get(index) ?? 0
      const [previous, first, own] = [all[place - 1], all[place], newest.get(node)]
      if (heard.command !== first?.command || heard.timestampMs !== first.timestampMs)
        yield violation(`Listeners heard different commands at index ${index}`, first, heard)
      if (after !== first?.after || after < (previous?.index ?? 0) || after >= index)
        yield violation('The field "after" does not name the previous command', previous, first, heard)
      if (after > (own?.index ?? 0) && !heard.missed)
        yield violation(`The listener of ${node} was not told of a gap`, own, heard)
      if (heard.missed && heard.atMs < (excuse?.atMs ?? Infinity))
        yield violation(`The log was not kept for the listener of ${node}`, own, heard)
      if (index > (own?.index ?? 0)) newest.set(node, heard)
    }
  },
  damage: {
    what: 'one listener does not hear the last command but one',
    apply(history) {
      const lost = heardOf(history).at(-2)
      if (lost === undefined) return null
      const isLost = (event: Event) => event.type === 'heard' && event.node === lost.node && event.index === lost.index
      return { ...history, events: history.events.filter((event) => !isLost(event)) }
    },
  },
}
