// A drill: a second cluster, restored on another machine from a copy of production's directory while production writes
// on. It saves into its own directory, which the operator later merges with production's.

import { Archive } from './archive.ts'
import { Day } from './day.ts'
import { Disasters } from './disasters.ts'
import { TotalLoss } from './total-loss.ts'
import { Traffic } from './traffic.ts'

const longMs = 4 * 3_600_000

export class Drill {
  readonly #day: Day
  readonly #traffic: Traffic
  readonly #archive: Archive

  /** Returns when the drill has saved its first backup. */
  constructor(production: Day, { saved, copies, ofDrills }: Archive) {
    production.tell('a drill begins')
    const number = 11 + production.drills.length
    const day = new Day({ ...production.plan, size: 1 }, production.world, number)
    production.drills.push(day)
    this.#day = day
    this.#traffic = new Traffic(day, number * 1_000_000)
    this.#archive = Object.assign(new Archive(day, this.#traffic, saved), { cutShare: 0 })
    ofDrills.push(this.#archive.copies)
    day.first.app.release = production.first.app.release
    const loss = new TotalLoss(day, this.#archive, copies.at(-1) ?? new Map())
    new Disasters(day, this.#traffic).afterTotalLoss(loss.restore({ point: loss.tryEnd().point }))
    day.era.isDrill = true
    this.#traffic.catchUp()
    this.#archive.withLog(day.first)
  }

  /** Writes, and saves what it has written. */
  work(): void {
    const { first, random } = this.#day
    this.#traffic.order()
    if (random.chance(0.4)) this.#archive.withLog(first)
    else this.#archive.logOnly(first)
  }

  end(): void {
    this.#day.first.crash()
  }

  /** Production is lost, and the drill goes on for a moment or for hours. */
  outlast(): void {
    if (this.#day.random.chance(0.4)) passHours(this.#day, this.#traffic, this.#archive)
    this.work()
    this.end()
  }
}

/** All machines are suspended for hours, which costs no events. Then this cluster takes a backup. */
export function passHours(day: Day, traffic: Traffic, archive: Archive): void {
  day.pass('hours pass', longMs)
  traffic.catchUp()
  archive.withLog(day.random.pick(day.hosts))
}
