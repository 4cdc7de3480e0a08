// How far an erasure is: on one member, and in the cluster.

import { Type } from 'typebox'
import { arrayOf, nullable, type View } from './fields.ts'

const ErasureDelay = Type.Object({
  reason: Type.String({ description: 'Why it may still hold deleted data' }),
  remedy: nullable(Type.String(), 'What an operator must do; null while it only needs time'),
})
export type ErasureDelay = View<typeof ErasureDelay>

export const ErasureReport = Type.Object(
  { index: Type.Integer(), delay: nullable(ErasureDelay, 'Null when it has completed this erasure') },
  { description: 'The newest erasure that it knows; missing when there was none' },
)
export type ErasureReport = View<typeof ErasureReport>

export const Erasure = Type.Object(
  {
    index: Type.Integer({ description: 'The entry of the erasure' }),
    holders: arrayOf(
      Type.Object({ id: Type.String(), ...ErasureDelay.properties }),
      'The members that may still hold data that was deleted before it. The erasure is complete when there are none',
    ),
  },
  { $id: 'Erasure' },
)
export type Erasure = View<typeof Erasure>
