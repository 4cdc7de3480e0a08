// A certificate that a member needs for its peers, and that is not valid or soon expires.

import { Type } from 'typebox'
import type { View } from './fields.ts'

export const DueCertificate = Type.Object({
  kind: Type.Enum(['node', 'intermediate', 'authority']),
  state: Type.Enum(['expiring', 'expired', 'not-yet-valid'], { description: "By the member's clock" }),
  time: Type.String({ description: 'When it expires, or for `not-yet-valid` when it becomes valid' }),
})
export type DueCertificate = View<typeof DueCertificate>
