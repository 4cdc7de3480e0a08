// A year of an ordinary cluster (year.ts). Its sizes in the last three months must match those of early months.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createMetrics, type Metrics } from '../../../../src/server/telemetry/metrics.ts'
import type { Member } from '../../member.ts'
import { Scene } from '../../scene.ts'
import { loopOf, nodeOf, problemsOf } from '../kit.ts'
import { grown, type Sizes, sizesOf } from '../sizes.ts'
import { cycleDays, upgradeDay, Year, yearProfile } from '../year.ts'

const seed = Number(process.env.SEED ?? 1)

/** These tables level off at a size that this small cluster does not reach in a year. */
const capped = [
  /^Audit\.#lines/, // maxAuditLines
  /^Changes\.#changes/, // maxChanges
  /^KeptResults\.#results/, // minSweptResults
  /^KeyRows\.#blocks\[\]\.longResults/, // rowsInBlock
  /^Lags\.#marks/, // precision
  /^Quotes\.#recent/, // maxRecentBytes
  /^ResultHashes\.#chunks/, // minChunks
  /(^RaftLog\.#|\.)history(\[\])?$/, // maxHistoryTerms
  /\.run\.former$/, // keptFormerRuns
]
/** Both snapshots hold the audit lines, results and history from that list, and so reach about 80 KiB together. */
const maxSnapshotsKib = 110

function metricsOf(member: Member): Metrics {
  const metrics = createMetrics({ version: '0', node: () => nodeOf(member), problems: () => problemsOf(member) })
  const { observer } = loopOf(member).core.options
  const { event } = observer
  observer.event = (happened) => {
    event(happened)
    metrics.observe(happened)
  }
  return metrics
}

test('in a year, nothing keeps growing, daily jobs stay on time, and no warning lasts', () =>
  Scene.play(yearProfile(seed), (scene) => {
    const year = new Year(scene)
    const { veteran } = year
    const live = (day: number) => {
      try {
        year.live(day)
      } catch (cause) {
        throw new Error(`Day ${day} fails with SEED=${seed}`, { cause })
      }
    }
    for (let day = 1; day <= upgradeDay; day++) live(day)
    const metrics = metricsOf(veteran)
    const samples: Sizes[] = []
    for (let day = upgradeDay + 1; day <= 365; day++) {
      live(day)
      if (day % 7 !== 0) continue
      const { body } = scene.result(metrics.render())
      if ([2, 3, 4, 11, 12, 13].includes(day / cycleDays)) samples.push(sizesOf(veteran, body))
    }
    assert(samples[0]?.get('Queues.#byName'), 'the walk does not reach the store')
    const growing = grown(samples.slice(0, 3), samples.slice(3))
      .filter(({ name }) => !capped.some((pattern) => pattern.test(name)))
      .filter(({ name, to }) => name !== 'KiB of /nN/N-N.snapshot' || to > maxSnapshotsKib)
    assert.deepEqual(growing, [], `These keep growing with SEED=${seed}: ${JSON.stringify(growing)}`)
  }))
