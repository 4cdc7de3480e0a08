// Asks for a token.

import { useState } from 'preact/hooks'
import { CallError, call, pathOf, token } from '../node/call.ts'
import { Logo } from '../parts/icon.tsx'

const unknown = 'This node does not know that token.'

export function SignIn() {
  const [error, setError] = useState(token.get() === null ? null : 'Your token is no longer valid.')
  async function submit(event: SubmitEvent): Promise<void> {
    event.preventDefault()
    const secret = String(new FormData(event.target as HTMLFormElement).get('token')).trim()
    try {
      // A header cannot hold other characters.
      if (!/^[ -~]+$/.test(secret)) throw new CallError(401, unknown)
      token.set(secret)
      await call('GET', pathOf(['caller']))
      location.reload()
    } catch (failure) {
      token.forget()
      setError((failure as CallError).status === 401 ? unknown : (failure as Error).message)
    }
  }
  return (
    <main class="sign-in">
      <form class="card" onSubmit={submit}>
        <Logo />
        <h1>Sign in to raft-sidecar</h1>
        <label class="field">
          Token
          <input name="token" type="password" autocomplete="current-password" required />
        </label>
        {error !== null && (
          <p class="refusal" role="alert">
            {error}
          </p>
        )}
        <button type="submit" class="button primary">
          Sign in
        </button>
        <p>Ask the operator of this cluster for a token. It stays in this tab until you close it.</p>
      </form>
    </main>
  )
}
