// The building blocks of a view: its title, cards, lists of facts, and what stands in for missing content.

import type { ComponentChildren } from 'preact'
import { type Live, refresh } from '../node/live.ts'
import { dateTime, relative } from '../words.ts'

interface Children {
  readonly children?: ComponentChildren
}

interface TitleProps extends Children {
  readonly name: string
  readonly badge?: ComponentChildren
  /** The views above this one, as label and link. */
  readonly above?: readonly (readonly [string, string])[]
}

export function Title({ name, badge, above, children }: TitleProps) {
  return (
    <>
      {above && (
        <nav class="above" aria-label="Breadcrumb">
          {above.map(([label, link]) => (
            <a key={link} href={link}>
              {label}
            </a>
          ))}
        </nav>
      )}
      <div class="title">
        <h1>{name}</h1>
        {badge}
        <div class="buttons">{children}</div>
      </div>
    </>
  )
}

export function Card({
  title,
  aside,
  children,
}: Children & { readonly title?: string; readonly aside?: ComponentChildren }) {
  return (
    <section class="card">
      {title !== undefined && (
        <div class="head">
          <h2>{title}</h2>
          <div class="aside">{aside}</div>
        </div>
      )}
      {children}
    </section>
  )
}

export type Fact = readonly [name: string, value: ComponentChildren]

/** Facts without a value are left out. */
export function Facts({
  facts,
  kind = 'facts',
}: {
  readonly facts: readonly Fact[]
  readonly kind?: 'facts' | 'figures' | 'inline'
}) {
  return (
    <dl class={kind}>
      {facts
        .filter(([, value]) => value !== null && value !== undefined && value !== false)
        .map(([name, value]) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </div>
        ))}
    </dl>
  )
}

interface SwitchProps {
  readonly label: string
  readonly choices: readonly (readonly [name: string, link: string, isChosen: boolean])[]
}

/** Links to the variants of a view. */
export function Switch({ label, choices }: SwitchProps) {
  return (
    <nav class="switch" aria-label={label}>
      {choices.map(([name, link, isChosen]) => (
        <a key={name} href={link} aria-current={isChosen && 'true'}>
          {name}
        </a>
      ))}
    </nav>
  )
}

export function Empty({ children }: Children) {
  return <p class="empty">{children}</p>
}

/** A search of many jobs is not repeated every few seconds. The page says so from this age on. */
const staleMs = 15_000

interface LoadedProps<Answer> {
  readonly live: Live<Answer>
  readonly children: (answer: Answer) => ComponentChildren
}

/** Shows an answer, or why there is none. The frame says when the node is lost, so then the last answer stays. */
export function Loaded<Answer>({ live: { value, error, atMs }, children }: LoadedProps<Answer>) {
  if (error !== null && (error.status !== 0 || value === undefined))
    return (
      <Empty>
        <Sentence text={error.message} />
      </Empty>
    )
  if (value === undefined) return <p class="empty loading">Loading…</p>
  return (
    <>
      {children(value)}
      {error === null && Date.now() - atMs > staleMs && (
        <p class="foot">
          As of {relative(new Date(atMs).toISOString())}.
          <button type="button" class="plain" onClick={refresh}>
            Refresh
          </button>
        </p>
      )}
    </>
  )
}

/** A sentence of the node, which has backticks around commands. */
export function Sentence({ text }: { readonly text: string }) {
  return <>{text.split('`').map((part, at) => (at % 2 === 1 ? <code key={at}>{part}</code> : part))}</>
}

export function Timestamp({ at, isExact = false }: { readonly at: string; readonly isExact?: boolean }) {
  return (
    <time dateTime={at} title={dateTime(at)}>
      {relative(at)}
      {isExact && <small>{dateTime(at)}</small>}
    </time>
  )
}

/** `tone` is a state of a job, or good, warning, critical or quiet. */
export function Badge({ tone, children }: Children & { readonly tone: string }) {
  return <span class={`badge ${tone}`}>{children}</span>
}
