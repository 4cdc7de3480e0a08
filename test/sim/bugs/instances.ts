// Bugs in the versions of the application, and in the comparison and repair of its instances.

import { bug, bugs, type PlantedBug } from './bug.ts'

const duties = 'server/node/application/application-changes.ts'
const comparer = 'server/node/application/result-comparer.ts'
const findings = 'server/node/application/findings.ts'
const gate = 'server/node/shared/gate.ts'
const ownResults = 'server/node/application/own-results.ts'
const loop = 'server/delivery/loop/loop.ts'

function shownBy(
  file: 'slow/versions' | 'slow/differences' | 'slow/repairs' | 'slow/copies' | 'slow/replayed-digests',
  title: string,
  planted: PlantedBug,
): PlantedBug {
  return { ...planted, needsInstances: true, directed: `test/sim/instances/${file}.test.ts: ${title}` }
}

function inHistories(planted: PlantedBug): PlantedBug {
  return { ...planted, needsInstances: true }
}

const versionBugs: readonly PlantedBug[] = [
  shownBy(
    'slow/versions',
    'a replay gives each command the version of its index',
    bug(
      'replay runs under the newest version',
      'server/node/application/rules.ts',
      'versionAt(core.store.application, index)',
      'versionAt(core.store.application, Infinity)',
    ),
  ),
  shownBy(
    'slow/versions',
    'an older application and a stopped one hold the version back',
    bug('version raised by the first application', duties, 'smallestOf(members', '((all) => Math.max(...all))(members'),
  ),
  shownBy(
    'slow/versions',
    'an older application and a stopped one hold the version back',
    bug(
      'version raised by a stopped application',
      'server/delivery/loop/state.ts',
      'if (isFailure) this.#release.forget()',
      '',
    ),
  ),
  inHistories(bug('version never raised', duties, 'if (version > this.#instances.version)', 'if (false)')),
  inHistories(
    bugs('version falls with a rollback', [
      [duties, 'if (version > this.#instances.version)', 'if (version !== this.#instances.version)'],
      [
        'server/store/application.ts',
        'command.version <= versionAt(before, index)',
        'command.version === versionAt(before, index)',
      ],
    ]),
  ),
  shownBy(
    'slow/versions',
    'an application that is rolled back with its state',
    bug(
      'outdated application gets commands',
      'server/delivery/release/release.ts',
      'return this.versionInForce > (this.#machine?.version ?? 1)',
      'return false',
    ),
  ),
  inHistories(
    bug(
      'snapshot sent without its version',
      'server/delivery/snapshots/restoration.ts',
      '...(machine !== null && { version: later?.version ?? version }),',
      '',
    ),
  ),
  shownBy(
    'slow/versions',
    'an application that is rolled back while its node reads the log',
    bug(
      'rollback during a read missed',
      loop,
      'if (this.#mustAskFirst) return',
      'if (this.parts.release.isOutdated) return',
    ),
  ),
  shownBy(
    'slow/versions',
    'an application that is rolled back during a restore',
    bug(
      'rollback during a restore missed',
      'server/delivery/loop/restorer.ts',
      "outcome.type === 'restored' && release.machine !== null",
      'false',
    ),
  ),
  shownBy(
    'slow/versions',
    'an older application and a stopped one hold the version back',
    bug(
      'command admitted before its version',
      'server/node/node.ts',
      'version <= instances.version',
      'version <= instances.version + 1',
    ),
  ),
  inHistories(
    bug(
      'versions missing in snapshots',
      'server/store/snapshot-rows.ts',
      'if (application !== noApplication)',
      'if (false)',
    ),
  ),
]

