// The frame around every view: signing in, the navigation, and the state of the connection.

import type { ComponentChildren } from 'preact'
import { useEffect, useLayoutEffect, useRef } from 'preact/hooks'
import { membersWithProblem } from '../server/status/member-state.ts'
import { go, linkTo, type PageAddress, useAddress } from './address.ts'
import { AccessContext } from './node/access.ts'
import type { Caller, ShownStatus } from './node/answers.ts'
import { pathOf, token } from './node/call.ts'
import { useLive } from './node/live.ts'
import { Dialogs } from './parts/action.tsx'
import { Empty, Title } from './parts/card.tsx'
import { Icon, Logo } from './parts/icon.tsx'
import { isCutOff } from './parts/problems.tsx'
import { SearchBox } from './parts/search-box.tsx'
import { ApplicationPage, hasApplication } from './views/application/application.tsx'
import { Cluster, largestQueues } from './views/cluster/cluster.tsx'
import { JobView } from './views/job/job.tsx'
import { Keys } from './views/keys.tsx'
import { LocksPage } from './views/locks.tsx'
import { Overview, statusQueryOf } from './views/overview.tsx'
import { QueueView } from './views/queue/queue.tsx'
import { SchedulesPage } from './views/schedules.tsx'
import { SearchPage } from './views/search.tsx'
import { SignIn } from './views/sign-in.tsx'
import { dateTime } from './words.ts'

const sections = [
  ['', 'Overview'],
  ['application', 'Application'],
  ['schedules', 'Schedules'],
  ['locks', 'Locks'],
  ['keys', 'Keys'],
  ['cluster', 'Cluster'],
] as const

export function App() {
  const address = useAddress()
  const [section = '', queue, , job] = address.path
  const caller = useLive<Caller>(pathOf(['caller']), { everyMs: 30_000 })
  const statusQuery =
    section === '' ? statusQueryOf(address.query) : section === 'cluster' ? largestQueues : { queueLimit: '0' }
  const status = useLive<ShownStatus>(pathOf(['status'], statusQuery), { whileHidden: true, keepsPrevious: true })
  const main = useRef<HTMLElement>(null)
  const view = [section, queue, job].join('/')
  const firstView = useRef(view)
  const needsToken = status.error?.status === 401
  const isLost = status.error !== null && !needsToken

  // A screen reader and the keyboard continue in the new view.
  useLayoutEffect(() => {
    if (view !== firstView.current) main.current?.focus({ preventScroll: true })
    firstView.current = ''
    scrollTo(0, 0)
  }, [view])
  useEffect(() => {
    const { value } = status
    const mark = isLost || (value?.problems.length ?? 0) > 0 ? '(!) ' : ''
    const place = value === undefined ? 'raft-sidecar' : `${value.id} of ${value.cluster}`
    document.title = mark + [job, queue ?? section, place].filter(Boolean).join(' · ')
  })

  if (needsToken) return <SignIn />
  const seesJobs = caller.value !== undefined
  const access = {
    seesJobs,
    mayChange: seesJobs && caller.value?.role !== 'read',
    isOperator: caller.value?.role === 'operator',
  }
  const isOffered = (name: string) =>
    name === 'application'
      ? status.value !== undefined && hasApplication(status.value)
      : seesJobs || name === '' || name === 'cluster'
  const hasProblem = status.value !== undefined && membersWithProblem(status.value).has(status.value.id)
  const mayBeOld = !isLost && status.value !== undefined && isCutOff(status.value)
  const isReady = status.value !== undefined && (seesJobs || caller.error !== null)
  return (
    <AccessContext.Provider value={access}>
      <header class="top">
        <a class="brand" href="#/">
          <Logo />
          {status.value?.cluster ?? 'raft-sidecar'}
        </a>
        <nav aria-label="Views">
          {sections
            .filter(([name]) => isOffered(name))
            .map(([name, label]) => (
              <a key={name} href={`#/${name}`} aria-current={name === (section === 'queues' ? '' : section) && 'page'}>
                {label}
              </a>
            ))}
        </nav>
        {seesJobs && (
          <SearchBox
            label="Find a command or a job"
            value={section === 'search' ? address.query.search : ''}
            search={(search) => go(linkTo(['search'], { search }))}
            hasShortcut
          />
        )}
        <div class="who">
          <span
            class={`dot ${isLost ? 'critical' : hasProblem ? 'warning' : 'good'}`}
            title={`The node that serves this page${hasProblem ? ' has a problem' : ''}`}
          >
            {status.value?.id}
          </span>
          {token.get() !== null && caller.value && (
            <>
              <span>
                {caller.value.name} · {caller.value.role}
              </span>
              <button type="button" class="plain" onClick={signOut}>
                Sign out
              </button>
            </>
          )}
        </div>
      </header>
      <main ref={main} tabIndex={-1} class={isLost ? 'lost' : ''}>
        {isLost && (
          <p class="connection" role="alert">
            <Icon name="critical" />
            <span>
              <strong>{status.error?.message}</strong>{' '}
              {status.atMs > 0 && `This page shows the state of ${dateTime(status.atMs)}. `}It keeps trying.
            </span>
          </p>
        )}
        {mayBeOld && (
          <p class="connection" role="alert">
            <Icon name="critical" />
            <span>
              <strong>The data on this page may be old.</strong> {status.value?.id} is not in contact with a leader that
              has a majority.{' '}
              {section !== '' && section !== 'cluster' && <a href={linkTo(['cluster'])}>See the cluster</a>}
            </span>
          </p>
        )}
        {isReady && <div key={view}>{viewOf(address, status.value as ShownStatus, seesJobs)}</div>}
      </main>
      <Dialogs />
    </AccessContext.Provider>
  )
}

function viewOf({ path, query }: PageAddress, status: ShownStatus, seesJobs: boolean): ComponentChildren {
  const [section = '', queue, part, job] = path
  if (section === '') return <Overview status={status} query={query} />
  if (section === 'cluster') return <Cluster status={status} query={query} />
  if (section === 'application')
    return hasApplication(status) ? (
      <ApplicationPage status={status} query={query} />
    ) : (
      <Nothing>No member reports an application. APP_WEBHOOK_URL or APP_URL gives a node one.</Nothing>
    )
  if (!seesJobs) return <Nothing>This address shows only the status. For jobs, open the address of API_LISTEN.</Nothing>
  if (section === 'search') return <SearchPage query={query} />
  if (section === 'schedules') return <SchedulesPage query={query} />
  if (section === 'locks') return <LocksPage query={query} />
  if (section === 'keys') return <Keys query={query} />
  if (section !== 'queues' || queue === undefined) return <Nothing>No view has this address.</Nothing>
  if (job !== undefined) return <JobView queue={queue} id={job} query={query} />
  return <QueueView name={queue} showsJobs={part === 'jobs'} query={query} />
}

function Nothing({ children }: { readonly children: string }) {
  return (
    <>
      <Title name="Nothing here" />
      <Empty>{children}</Empty>
    </>
  )
}

/** The reload also forgets all that the token has read. */
function signOut(): void {
  token.forget()
  location.reload()
}
