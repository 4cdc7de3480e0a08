// The script of the status page. It inserts everything that comes from the sidecar as text, never as markup.

export const script = `'use strict'
{
  const refreshMs = 1000
  const byId = (id) => document.getElementById(id)
  let token = sessionStorage.getItem('token')
  let updatedAt = null
  let isAsking = false

  function element(name, attributes, ...children) {
    const made = document.createElement(name)
    for (const [key, value] of Object.entries(attributes)) made.setAttribute(key, value)
    made.append(...children)
    return made
  }

  function call(path) {
    const headers = token === null ? {} : { authorization: 'Bearer ' + token }
    return fetch(path, { headers, cache: 'no-store' })
  }

  // The levels differ in symbol and word too, for readers who do not see the colours.
  const symbols = { good: '\\u2714', warning: '\\u25b2', critical: '\\u2716', unknown: '' }
  const words = { good: '', warning: 'Warning', critical: 'Critical', unknown: '' }

  /** \`since\`: when the problem began. Null when there is none. */
  function say(level, headline, what, next = null, since = null) {
    byId('verdict').className = level
    byId('headline').textContent = (symbols[level] + ' ' + headline).trim()
    byId('level').textContent = words[level] === '' ? '' : words[level] + (since === null ? '' : ' for ' + ago(since)) + ':'
    byId('details').replaceChildren(...withCommands(what))
    byId('next').replaceChildren(...withCommands(next ?? ''))
  }

  function ago(time) {
    return duration(Date.now() - Date.parse(time))
  }

  /** Shows commands, which have backticks around them, so that they can be selected and copied. */
  function withCommands(sentences) {
    return sentences.split('\\u0060').map((part, at) => at % 2 === 1 ? element('code', {}, part) : part)
  }

  function duration(ms) {
    const seconds = Math.max(0, Math.round(ms / 1000))
    if (seconds < 60) return seconds + ' s'
    if (seconds < 3600) return Math.floor(seconds / 60) + ' min'
    if (seconds < 86400) return Math.floor(seconds / 3600) + ' h ' + Math.floor(seconds / 60) % 60 + ' min'
    return Math.floor(seconds / 86400) + ' d ' + Math.floor(seconds / 3600) % 24 + ' h'
  }

  function size(bytes) {
    const units = ['bytes', 'KiB', 'MiB', 'GiB', 'TiB']
    let at = 0
    for (; bytes >= 1024 && at < units.length - 1; at++) bytes /= 1024
    return format(bytes) + ' ' + units[at]
  }

  function problemOf(problem) {
    const next = problem.next === null ? [] : [element('p', {}, ...withCommands(problem.next))]
    return element('li', { class: problem.severity },
      element('strong', {}, symbols[problem.severity] + ' ' + words[problem.severity] + ' for ' + ago(problem.since) + ':'), ' ',
      ...withCommands(problem.what), ...next)
  }

  function facts(pairs) {
    return element('dl', {}, ...pairs.map(([name, value]) =>
      element('div', {}, element('dt', {}, name), element('dd', {}, String(value)))))
  }

  const memberColumns = ['Member', 'Role', 'Log', 'Disk', 'Application', 'Release']

  function cellsOf(member, commitIndex) {
    const { report, since } = member
    const role = report?.isLeaving ? 'leaving' : member.leader ? 'leader' : member.role === 'voter' ? 'follower' : member.role
    if (member.refusal !== null) return [['critical', 'refused']]
    if (isLost(member)) return [['warning', 'lost for ' + ago(member.lostSince)]]
    if (!member.reachable) return [[member.role === 'standby' ? 'warning' : 'critical', 'not reachable' + (since === null ? '' : ' for ' + ago(since))]]
    if (report === null) return [role, 'unknown', 'unknown', 'unknown', 'unknown']
    const source = report.source ? ', log from ' + report.source : ''
    return [member.role === 'voter' && !report.isLeaving ? role + ' for ' + duration(report.roleMs) : role + source, logOf(member), diskOf(report.disk), applicationOf(report.application, commitIndex), report.version]
  }

  function logOf({ lag, lagMs, snapshotPercent }) {
    if (snapshotPercent !== null) return ['warning', snapshotPercent + ' % of a snapshot']
    if (lag === null) return 'unknown'
    if (lagMs === null || lagMs < 1000) return 'up to date'
    return ['warning', lag + ' entries, ' + duration(lagMs) + ' behind']
  }

  function diskOf({ isFull, isStalled, room, syncMs }) {
    if (isFull) return ['critical', 'full']
    if (isStalled) return ['critical', 'does not answer']
    const free = room === null ? 'unknown' : size(room.freeBytes) + ' free'
    return syncMs === null ? free : free + ', ' + format(syncMs) + ' ms per write'
  }

  function applicationOf(application, commitIndex) {
    if (application === null) return 'none'
    const { appliedIndex, rejected, blocked, unanswered, lagMs } = application
    if (rejected !== null) return ['critical', 'rejects command ' + rejected.index]
    if (blocked !== null) return ['critical', 'gets no commands']
    if (unanswered !== null && unanswered.forMs >= 2000) return ['critical', 'no answer for ' + duration(unanswered.forMs)]
    if (lagMs === null) return ['warning', 'catching up']
    return lagMs < 1000 || appliedIndex >= commitIndex ? 'up to date' : ['warning', duration(lagMs) + ' behind']
  }

  function memberRow(member, commitIndex, hasProblem) {
    const note = [member.self ? 'this node' : null, member.zone, member.peerAddress].filter(Boolean).join(', ')
    return rowOf(memberColumns, member.id, note, cellsOf(member, commitIndex), hasProblem ? 'warning' : 'good')
  }

  function isLost({ lostSince, reachable }) {
    return Boolean(lostSince) && !reachable
  }

  const fewMembers = 7
  const maxWithProblem = 5
  const maxZones = 10
  const zoneColumns = ['Zone', 'Voters', 'Others, well', 'Joining', 'With a problem', 'Lost']

  /** Of many members, the voters, this node and the first ones with a problem get a row. All are counted by zone. */
  function membersOf({ members, problems, maxVoters, commitIndex }) {
    const named = new Set(problems.flatMap(({ member, others = [] }) => [member, ...others]))
    const table = (some) => tableOf('members', memberColumns, some.map((member) => memberRow(member, commitIndex, named.has(member.id))))
    byId('more').hidden = members.length <= fewMembers
    if (members.length <= fewMembers) return [element('h2', {}, 'Members'), table(members)]
    const kindOf = (member) => member.role === 'voter' ? 'voter' : isLost(member) ? 'lost' : named.has(member.id) ? 'ill' : member.role === 'joining' ? 'joining' : 'well'
    const others = (kind) => members.filter((member) => kindOf(member) === kind && !member.self)
    const voters = members.filter((member) => kindOf(member) === 'voter')
    const first = [...voters, ...members.filter(({ self, role }) => self && role !== 'voter')]
    const rows = byId('all').checked ? ['ill', 'joining', 'well', 'lost'].flatMap(others) : others('ill').slice(0, maxWithProblem)
    const limit = maxVoters ? ' (at most ' + maxVoters + ')' : ''
    return [
      element('h2', {}, members.length + ' members, of which ' + voters.length + ' vote' + limit),
      tableOf('zones', zoneColumns, zonesOf(members).map(([zone, inZone]) => {
        const number = (kind) => inZone.filter((member) => kindOf(member) === kind).length
        const level = (kind) => [number(kind) > 0 ? 'warning' : '', count(number(kind))]
        const isIll = inZone.some(({ id }) => named.has(id))
        return rowOf(zoneColumns, zone, '', [...['voter', 'well', 'joining'].map((kind) => count(number(kind))), level('ill'), level('lost')], isIll ? 'warning' : 'good')
      })),
      table([...first, ...rows]),
    ]
  }

  /** ZONE may name a host, so the smallest zones share a row. */
  function zonesOf(members) {
    const zones = new Map()
    for (const member of members) zones.set(member.zone ?? 'no zone known', [...(zones.get(member.zone ?? 'no zone known') ?? []), member])
    const sorted = [...zones].sort(([a], [b]) => a.localeCompare(b))
    if (sorted.length <= maxZones) return sorted
    const rest = sorted.sort(([, a], [, b]) => b.length - a.length).splice(maxZones - 1)
    return [...sorted, [rest.length + ' more zones', rest.flatMap(([, inZone]) => inZone)]]
  }

  /** Each cell is a text, or a level and a text. A single cell takes the whole row. */
  function rowOf(columns, name, note, given, otherwise = 'good') {
    const cells = given.map((cell) => typeof cell === 'string' ? ['', cell] : cell)
    const level = ['critical', 'warning'].find((each) => cells.some(([found]) => found === each)) ?? otherwise
    const values = cells.map(([found, text], at) =>
      element('td', { class: found, 'data-name': columns[at + 1], ...(cells.length === 1 ? { colspan: columns.length - 1 } : {}) }, text))
    return element('tr', { class: level },
      element('th', { scope: 'row' }, symbols[level] + ' ' + name, element('small', {}, note)), ...values)
  }

  function tableOf(id, columns, rows) {
    return element('table', { id },
      element('thead', {}, element('tr', {}, ...columns.map((name) => element('th', { scope: 'col' }, name)))),
      element('tbody', {}, ...rows))
  }

  const queueColumns = ['Queue', 'State', 'Waiting', 'Oldest', 'Delayed', 'Running', 'Blocked', 'Failed', 'Done', 'Workers', 'Memory']
  const maxQueues = 20
  const waitReasons = {
    paused: 'paused',
    'no-workers': 'no workers',
    'workers-silent': 'no worker answers',
    'attempt-stopping': 'an earlier attempt has not stopped yet',
    'lost-twice': 'a job that was lost twice waits for a worker of its own',
    'group-failing': 'a failing job blocks its group',
    'group-order': 'jobs wait for their group',
    concurrency: 'at its concurrency limit',
    'slots-busy': 'all slots are busy',
    'rate-limit': 'at its rate limit',
    'group-concurrency': 'a group is at its concurrency limit',
    'group-rate': 'a group is at its rate limit',
    'fair-turns': 'groups take turns',
    'unique-key': 'a job waits for the holder of its unique key',
    'being-deleted': 'is being deleted',
  }

  function stateOf({ isStuck, hasBlockedGroup, isFailing, waitReason, paused, failed, running, blocked, fullAt, childrenStuckIn }) {
    if (isStuck) return ['warning', 'stuck: ' + waitReasons[waitReason]]
    if (waitReason === 'being-deleted') return waitReasons[waitReason]
    if (fullAt) return ['warning', 'full: at its ' + fullAt]
    if (childrenStuckIn) return ['warning', 'children are stuck in ' + childrenStuckIn]
    if (hasBlockedGroup || waitReason === 'group-failing') return ['warning', waitReasons['group-failing']]
    if (isFailing) return ['warning', 'a job keeps failing']
    if (failed > 0) return ['warning', 'has failed jobs']
    return paused ? 'paused' : waitReasons[waitReason] ?? (running > 0 ? 'working' : blocked > 0 ? 'jobs wait for their children' : 'idle')
  }

  function queueRow(queue) {
    const { name, waiting, oldestWaitingMs, delayed, running, slots, failed, totals, workers } = queue
    return rowOf(queueColumns, name, '', [
      stateOf(queue),
      count(waiting),
      [queue.isStuck ? 'warning' : '', oldestWaitingMs === null ? '-' : duration(oldestWaitingMs)],
      count(delayed),
      count(running) + (slots === 0 ? '' : ' of ' + count(slots)),
      count(queue.blocked ?? 0),
      [failed > 0 ? 'warning' : '', count(failed)],
      count(totals.done),
      count(workers),
      queue.bytes === undefined ? '-' : size(Object.values(queue.bytes).reduce((sum, bytes) => sum + bytes)),
    ])
  }

  /** The sidecar puts the queues that need attention first. */
  function queuesOf(queues) {
    if (queues.length === 0) return []
    const rest = queues.length <= maxQueues ? '' : 'And ' + (queues.length - maxQueues) + ' more: run \\u0060raft-sidecar queues\\u0060.'
    return [
      element('h2', {}, 'Queues'),
      tableOf('queues', queueColumns, queues.slice(0, maxQueues).map(queueRow)),
      element('p', {}, ...withCommands(rest)),
    ]
  }

  const maxParts = 5

  /** The largest parts of the store. A node of an earlier release does not report them. */
  function roomOf(bytes, queues) {
    const ofQueues = queues.flatMap((queue) => Object.entries(queue.bytes ?? {}).map(([kind, taken]) =>
      [({ keptIds: 'kept ids', keptData: 'kept data' }[kind] ?? kind + ' jobs') + ' of ' + queue.name, taken]))
    const parts = [...Object.entries(bytes ?? {}), ...ofQueues].filter(([, taken]) => taken > 0)
    return parts.sort(([, a], [, b]) => b - a).slice(0, maxParts).map(([what, taken]) => ['Size of ' + what, size(taken)])
  }

  function storeOf({ keys, sizeBytes, maxBytes, bytes, queues, sessions, locks, schedules }) {
    return [element('h2', {}, 'Store'), facts([
      ['Size', size(sizeBytes) + (maxBytes === null ? '' : ' of ' + size(maxBytes))],
      ...roomOf(bytes, queues),
      ['Keys', count(keys)],
      ['Sessions', count(sessions)],
      ['Locks held', count(locks.held)],
      ['Locks awaited', count(locks.awaited)],
      ['Schedules', count(schedules.count) + (schedules.overdue === null ? '' : ' (' + count(schedules.overdue.count) + ' overdue)')],
    ])]
  }

  function count(value) {
    return value.toLocaleString('en')
  }

  function headlineOf({ acceptsWrites, problems, store }, queues) {
    if (!acceptsWrites) return 'Writes through this node fail.'
    if (store?.isBeyondReserve) return 'The cluster accepts no new keys or jobs, and no outcomes that need room.'
    if (problems.some(({ name }) => name === 'store-full')) return 'The cluster accepts no new keys or jobs.'
    const stuck = queues.filter(({ isStuck }) => isStuck)
    if (stuck.length === 0) return 'The cluster accepts writes.'
    return 'The cluster accepts writes, but ' + (stuck.length === 1 ? 'the queue ' + stuck[0].name + ' is' : stuck.length + ' queues are') + ' stuck.'
  }

  /** A curve over the last minutes. Null values are gaps. */
  function curve(title, unit, values) {
    const known = values.filter((value) => value !== null)
    const last = values.at(-1) ?? null
    const now = last === null ? 'no data' : format(last) + ' ' + unit
    const top = Math.max(1, ...known)
    const svg = document.createElementNS('http://www.w3.org/2000/svg', 'svg')
    svg.setAttribute('viewBox', '0 0 300 60')
    svg.setAttribute('preserveAspectRatio', 'none')
    svg.setAttribute('role', 'img')
    svg.setAttribute('aria-label', title + ': ' + now)
    const path = document.createElementNS('http://www.w3.org/2000/svg', 'path')
    let isGap = true
    path.setAttribute('d', values.map((value, at) => {
      const x = (at * 300 / Math.max(1, values.length - 1)).toFixed(1)
      const begins = isGap
      isGap = value === null
      if (isGap) return ''
      const y = (58 - value * 56 / top).toFixed(1)
      // A single value between two gaps is a dot.
      return (begins ? 'M' + x + ' ' + y : '') + 'L' + x + ' ' + y
    }).join(''))
    svg.append(path)
    const most = known.length === 0 ? '' : 'at most ' + format(Math.max(...known)) + ' ' + unit
    return element('figure', {}, element('figcaption', {}, title + ': ', element('strong', {}, now)), svg, element('small', {}, most))
  }

  function format(value) {
    return value >= 100 ? String(Math.round(value)) : String(Math.round(value * 10) / 10)
  }

  function timeOf(at) {
    const date = new Date(at)
    const time = date.toLocaleTimeString('en-GB')
    return date.toDateString() === new Date().toDateString() ? time : date.toLocaleDateString('en-GB') + ' ' + time
  }

  function showActivity({ samples, sampleEveryMs, events }) {
    const minutes = Math.max(1, Math.round(samples.length * sampleEveryMs / 60000))
    byId('curves').replaceChildren(
      element('h2', {}, minutes === 1 ? 'Last minute' : 'Last ' + minutes + ' minutes'),
      element('div', { class: 'curves' },
        curve('Commits', 'per second', samples.map((sample) => sample.commitsPerSecond)),
        curve('Commit latency', 'ms', samples.map((sample) => sample.commitLatencyMs)),
        curve('Application delay', 's', samples.map((sample) => sample.applicationLagMs === null ? null : sample.applicationLagMs / 1000))),
      element('h2', {}, 'Last events on this node'),
      element('ol', { class: 'events' }, ...[...events].reverse().slice(0, 12).map(({ at, what }) =>
        element('li', {}, element('time', { datetime: at }, timeOf(at)), ' ' + what))))
  }

  function show(status) {
    const [worst, ...others] = status.problems
    document.title = (worst === undefined ? '' : '(!) ') + status.id + ' of ' + status.cluster
    byId('title').textContent = status.id + ' of ' + status.cluster
    // Through a load balancer, a node of release 0.4 may answer, which does not report its store.
    const queues = status.store?.queues ?? []
    const headline = headlineOf(status, queues)
    if (worst === undefined) say('good', headline, status.diagnosis)
    else say(worst.severity, headline, worst.what, worst.next, worst.since)
    const problems = element('ul', { class: 'problems' }, ...others.map(problemOf))
    byId('content').replaceChildren(
      ...(status.acceptsWrites && queues[0]?.isStuck ? [...queuesOf(queues), problems] : [problems, ...queuesOf(queues)]),
      ...membersOf(status))
    byId('store').replaceChildren(...(status.store === undefined ? [] : storeOf(status.store)))
    byId('node').replaceChildren(
      element('h2', {}, 'This node'),
      facts([
        ['Role', status.role === 'learner' ? status.members.find(({ self }) => self)?.role ?? status.role : status.role],
        ['Leader', status.leader === null ? 'none' : status.leader.id],
        ['Runs for', duration(status.uptimeMs)],
        ['Proposals waiting', status.pendingProposals],
        ['Term', status.term],
        ['Committed index', status.commitIndex],
        ['Index of the store', status.storeIndex],
        ['Index of the application', status.application === null ? 'none' : status.application.appliedIndex],
        ['Log', status.firstIndex + ' to ' + status.lastIndex],
        ['Snapshot', status.snapshot === null ? 'none' : 'through ' + status.snapshot.index],
      ]))
    updatedAt = Date.now()
    showAge()
  }

  function showAge() {
    const seconds = updatedAt === null ? null : Math.round((Date.now() - updatedAt) / 1000)
    byId('age').textContent = seconds === null ? '' : seconds < 5 ? 'Up to date.' : 'Last updated ' + seconds + ' s ago.'
  }

  /** Sends one request at a time. */
  async function refresh() {
    if (isAsking) return
    isAsking = true
    try {
      const answer = await call('/v1/status')
      byId('token').hidden = answer.status !== 401
      if (answer.ok) {
        show(await answer.json())
        showActivity(await (await call('/v1/activity')).json())
      } else if (answer.status === 401) say('unknown', 'This sidecar requires its API_TOKEN.', '')
      else say('critical', 'The sidecar cannot show its status.', (await answer.json()).detail)
    } catch {
      say('critical', 'The sidecar does not answer.', 'Is its process running?', "On its machine, run \\u0060systemctl status 'raft-sidecar@*'\\u0060.")
    }
    isAsking = false
  }

  byId('token').addEventListener('submit', (event) => {
    event.preventDefault()
    token = byId('secret').value
    sessionStorage.setItem('token', token)
    void refresh()
  })
  byId('all').addEventListener('change', () => void refresh())
  // Also while the page is hidden, because its title shows whether there is a problem.
  setInterval(() => {
    showAge()
    void refresh()
  }, refreshMs)
  void refresh()
}
`