const comparisonBugs: readonly PlantedBug[] = [
  inHistories(
    bug('unseen result taken for a difference', comparer, 'else if (own !== null && disputes', 'else if (disputes'),
  ),
  shownBy(
    'slow/versions',
    'the digest of a release that has just started',
    bug(
      'digest of a new release taken for the old one',
      'server/delivery/snapshots/digest-marker.ts',
      'position && versionAfter === version',
      'position',
    ),
  ),
  inHistories(
    bug('digests of all versions compared', duties, 'version === wanted && digest !== null', 'digest !== null'),
  ),
  shownBy(
    'slow/differences',
    'two voters that differ are both named',
    bug('one voter outvotes another', comparer, '.length >= quorum(voters.length)', '.length >= 1'),
  ),
  shownBy(
    'slow/differences',
    'the result of a former voter outvotes no instance',
    bug('former voter outvotes', comparer, 'ids.filter((id) => voters.includes(id)).length', 'ids.length'),
  ),
  shownBy(
    'slow/differences',
    'the vote of a former voter makes no wrong result that of a majority',
    bug('votes of a former voter kept', comparer, 'if (index !== null) this.#askAgainFrom(index)', ''),
  ),
  shownBy(
    'slow/differences',
    'a finding names the first command that differs',
    bug(
      'dissent never reported',
      'server/node/application/instances.ts',
      'dissent: this.#comparer.dissent',
      'dissent: null',
    ),
  ),
  shownBy(
    'slow/differences',
    'a finding names the first command that differs',
    bug('finding names the last command', comparer, 'const [index] = indexes', 'const index = indexes.at(-1)'),
  ),
  shownBy(
    'slow/differences',
    'digests find a wrong state that reaches no result',
    bug('digests never judged', findings, 'for (const verdict of facts.verdicts) followDigests(records, verdict)', ''),
  ),
  shownBy(
    'slow/differences',
    'an instance that is not deterministic gets a finding',
    bug(
      'instance set aside without its promise',
      findings,
      'finding?.isOutvoted && finding.isDeterministic',
      'finding?.isOutvoted',
    ),
  ),
  shownBy(
    'slow/differences',
    'no instance is set aside when half of the running ones would be',
    bug('half of the instances set aside', findings, 'remaining > Math.max(wrongCount, 1)', 'true'),
  ),
  shownBy(
    'slow/differences',
    'a replay with changed rules stops',
    bug(
      'replay not compared',
      ownResults,
      'if (isReplay && hashes.isShared(index)) {',
      'if (isReplay && hashes.isShared(index)) continue\n      if (false) {',
    ),
  ),
  shownBy(
    'slow/differences',
    'a replay with changed rules stops',
    bug(
      'stop of a replay lost in a crash',
      ownResults,
      'if (index !== null) void this.save()',
      'if (index !== null) return',
    ),
  ),
  shownBy(
    'slow/differences',
    'an idle cluster appends nothing',
    bug(
      'digests asked for again and again',
      duties,
      'changedIndex > 0 && changedIndex >= digestIndex',
      'changedIndex > 0',
    ),
  ),
  shownBy(
    'slow/replayed-digests',
    'a replay with another digest only warns',
    bug(
      'last digest lost in a restart',
      'server/storage/small-files/past-file.ts',
      'if (this.#digest === null) return',
      'return',
    ),
  ),
  shownBy(
    'slow/replayed-digests',
    'a repair and an acceptance end',
    bug('last digest outlasts a repair', 'server/node/application/own-digest.ts', 'isCleared ? null : past', 'past'),
  ),
  shownBy(
    'slow/replayed-digests',
    'a replay that begins with its node',
    bug(
      'change of the last digest outvoted',
      'server/delivery/snapshots/digest-marker.ts',
      'before.digest !== digest',
      'false',
    ),
  ),
]

