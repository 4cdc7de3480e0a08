import type { SidecarProcess } from '../../../scripts/harness/processes.ts'
import { until } from '../../../scripts/harness/until.ts'
import { SidecarError } from '../../../src/js/client/client.ts'

/** Returns the error of a client call that must fail. */
export async function failureOf(call: Promise<unknown>): Promise<SidecarError> {
  try {
    await call
  } catch (error) {
    if (error instanceof SidecarError) return error
    throw error
  }
  throw new Error('The call did not fail')
}

/** Waits until /readyz/application fails for this reason, and returns the text. */
export async function becomesNotReady({ id, apiUrl }: SidecarProcess, why: RegExp): Promise<string> {
  return await until(`/readyz of ${id} to say ${why}`, async () => {
    const response = await fetch(`${apiUrl}/readyz/application`).catch(() => null)
    const text = (await response?.text()) ?? ''
    return response?.status === 503 && why.test(text) ? text : null
  })
}
