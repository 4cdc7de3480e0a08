// A table of commands. Each row opens to show the command's key and exact text, and to send it again.

import { useMemo, useState } from 'preact/hooks'
import { useAccess } from '../../node/access.ts'
import type { ShownStatus } from '../../node/answers.ts'
import { Button } from '../../parts/action.tsx'
import { Badge, Facts, Timestamp } from '../../parts/card.tsx'
import { ExactJson, maxPreview } from '../../parts/json.tsx'
import { Table } from '../../parts/table.tsx'
import { dateTime, quantity } from '../../words.ts'
import type { ShownCommand } from './recent.ts'
import { askToRedeliver, mayRedeliver } from './redelivery.tsx'

interface TableProps {
  readonly commands: readonly ShownCommand[]
  readonly status: ShownStatus
  /** Whether the rows are open at first. */
  readonly isOpen?: boolean
}

/** A busy node replaces the whole list between two updates, so a row stays for as long as it is open. */
export function CommandTable({ commands, status, isOpen = false }: TableProps) {
  const [opened, setOpened] = useState(isOpen ? commands : [])
  const isIn = (list: readonly ShownCommand[], { index }: ShownCommand) => list.some((each) => each.index === index)
  const toggle = (command: ShownCommand, opens: boolean) =>
    setOpened((old) => [...(opens ? [command] : []), ...old.filter(({ index }) => index !== command.index)])
  const rows = [...commands, ...opened.filter((each) => !isIn(commands, each))].sort((a, b) => b.index - a.index)
  const { listener, machine } = status
  const errors = new Map(machine?.failedCommands?.map(({ index, message }) => [index, message]))
  const stateOf = ({ skipped, index }: ShownCommand) => {
    if (skipped || errors.has(index)) return <Badge tone="warning">{skipped ? 'skipped' : 'failed'}</Badge>
    return (
      listener !== undefined && index > listener.deliveredIndex && <Badge tone="waiting">waits for the listener</Badge>
    )
  }
  return (
    <Table
      label="Commands"
      rows={rows}
      keyOf={({ index }) => index}
      columns={[
        {
          name: 'Command',
          kind: 'main',
          cell: (command) => (
            <>
              <details
                class="command-row"
                open={isIn(opened, command)}
                onToggle={({ currentTarget }) => toggle(command, currentTarget.open)}
              >
                <Summary {...command} />
                {isIn(opened, command) && <Details command={command} status={status} />}
              </details>
              {errors.has(command.index) && <div class="error">{errors.get(command.index)}</div>}
            </>
          ),
        },
        rows.some(stateOf) && { name: 'State', cell: stateOf },
        { name: 'Index', kind: 'number', cell: ({ index }) => index },
        { name: 'When', kind: 'number', cell: ({ timestamp }) => <Timestamp at={timestamp} /> },
      ]}
    />
  )
}

function Summary({ text, bytes = '' }: ShownCommand) {
  return (
    <summary>
      <code class="preview">{text?.trimStart().slice(0, maxPreview) ?? sizeOf(bytes)}</code>
    </summary>
  )
}

function Details({ command, status }: { readonly command: ShownCommand; readonly status: ShownStatus }) {
  const { isOperator } = useAccess()
  const { index, key, isKeyNumbered, schedule, skipped, timestamp } = command
  return (
    <div>
      <Facts
        kind="inline"
        facts={[
          [
            isKeyNumbered ? 'Idempotency key, chosen by the client library' : 'Idempotency key',
            key === undefined ? 'none' : <code>{key}</code>,
          ],
          ['Schedule', schedule?.name],
          ['Time', dateTime(timestamp)],
        ]}
      />
      <CommandContent {...command} />
      {isOperator && !skipped && mayRedeliver(status, index) && (
        <div class="buttons">
          <Button act={() => askToRedeliver(status, index)}>Redeliver from here…</Button>
        </div>
      )}
    </div>
  )
}

export function CommandContent({ text, bytes = '' }: Pick<ShownCommand, 'text' | 'bytes'>) {
  const readable = useMemo(() => readableTextOf(bytes), [bytes])
  if (text !== undefined) return <ExactJson text={text} />
  return (
    <>
      <small>
        {sizeOf(bytes)}, {readable === null ? 'in base64' : 'as text'}
      </small>
      {bytes !== '' && <pre>{readable ?? bytes}</pre>}
    </>
  )
}

function sizeOf(base64: string): string {
  const padding = base64.endsWith('==') ? 2 : Number(base64.endsWith('='))
  return quantity((base64.length / 4) * 3 - padding, 'byte')
}

/** Null unless the bytes are UTF-8 without invisible characters. */
function readableTextOf(base64: string): string | null {
  const bytes = Uint8Array.from(atob(base64), (character) => character.charCodeAt(0))
  const text = new TextDecoder('utf-8', { ignoreBOM: true }).decode(bytes)
  return /[^\P{C}\t\r\n]|\u{fffd}/u.test(text) ? null : text
}