const setAsideBugs: readonly PlantedBug[] = [
  shownBy(
    'slow/differences',
    'a leader stops sending its snapshot when it is set aside',
    bug(
      'set-aside instance sends snapshots',
      'server/node/disk/snapshots.ts',
      'return this.#core.gate.withholdsSnapshot(to, this.#ordered.has(to))',
      'return false',
    ),
  ),
  shownBy(
    'slow/differences',
    'a leader that is set aside refuses commands',
    bug(
      'set-aside instance gives backups',
      'server/node/disk/snapshots.ts',
      'if (isClosedInLog || gate.isClosed) {',
      'if (false) {',
    ),
  ),
  shownBy(
    'slow/differences',
    'a node that is set aside gives its kept results to no other member',
    bug(
      'set-aside instance shares kept results',
      'server/node/writes/known-results.ts',
      'if (this.#core.gate.isClosed) return',
      '',
    ),
  ),
  shownBy(
    'slow/differences',
    'requests that wait when their node is set aside',
    bug(
      'set-aside instance answers barriers',
      'server/node/reads/reads.ts',
      'if (this.#core.gate.isClosed) throw',
      'if (false) throw',
    ),
  ),
  shownBy(
    'slow/differences',
    'requests that wait when their node is set aside',
    bug(
      'set-aside instance gives results',
      'server/delivery/loop/sender.ts',
      'rules.isSetAside ? null : results',
      'results',
    ),
  ),
  shownBy(
    'slow/differences',
    'a node that is set aside refuses a batch with a command as a whole',
    bug(
      'set-aside node takes a part of a batch',
      'server/node/writes/routing.ts',
      'if (refused) throw',
      'if (false) throw',
    ),
  ),
  shownBy(
    'slow/differences',
    'a batch that waits when its node is set aside',
    bug('batch keeps wrong results', 'server/node/writes/routing.ts', 'tickets[at] = gate.ticket', 'void at'),
  ),
  shownBy(
    'slow/differences',
    'a batch that outlasts a finding',
    bug('gate forgets that it was closed', gate, ' || ticket !== this.#closedTurns', ''),
  ),
  shownBy(
    'slow/differences',
    'the download of a backup ends',
    bug(
      'set-aside instance finishes a backup',
      'server/node/disk/snapshots.ts',
      'gate.hasClosedSince(ticket)',
      'false',
    ),
  ),
  shownBy(
    'slow/differences',
    'a leader that is set aside refuses commands',
    bug(
      'set-aside instance keeps leading',
      'server/node/application/application-watch.ts',
      'this.#isBlocked(nowMs) || this.#core.gate.isClosed',
      'this.#isBlocked(nowMs)',
    ),
  ),
]

const repairBugs: readonly PlantedBug[] = [
  shownBy(
    'slow/repairs',
    'a node notices at the start of a repair that its application has lost commands',
    bug(
      'restart missed at the start of a repair',
      'server/delivery/loop/restorer.ts',
      'may have lost commands.\n    release.doubt()',
      '',
    ),
  ),
  shownBy(
    'slow/repairs',
    'a repair survives a power loss of any member',
    bug(
      'repair restores its own snapshot',
      'server/node/disk/snapshot-taker.ts',
      'this.#core.gate.orderedSnapshot !== null',
      'false',
    ),
  ),
  shownBy(
    'slow/repairs',
    'a repair replaces the state, the snapshot and the kept results',
    bug(
      'repair replaces only the snapshot',
      'server/delivery/snapshots/repair.ts',
      "{ index, step: 'restore' } : null",
      '(this.restored(), null) : null',
    ),
  ),
  shownBy(
    'slow/repairs',
    'a repair replaces the state, the snapshot and the kept results',
    bug('repair saves no state', 'server/storage/replaced-states.ts', 'await writer.write(part)', 'void part'),
  ),
  shownBy(
    'slow/repairs',
    'a repair survives a power loss of any member',
    bug(
      'repair saves the new state after a crash',
      'server/storage/replaced-states.ts',
      '!(await disk.list(directory)).includes(name)',
      'true',
    ),
  ),
  shownBy(
    'slow/repairs',
    'a repair replaces the state, the snapshot and the kept results',
    bug('repair keeps the wrong results', 'server/delivery/delivery.ts', 'this.#results.clear()', ''),
  ),
  shownBy(
    'slow/repairs',
    'a repair replaces the state, the snapshot and the kept results',
    bug('finding outlasts its repair', findings, 'records.clear(member, facts.index)', ''),
  ),
  shownBy(
    'slow/repairs',
    'a repair helps an application that refuses',
    bug(
      'repair refused after a failed restore',
      'server/node/application/source-choice.ts',
      ' && !refusesSnapshot',
      '',
    ),
  ),
  shownBy(
    'slow/repairs',
    'a repair helps an application that refuses',
    bug(
      'repair waits after a failed restore',
      'server/delivery/loop/restorer.ts',
      'index <= this.#noticedIndex',
      'true',
    ),
  ),
]

