// A value for each kind of option of a job, as a request gives it and as the store keeps it.

import type { OptionKind } from '../../../../src/common/job-options.ts'

export const examples: Readonly<Record<OptionKind, { readonly given: unknown; readonly stored: unknown }>> = {
  name: { given: 'a', stored: 'a' },
  count: { given: 7, stored: 7 },
  priority: { given: -7, stored: -7 },
  duration: { given: '7m', stored: 420_000 },
  time: { given: '1970-01-02T00:00:00Z', stored: 86_400_000 },
  flag: { given: true, stored: true },
  target: { given: { queue: 'a', name: 'b/c' }, stored: { queue: 'a', name: 'b/c' } },
}
