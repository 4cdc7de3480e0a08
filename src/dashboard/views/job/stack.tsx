// The stack of an error: the user's own frames first, and the whole stack on request.

import { quantity } from '../../words.ts'
import { ownFrames } from './frames.ts'

export function Stack({ stack }: { readonly stack: string }) {
  const { text, hidden } = ownFrames(stack)
  return (
    <div class="stack">
      <pre>{text}</pre>
      {hidden > 0 && (
        <details>
          <summary>Whole stack, with {quantity(hidden, 'frame')} of libraries</summary>
          <pre>{stack}</pre>
        </details>
      )}
    </div>
  )
}