const copyBugs: readonly PlantedBug[] = [
  shownBy(
    'slow/copies',
    'a copy of a disputed state outvotes no',
    bug(
      'copy inherits nothing',
      'server/store/application.ts',
      'findingOfCopy(own.finding, instanceOf(before, from))',
      'own.finding',
    ),
  ),
  {
    ...bug('copy of a disputed voter counted', 'server/node/application/witnesses.ts', 'ids.some(isDisputed)', 'false'),
    directed: 'test/alone/node/verdict/witnesses.test.ts: a copy is not a witness while its source differs',
  },
  shownBy(
    'slow/copies',
    'a copy of a disputed state outvotes no',
    bug('results of a copy counted', comparer, '!hasInheritedFinding(store.application, id)', 'true'),
  ),
  shownBy(
    'slow/copies',
    'a finding follows a snapshot that is passed on',
    bug('sender taken for the source of a copy', 'server/node/application/copies.ts', 'takenBy ?? ', ''),
  ),
  shownBy(
    'slow/copies',
    'a node saves the state that a disputed one',
    bug(
      'copy replaces an unsaved state',
      'server/delivery/snapshots/restoration.ts',
      'disputedAt !== null && at.position > 0',
      'false',
    ),
  ),
  shownBy(
    'slow/copies',
    'a copy outvotes no instance that finds',
    bug('earlier copy outvotes', findings, '!before?.isOutvoted && restsOnCopies', 'false && restsOnCopies'),
  ),
  shownBy(
    'slow/copies',
    'a copy outvotes no instance that finds',
    bug('vote of a repaired copy outvotes', findings, 'return facesCopies || ', 'return '),
  ),
  shownBy(
    'slow/copies',
    'a copy outvotes no instance that finds',
    bug('later finding misses the copy', findings, 'if (finding === before) continue', 'continue'),
  ),
  shownBy(
    'slow/copies',
    'the first digest of a copy',
    bug('digest of a copy counted', 'server/node/members/digest-tally.ts', '=> !isCopy', '=> true'),
  ),
  shownBy(
    'slow/copies',
    'a copy of an undisputed state is a witness',
    bug('copy never confirmed', findings, 'records.settleCopy(id, index)', ''),
  ),
  shownBy(
    'slow/copies',
    'a source and its copy get a finding too',
    bug('source with a copy has no finding', findings, 'if (facts.voters.includes(id)) for', 'if (false) for'),
  ),
  shownBy(
    'slow/copies',
    'a copy of a disputed state gives no vote',
    bug('copy offers its results', comparer, 'hasInheritedFinding(store.application, options.id)', 'false'),
  ),
  shownBy(
    'slow/copies',
    'a leader that is set aside withholds its snapshot until',
    bug('writes stop for lack of a copy', gate, 'Math.min(committedMs, otherSourceMs)', 'otherSourceMs'),
  ),
  shownBy(
    'slow/copies',
    'a leader that is set aside withholds its snapshot until',
    bug(
      'set-aside state sent as a needless copy',
      gate,
      'before === null || this.#hasOtherSource(nowMs)',
      'before === null',
    ),
  ),
]

export const instanceBugs: readonly PlantedBug[] = [
  ...versionBugs,
  ...comparisonBugs,
  ...setAsideBugs,
  ...repairBugs,
  ...copyBugs,
  {
    ...bug(
      'removal ends a difference from a copy',
      'server/node/application/findings.ts',
      'replaceRemovedOpponents(records, facts.knownIds)',
      '',
    ),
    directed: 'test/alone/node/parts/application/findings.test.ts: a difference stays open after one side is removed',
  },
]
