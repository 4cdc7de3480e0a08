// Buttons that change something, the question before a change, and the message after it.

import type { ComponentChildren } from 'preact'
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks'
import { useAccess } from '../node/access.ts'
import { refresh } from '../node/live.ts'
import { Sentence } from './card.tsx'
import { Icon } from './icon.tsx'

export interface Question {
  readonly title: string
  readonly body: ComponentChildren
  /** The label of the button that agrees. */
  readonly agree: string
  readonly isDangerous?: boolean
  /**
   * Resolves with a sentence that says what has happened. If the question is outdated, it changes nothing, and resolves
   * with the question to ask instead. Then, and when it rejects, the dialog stays open and keeps what was typed.
   */
  readonly run: (fields: FormData) => Promise<string | Question>
}

interface Message {
  readonly text: string
  readonly isError: boolean
}

const messageMs = 8000
/** `Dialogs` sets these. A question outlives its button, which an update may remove. */
let ask: (question: Question) => void = () => {}
let tell: (message: Message) => void = () => {}

interface ActionProps {
  readonly children: ComponentChildren
  readonly kind?: 'primary' | 'danger' | undefined
  /** Either does the work and says what has happened, or returns the question that must come first. */
  readonly act: () => Promise<string | Question> | Question
}

export function Button({ children, kind, act }: ActionProps) {
  const [isBusy, setBusy] = useState(false)
  if (!useAccess().mayChange) return null
  async function click(): Promise<void> {
    if (isBusy) return
    setBusy(true)
    const address = location.hash
    try {
      const outcome = await act()
      if (typeof outcome === 'string') report(outcome, false)
      else if (location.hash === address) ask(outcome)
    } catch (error) {
      report((error as Error).message, true)
    }
    setBusy(false)
  }
  return (
    <button type="button" class={`button ${kind ?? ''}`} aria-disabled={isBusy} onClick={click}>
      {children}
    </button>
  )
}

function report(text: string, isError: boolean): void {
  tell({ text, isError })
  refresh()
}

export function Dialogs() {
  const [question, setQuestion] = useState<Question | null>(null)
  const [message, setMessage] = useState<Message | null>(null)
  ask = setQuestion
  tell = setMessage
  // Over another view, a question would seem to be about that view.
  useEffect(() => {
    const close = () => setQuestion(null)
    addEventListener('hashchange', close)
    return () => removeEventListener('hashchange', close)
  }, [])
  useEffect(() => {
    if (message === null || message.isError) return
    const timer = setTimeout(() => setMessage(null), messageMs)
    return () => clearTimeout(timer)
  }, [message])
  return (
    <>
      {question && <Dialog question={question} closed={() => setQuestion(null)} />}
      <div class="messages" role="status">
        {message && (
          <p>
            <Icon name={message.isError ? 'critical' : 'good'} />
            <span>
              <Sentence text={message.text} />
            </span>
            <button type="button" class="plain" onClick={() => setMessage(null)}>
              Close
            </button>
          </p>
        )}
      </div>
    </>
  )
}

function Dialog({ question, closed }: { readonly question: Question; readonly closed: () => void }) {
  const dialog = useRef<HTMLDialogElement>(null)
  const [isBusy, setBusy] = useState(false)
  const [error, setError] = useState<string | null>(null)
  useLayoutEffect(() => dialog.current?.showModal(), [])
  async function submit(event: SubmitEvent): Promise<void> {
    event.preventDefault()
    if (isBusy) return
    setBusy(true)
    try {
      const outcome = await question.run(new FormData(event.target as HTMLFormElement))
      setError(null)
      if (typeof outcome === 'string') {
        report(outcome, false)
        dialog.current?.close()
      } else if (dialog.current?.open) ask(outcome)
      else report('Nothing was changed, because the question was outdated. Try again.', true)
    } catch (failure) {
      const { message } = failure as Error
      if (dialog.current?.open) setError(message)
      else report(message, true)
    }
    setBusy(false)
  }
  return (
    <dialog ref={dialog} aria-labelledby="question" onClose={closed}>
      <form onSubmit={submit}>
        <h2 id="question">{question.title}</h2>
        {question.body}
        {error !== null && (
          <p class="refusal" role="alert">
            <Sentence text={error} />
          </p>
        )}
        <div class="buttons">
          <button type="button" class="button" onClick={() => dialog.current?.close()}>
            Back
          </button>
          <button
            type="submit"
            class={question.isDangerous ? 'button primary danger' : 'button primary'}
            aria-disabled={isBusy}
          >
            {isBusy ? 'Working…' : question.agree}
          </button>
        </div>
      </form>
    </dialog>
  )
}
