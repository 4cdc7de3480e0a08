// Creates the components ("parts") of a node. Only this folder and node.ts see all of them.

import { isVoter } from '../../raft/configuration.ts'
import { ApplicationChanges } from '../application/application-changes.ts'
import { ApplicationWatch } from '../application/application-watch.ts'
import { Inquiries } from '../application/inquiries.ts'
import { Instances } from '../application/instances.ts'
import { Listeners } from '../application/listeners.ts'
import { OwnResults } from '../application/own-results.ts'
import { PreferredLeader } from '../application/preferred-leader.ts'
import { Repairs } from '../application/repairs.ts'
import { ResultComparer } from '../application/result-comparer.ts'
import { UsefulLeader } from '../application/useful-leader.ts'
import { Readers } from '../applying/readers.ts'
import { StoreApplier } from '../applying/store-applier.ts'
import { StoreComparer } from '../applying/store-comparer.ts'
import { StoreDigests } from '../applying/store-digests.ts'
import { DiskWatch } from '../disk/disk-watch.ts'
import { Eraser } from '../disk/eraser.ts'
import { Installation } from '../disk/installation.ts'
import { Saves } from '../disk/saves.ts'
import { SnapshotTaker } from '../disk/snapshot-taker.ts'
import { SnapshotTurns } from '../disk/snapshot-turns.ts'
import { Snapshots } from '../disk/snapshots.ts'
import { Contacts } from '../members/contacts.ts'
import { Events } from '../members/events.ts'
import { Forks } from '../members/forks.ts'
import { KnownPeers } from '../members/known-peers.ts'
import { MemberChanges } from '../members/member-changes.ts'
import { MemberReports } from '../members/member-reports.ts'
import { Membership } from '../members/membership.ts'
import { Rivals } from '../members/rivals.ts'
import { Roster } from '../members/roster.ts'
import { Reads } from '../reads/reads.ts'
import { Jobs } from '../services/jobs/jobs.ts'
import { ScheduleService } from '../services/schedules/schedules.ts'
import { SessionService } from '../services/sessions/sessions.ts'
import { TimeRecorder } from '../services/time-recorder.ts'
import { Timekeeper } from '../services/timekeeper.ts'
import type { Core } from '../shared/core.ts'
import { Lags } from '../shared/lag.ts'
import { Symptoms } from '../shared/symptoms.ts'
import { Fetcher } from '../standby/fetcher.ts'
import { Relay } from '../standby/relay.ts'
import { Reporter } from '../status/reporter.ts'
import { Status } from '../status/status.ts'
import { ResultsOfOthers } from '../writes/known-results.ts'
import { LeaderChanges } from '../writes/leader-changes.ts'
import { Proposals } from '../writes/proposals.ts'
import { Routing } from '../writes/routing.ts'
import { Skipping } from '../writes/skipping.ts'

export type Parts = Readonly<ReturnType<typeof createParts>>

/** Creates the components of a node in dependency order: each component comes after the components that it calls. */
export function createParts(core: Core) {
  const { id, clock } = core.options
  const lags = new Lags()
  const symptoms = new Symptoms(clock)
  const proposals = new Proposals(core)
  const reports = new MemberReports(core)
  const reads = new Reads(core, core.randomId())
  const events = new Events(core, reads)
  const snapshotTaker = new SnapshotTaker(core, events, new SnapshotTurns(core, reports))
  const diskWatch = new DiskWatch(core, snapshotTaker)
  const listeners = new Listeners(core, { reports, diskWatch, lags, symptoms })
  const snapshots = new Snapshots(core, (to) => listeners.snapshotFor(to))
  const forks = new Forks(core)
  const contacts = new Contacts(core)
  const resultsOfOthers = new ResultsOfOthers(core, contacts, proposals)
  const fetcher = new Fetcher(core, reports, contacts, proposals, reads)
  const relay = new Relay(core, snapshots, lags)
  const roster = new Roster(core, reports, contacts, lags)
  const memberChanges = new MemberChanges(core, reports, roster)
  const membership = new Membership(core, memberChanges, core.randomId())
  const rivals = new Rivals(core, reports, contacts, membership)
  const routing = new Routing(core, proposals, { rivals, listeners })
  const sessions = new SessionService(core, reads, routing, relay)
  const timekeeper = new Timekeeper(core, routing)
  const jobs = new Jobs(core)
  const schedules = new ScheduleService(core, routing)
  const { scheduler, watch: scheduleWatch } = schedules
  const services = [jobs, schedules, sessions]
  const installation = new Installation(core, events)
  const saves = new Saves(core, diskWatch, installation)
  const readers = new Readers(core, {
    proposals,
    routing,
    reads,
    events,
    snapshotTaker,
    lags,
    listeners,
    symptoms,
  })
  const forgetAnswers = async (index: number) => {
    readers.deliveries.forgetAnswers(index)
    symptoms.forgetErrors()
    await core.options.caches?.settled()
  }
  const eraser = new Eraser(core, { snapshotTaker, installation, listeners, forgetAnswers })
  const storeDigests = new StoreDigests(core)
  const storeComparer = new StoreComparer(core, reports, storeDigests)
  const ownResults = new OwnResults(core)
  const resultComparer = new ResultComparer(core, ownResults, reports, contacts)
  const instances = new Instances(core, reports, ownResults, resultComparer)
  const repairs = new Repairs(core, { instances, routing, reads, snapshots, snapshotTaker, contacts, readers })
  const inquiries = new Inquiries(core, { instances, ownResults, repairs, contacts })
  const storeApplier = new StoreApplier(core, { readers, services, digests: storeDigests, ownResults })
  const skipping = new Skipping(core, { routing, reads, snapshotTaker, contacts, reports })
  const application = new ApplicationChanges(core, instances)
  const leaderChanges = new LeaderChanges(core, { routing, digests: storeDigests, application, listeners, roster })
  const usefulLeader = new UsefulLeader(core, reports, lags, new ApplicationWatch(core, { lags, symptoms, listeners }))
  const preferredLeader = new PreferredLeader(core, reports, usefulLeader)
  const knownPeers = new KnownPeers({
    id,
    store: core.options.knownPeers,
    after: (delayMs, run) => clock.after(delayMs, run),
    isVoter: (peer) => isVoter(core.raft.log.configuration.configuration, peer),
    onFailure: (error) => core.fail(error),
  })
  const parts = {
    lags,
    symptoms,
    eraser,
    listeners,
    proposals,
    resultsOfOthers,
    snapshots,
    reads,
    events,
    forks,
    rivals,
    routing,
    snapshotTaker,
    diskWatch,
    installation,
    saves,
    readers,
    storeApplier,
    storeComparer,
    skipping,
    memberChanges,
    membership,
    leaderChanges,
    usefulLeader,
    preferredLeader,
    knownPeers,
    jobs,
    sessions,
    timekeeper,
    scheduler,
    reports,
    contacts,
    fetcher,
    relay,
    roster,
    ownResults,
    resultComparer,
    instances,
    repairs,
    inquiries,
    scheduleWatch,
    storeDigests,
  }
  const status = new Status(core, parts)
  const reporter = new Reporter(core, reports, relay, status)
  return { ...parts, status, reporter, timeRecorder: new TimeRecorder(core, routing) }
}
