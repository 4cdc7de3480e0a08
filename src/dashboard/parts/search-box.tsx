// A field that searches on Enter. Updates of the page never replace what the viewer is typing.

import { useEffect, useLayoutEffect, useRef } from 'preact/hooks'
import { Icon } from './icon.tsx'

interface SearchBoxProps {
  readonly label: string
  /** The search that the address has. */
  readonly value: string | undefined
  readonly search: (text: string) => void
  /** The key / moves here. This search also takes an idempotency key, which may be longer than a name. */
  readonly hasShortcut?: boolean
}

export function SearchBox({ label, value = '', search, hasShortcut = false }: SearchBoxProps) {
  const field = useRef<HTMLInputElement>(null)
  useLayoutEffect(() => {
    if (field.current) field.current.value = value
  }, [value])
  useEffect(() => {
    if (!hasShortcut) return
    const focus = (event: KeyboardEvent) => {
      if (event.key !== '/' || (event.target as Element).matches('textarea, input:not([type=checkbox])')) return
      event.preventDefault()
      field.current?.focus()
    }
    addEventListener('keydown', focus)
    return () => removeEventListener('keydown', focus)
  }, [hasShortcut])
  return (
    <form
      class="search"
      onSubmit={(event) => {
        event.preventDefault()
        search(field.current?.value.trim() ?? '')
      }}
    >
      <Icon name="search" />
      <input
        ref={field}
        type="search"
        aria-label={label}
        placeholder={label}
        maxLength={hasShortcut ? 255 : 200}
        onInput={({ currentTarget }) => currentTarget.value === '' && value !== '' && search('')}
      />
      {hasShortcut && <kbd>/</kbd>}
    </form>
  )
}
