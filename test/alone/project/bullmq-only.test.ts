// No guide teaches the parts of the API that exist for the BullMQ backend. The schemas say which these are.

import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { test } from 'node:test'
import { forBullMq } from '../../../src/server/api/http/schemas.ts'
import { TransactionRequest } from '../../../src/server/api/store/transaction-body.ts'

const docs = new URL('../../../docs/', import.meta.url)

/** Guides use these words for other things, too: `delete` of a key, and the outcome `lost`. */
const sharedNames = ['delete', 'lost']

function isMarked(schema: unknown): boolean {
  return Object(schema).description?.startsWith(forBullMq('')) === true
}

/** The marked fields, and the first field of each marked change, which names that change. */
function markedNames(schema: unknown): readonly string[] {
  if (typeof schema !== 'object' || schema === null) return []
  const fields = Object.entries(Object(schema).properties ?? {})
  if (isMarked(schema)) return fields.slice(0, 1).map(([name]) => name)
  if (fields.length === 0) return Object.values(schema).flatMap(markedNames)
  return fields.flatMap(([name, field]) => (isMarked(field) ? [name] : markedNames(field)))
}

/** Finds the name as code of its own, or as a field of an object. */
function patternOf(name: string): RegExp {
  return new RegExp(sharedNames.includes(name) ? `\\b${name}"?: true` : `[\`"]${name}[\`":]|[{,] ${name}(:|,| })`)
}

test('no guide teaches what only the BullMQ backend uses', () => {
  const names = [...new Set(markedNames(TransactionRequest))]
  assert.ok(names.includes('takeJobs') && names.includes('toFront'))
  const pages = readdirSync(docs, { recursive: true, encoding: 'utf8' })
  const guides = pages.filter((page) => page.endsWith('.md') && !/^(jobs\/bullmq|reference\/)/.test(page))
  assert.ok(guides.includes('jobs/jobs.md'))
  const taught = guides.flatMap((page) => {
    const text = readFileSync(new URL(page, docs), 'utf8')
    return names.filter((name) => patternOf(name).test(text)).map((name) => `${page}: ${name}`)
  })
  assert.deepEqual(taught, [])
})
